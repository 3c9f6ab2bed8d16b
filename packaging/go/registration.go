// A worker's dealings with one node.

package zmesh

import (
	"strconv"
	"time"
)

const (
	// At an edge, the answer to $zmesh.sync needs the uplink, and may never come.
	syncTicks = 5 * ticksPerSecond
	// A node that dies takes its last acks with it. Those of this time go to the next node again.
	repeatTime = 10 * time.Second
	// How many acks are remembered beyond the credit.
	extraAcks = 100
)

// A role describes a worker to its nodes.
type role struct {
	// Each of the two commands is sent once for each subject.
	join, leave         string
	subjects            [][]string
	credit              int
	group               string
	isService, isSticky bool
	cancelsAtDeadline   bool
}

// name returns the service, the queue, or the first prefix of the group.
func (r *role) name() string { return r.subjects[0][0] }

type standing int

const (
	unregistered standing = iota
	registered
	// The worker has left, and waits for the jobs that are on their way.
	syncing
	synced
)

type registration struct {
	*role
	conn     *conn
	standing standing
	// The credit that the node knows.
	offered     int
	ticksOfSync int
	// The number of the message that has completed the first registration, and whether the program
	// has been told of it.
	firstOffer  uint64
	isAnnounced bool
	// The number of subjects that the node has confirmed for a group.
	subscribed int
	// How many jobs from this node wait or run.
	open int
	// Whether the connection was retired because its node may not reach the owners of the tasks.
	isCutOff bool
	// The number of the last outcome among the messages of the connection.
	lastOutcome uint64
	// Rejections are rare and apart from the acks, so that a new task finds its own quickly.
	acks, rejections fifo[sentOutcome]
}

type sentOutcome struct {
	outcome
	number uint64
	time   time.Time
}

func (r *registration) register(credit int) *Error {
	terms := Text(strconv.Itoa(credit))
	switch {
	case r.isSticky && r.conn.hasSerial:
		terms = append(terms, []byte("serial"))
	case r.isSticky:
		terms = append(terms, []byte("sticky"))
	case r.isService && r.conn.hasDeadlines:
		terms = append(terms, []byte("deadlines"))
	}
	for _, subject := range r.subjects {
		if err := r.conn.send(append([]string{r.join}, subject...), terms); err != nil {
			return err
		}
		r.standing, r.offered = registered, credit
	}
	if r.firstOffer == 0 {
		r.firstOffer = r.conn.sent
	}
	return nil
}

// announce tells the program when the node has read the registration.
func (r *registration) announce(client *Client) {
	if r.isAnnounced || r.standing != registered || !r.conn.confirm(r.firstOffer) {
		return
	}
	r.isAnnounced = true
	for _, it := range r.subjects {
		client.tell(Event{Kind: EventRegistered, Node: r.conn.node, Group: r.group, Prefix: it[0]})
	}
}

// unregister asks for no more jobs, and for a receipt behind the last job.
func (r *registration) unregister() {
	if r.standing != registered {
		return
	}
	// A leaving node ends the registration itself.
	if r.conn.state != stateLeaving {
		for _, subject := range r.subjects {
			r.conn.command(append([]string{r.leave}, subject...)...)
		}
	}
	r.conn.command("$zmesh.sync", "1")
	r.standing = syncing
}

func (r *registration) noteSynced() {
	if r.standing == syncing {
		r.standing = synced
	}
}

func (r *registration) tick() {
	if r.standing == syncing {
		if r.ticksOfSync++; r.ticksOfSync >= syncTicks {
			r.standing = synced
		}
	}
}

// hasLeft reports whether the last job has arrived. A silent node is not waited for.
func (r *registration) hasLeft() bool {
	return r.standing != registered && (r.standing != syncing || r.conn.isSilent())
}

// send replaces an outcome that is over the limits of the node, and then returns the reason.
// A reply becomes a failure, and a failure loses its text.
func (r *registration) send(o outcome) (excess *Error) {
	head, isReply := []string{o.command, o.id}, o.command == ""
	if isReply {
		head = head[1:]
	}
	if excess = r.conn.send(head, o.rest); excess != nil && isReply {
		r.conn.command("$zmesh.fail-request", o.id, "the reply is "+excess.Text)
	} else if excess != nil && o.rest != nil {
		o.rest[len(o.rest)-1] = nil
		r.conn.send(head, o.rest)
	}
	r.lastOutcome = r.conn.sent
	if recent := &r.acks; o.isRepeatable() {
		if o.command == "$zmesh.reject" {
			recent = &r.rejections
		}
		if recent.len() >= r.credit*len(r.subjects)+extraAcks {
			recent.pop()
		}
		recent.push(sentOutcome{o, r.conn.sent, time.Now()})
	}
	return excess
}

// takeAcks returns the acks that may have had no effect: those that the node has not confirmed, and
// other recent ones.
func (r *registration) takeAcks() (unread, recent []outcome) {
	for _, sent := range []*fifo[sentOutcome]{&r.acks, &r.rejections} {
		for sent.len() > 0 {
			if it := sent.pop(); it.number > r.conn.confirmed && r.conn.state != stateClosed {
				unread = append(unread, it.outcome)
			} else if time.Since(it.time) < repeatTime {
				recent = append(recent, it.outcome)
			}
		}
	}
	return unread, recent
}
