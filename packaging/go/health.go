// The status of a whole client, which is the best state among its links.

package zmesh

import (
	"fmt"
	"sync"
	"time"
)

// A restart is no longer orderly if the node stays away for this long.
const restartTime = time.Minute

// health combines the reports of the links, and decides what the log says about them.
// Its lock is taken last.
type health struct {
	sync.Mutex
	client  *Client
	reports map[*link]Status
	status  Status
	outages outages
	// The state of the last warning in the log, until the recovery.
	warned State
	// The codes of the failures that the program knows of, until a link is ready again.
	told map[string]bool
	// An orderly restart lasts from `leaving` to `ready`. The node is away for a part of it.
	isRestarting           bool
	awaySince, restartedAt time.Time
}

// outages are the changes of the state to `unreachable` or `disconnected`.
type outages struct {
	count uint64
	// The state of the last one, or "" if the client has recovered.
	last State
}

func (o *outages) noteChange(state State) {
	switch state {
	case StateUnreachable, StateDisconnected:
		o.count, o.last = o.count+1, state
	case StateReady, StateLeaving:
		o.last = ""
	}
}

func newHealth(client *Client) *health {
	return &health{client: client, reports: map[*link]Status{}, status: unconnected(client)}
}

func unconnected(client *Client) Status {
	reason := fmt.Sprintf("no node of %v has accepted the client yet", client.addresses)
	return Status{State: StateDisconnected, Reason: reason}
}

func (h *health) get() Status {
	h.Lock()
	defer h.Unlock()
	return h.status
}

func (h *health) getOutages() outages {
	h.Lock()
	defer h.Unlock()
	return h.outages
}

func (h *health) report(l *link, status Status) {
	h.Lock()
	defer h.Unlock()
	if h.reports[l] = status; status.Ready() {
		h.told = nil
	}
	h.change(h.best(status))
	h.log()
}

// tellFailure sends one warning for all links. The log has the status instead.
func (h *health) tellFailure(failure *Error) {
	h.Lock()
	defer h.Unlock()
	if h.told[failure.Code] || h.isRestarting && failure.Is(ErrTimeout) {
		return
	}
	if h.told == nil {
		h.told = map[string]bool{}
	}
	h.told[failure.Code] = true
	h.client.tell(Event{Kind: EventWarning, Err: failure})
}

func (h *health) forget(l *link) {
	h.Lock()
	defer h.Unlock()
	if _, isKnown := h.reports[l]; !isKnown {
		return
	}
	delete(h.reports, l)
	if len(h.reports) == 0 {
		h.change(unconnected(h.client))
	} else if best := h.best(Status{}); best.State != h.status.State {
		h.change(best)
		h.log()
	}
}

func (h *health) close() {
	h.Lock()
	defer h.Unlock()
	h.change(closedStatus)
}

func (h *health) isClosed() bool { return h.get().State == StateClosed }

func (h *health) best(best Status) Status {
	for _, status := range h.reports {
		if ranks[status.State] > ranks[best.State] {
			best = status
		}
	}
	return best
}

func (h *health) change(status Status) {
	if h.status.State == StateClosed {
		return
	}
	if status.State != h.status.State {
		h.outages.noteChange(status.State)
		h.client.tell(status.event())
	}
	h.status = status
}

// tick ends the silence about a node that does not return.
func (h *health) tick() {
	h.Lock()
	defer h.Unlock()
	if h.isRestarting && !h.awaySince.IsZero() && time.Since(h.awaySince) >= restartTime {
		h.isRestarting = false
		h.log()
	}
}

func (h *health) log() {
	isNews := false
	switch state := h.status.State; {
	case state == StateClosed:
	case state == StateReady:
		if h.isRestarting {
			h.isRestarting, h.restartedAt = false, time.Now()
		}
		isNews, h.warned = h.warned != "", ""
	case state == StateLeaving:
		isNews, h.isRestarting, h.awaySince = !h.isRestarting, true, time.Time{}
	case h.isRestarting && state != StateRefused:
		if h.awaySince.IsZero() {
			h.awaySince = time.Now()
		}
	default:
		isNews, h.warned, h.isRestarting = h.warned != state, state, false
	}
	if isNews {
		h.client.log("zmesh: " + h.status.String())
	}
}

// hasRestartedSince reports whether the line of an orderly restart explains an interruption that
// began at this time.
func (h *health) hasRestartedSince(begin time.Time) bool {
	h.Lock()
	defer h.Unlock()
	return h.isRestarting || h.restartedAt.After(begin)
}
