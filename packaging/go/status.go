// The status of a client as programs see it, and that of each link.

package zmesh

import "fmt"

// A link logs its own failure after this time, if the client's other links work.
const lonelyTicks = 5 * ticksPerSecond

// A State says what a client can do. Later versions can add states.
type State string

const (
	// StateReady means that a node that works has the client's connections.
	StateReady State = "ready"
	// StateLeaving means that the node drains, and no other is ready. Operations still work.
	StateLeaving State = "leaving"
	// StateUnreachable means that the node can ack nothing, and no other is ready.
	StateUnreachable State = "unreachable"
	// StateDisconnected means that no node answers, or that the client has not connected yet.
	// Operations wait.
	StateDisconnected State = "disconnected"
	// StateRefused means that the nodes refuse the client's keys.
	StateRefused State = "refused"
	// StateClosed means that the program has closed the client.
	StateClosed State = "closed"
)

// A higher rank is a better state.
var ranks = map[State]int{
	StateRefused: 1, StateDisconnected: 2, StateUnreachable: 3, StateLeaving: 4, StateReady: 5,
}

// A Status is the state of a whole client.
type Status struct {
	State State
	// Reason explains the state to people.
	Reason string

	node string
}

// Ready reports whether the state is [StateReady]. It suits a readiness probe.
func (s Status) Ready() bool { return s.State == StateReady }

// String returns a line for a log.
func (s Status) String() string { return string(s.State) + ": " + s.Reason }

// Status returns at once. A client without a connection begins to connect. Each change of the state
// is also an [EventStatus].
func (c *Client) Status() Status {
	c.calls.connect()
	return c.health.get()
}

var closedStatus = Status{State: StateClosed, Reason: "the program has closed the client"}

func statusAt(node string, state nodeState) Status {
	switch state {
	case stateLeaving:
		return Status{StateLeaving, node + " is about to stop, and no other node is ready", node}
	case stateUnreachable:
		const text = " can ack nothing, because it is alone or its links fail: run `zmesh check`"
		return Status{StateUnreachable, node + text, node}
	}
	return Status{StateReady, "connected to " + node, node}
}

// A sight is all that the status of a link depends on. It is cheap to compare.
type sight struct {
	conn    *conn
	state   nodeState
	failure *Error
}

// reportStatus passes a change to the client. Only a DEALER socket gets notices, so the others
// would hide the trouble of their node.
func (l *link) reportStatus() {
	now := sight{failure: l.failure}
	if l.isConnected() {
		now = sight{conn: l.current, state: l.current.state}
	}
	// A move to another node is no change, so the first search must fail before one is reported.
	mayMove := l.hasChoice && !l.hasSearched && now.state != stateReady
	if now == l.reported || mayMove || l.hasEnded || !l.dialer.is("DEALER") {
		return
	}
	l.reported = now
	l.client.health.report(l, l.status())
}

func (l *link) status() Status {
	switch {
	case l.isConnected():
		return statusAt(l.current.node, l.current.state)
	case l.failure != nil && l.failure.Is(ErrTimeout):
		return Status{State: StateDisconnected, Reason: l.failure.Text}
	case l.failure != nil:
		return Status{State: StateRefused, Reason: l.failure.Text}
	case l.current != nil:
		return Status{State: StateDisconnected, Reason: l.current.node + " is silent"}
	}
	reason := fmt.Sprintf("the connection to %s has ended", l.last.node)
	return Status{State: StateDisconnected, Reason: reason}
}

// trouble returns the reason why operations may not succeed, or "" if none is known.
func (l *link) trouble() string {
	status := l.client.health.get()
	if l.dialer.is("DEALER") && l.current != nil {
		status = l.status()
	}
	if status.Ready() || status.State == StateClosed {
		return ""
	}
	return status.Reason
}

// logLonelyFailure is for a failure that the status hides, as at a node with max-connections.
func (l *link) logLonelyFailure() {
	if l.failure == nil || l.hasConnectedRival() || !l.client.health.get().Ready() {
		l.lonelyTicks = 0
	} else if l.lonelyTicks++; l.lonelyTicks == lonelyTicks {
		l.client.log(l.failure.Error())
	}
}
