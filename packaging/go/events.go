// Events: news about the connections and workers of a client.

package zmesh

import (
	"fmt"
	"log"
)

// Further events are dropped while so many wait for the program's handler.
const maxWaitingEvents = 1024

// An EventKind says what has happened. Later versions can add kinds.
type EventKind string

const (
	// EventConnected means that a connection to Node is open. A client has several connections.
	EventConnected EventKind = "connected"
	// EventDisconnected means that a connection to Node has ended, or gets no new work.
	EventDisconnected EventKind = "disconnected"
	// EventWarning has an Err that no method returns: no node answers, a handler has failed, a node
	// has refused a worker's message, a follower is stalled, or messages were dropped. Or a handler
	// has run past its deadline, or a [Pending] has failed unread.
	EventWarning EventKind = "warning"
	// EventJoined means that every node knows all prefixes of Group.
	EventJoined EventKind = "joined"
	// EventGroupNew means that Group begins now for Prefix, and so lacks all earlier messages.
	EventGroupNew EventKind = "new group"
	// EventGroupContinued means that Group already existed for Prefix.
	EventGroupContinued EventKind = "continued group"
	// EventStatus means that the state of the client has changed: see [Event.Status]. Err is set
	// unless the client is ready or closed.
	EventStatus EventKind = "status"
	// EventGap means that the subscription to Prefix was interrupted, and may have missed messages.
	// Every node knows it again, so a cache that reloads now misses nothing.
	EventGap EventKind = "gap"
	// EventRegistered means that Node has read the registration of a worker. Prefix is its service,
	// its queue, or a prefix of Group. The event is repeated at each new connection.
	EventRegistered EventKind = "registered"
)

// An Event is passed to the function of [WithEventHandler]. Its kind says which fields are set.
type Event struct {
	Kind          EventKind
	Node          string
	Group, Prefix string
	Err           error
}

// String returns a line for a log.
func (e Event) String() string {
	switch {
	case e.Kind == EventStatus:
		return fmt.Sprintf("%s: %v", e.Kind, e.Status())
	case e.Kind == EventGap || e.Kind == EventRegistered:
		return fmt.Sprintf("%s: %s", e.Kind, e.Prefix)
	case e.Err != nil:
		return fmt.Sprintf("%s: %v", e.Kind, e.Err)
	case e.Group != "":
		return fmt.Sprintf("%s: %s", e.Kind, e.Group)
	}
	return fmt.Sprintf("%s: %s", e.Kind, e.Node)
}

// Status returns the new status of an [EventStatus], and the zero value for other kinds.
func (e Event) Status() Status {
	switch trouble, hasTrouble := e.Err.(statusError); {
	case e.Kind != EventStatus:
		return Status{}
	case hasTrouble:
		return Status(trouble)
	case e.Node == "":
		return closedStatus
	}
	return statusAt(e.Node, stateReady)
}

// A statusError carries a status in an event. A new field would break literals without keys.
type statusError Status

func (e statusError) Error() string { return "zmesh: " + Status(e).String() }

func (s Status) event() Event {
	event := Event{Kind: EventStatus, Node: s.node}
	if s.State != StateReady && s.State != StateClosed {
		event.Err = statusError(s)
	}
	return event
}

// news has an event, a line for the log, or both.
type news struct {
	event Event
	line  string
}

// post never blocks, because its callers hold locks.
func (c *Client) post(it news) {
	select {
	case c.events <- &it:
	default:
	}
}

func (c *Client) tell(event Event) { c.post(news{event: event}) }

func (c *Client) log(line string) { c.post(news{line: line}) }

func (c *Client) warn(err error) { c.post(news{Event{Kind: EventWarning, Err: err}, err.Error()}) }

// tellGroup reports the state in a $zmesh.subscribed. Nodes of 0.2.1 send none.
func (c *Client) tellGroup(message Body) {
	kind := EventGroupContinued
	if message.has(3, "") {
		return
	} else if message.has(3, "new") {
		kind = EventGroupNew
	}
	c.tell(Event{Kind: kind, Prefix: string(message[1]), Group: string(message[2])})
}

// deliverEvents runs until Close sends nil.
func (c *Client) deliverEvents(handler func(Event), logger *log.Logger) {
	defer close(c.eventsDone)
	for it := <-c.events; it != nil; it = <-c.events {
		if logger != nil && it.line != "" {
			logger.Print(it.line)
		}
		if handler != nil && it.event.Kind != "" {
			handler(it.event)
		}
	}
}
