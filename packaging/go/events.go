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
	// has refused a worker's message, a follower is stalled, or messages were dropped.
	EventWarning EventKind = "warning"
	// EventJoined means that every node knows all prefixes of Group.
	EventJoined EventKind = "joined"
	// EventGroupNew means that Group begins now for Prefix, and so lacks all earlier messages.
	EventGroupNew EventKind = "new group"
	// EventGroupContinued means that Group already existed for Prefix.
	EventGroupContinued EventKind = "continued group"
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
	case e.Err != nil:
		return fmt.Sprintf("%s: %v", e.Kind, e.Err)
	case e.Group != "":
		return fmt.Sprintf("%s: %s", e.Kind, e.Group)
	}
	return fmt.Sprintf("%s: %s", e.Kind, e.Node)
}

func logWarning(event Event) {
	if event.Kind == EventWarning {
		log.Print(event.Err)
	}
}

// tell never blocks, because its callers hold locks.
func (c *Client) tell(event Event) {
	select {
	case c.events <- &event:
	default:
	}
}

func (c *Client) warn(err error) { c.tell(Event{Kind: EventWarning, Err: err}) }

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
func (c *Client) deliverEvents(handler func(Event)) {
	defer close(c.eventsDone)
	for event := <-c.events; event != nil; event = <-c.events {
		if handler != nil {
			handler(*event)
		}
	}
}
