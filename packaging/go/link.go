// A link is a connection to one node at a time. It moves when that node is lost, leaves or is
// unreachable. In the last two cases, the old connection is retired: it gets no new work, but stays
// for its open work.

package zmesh

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"zmesh/internal/zmtp"
)

// Silence is counted in ticks, so that a pause of this process does not look like a silent node.
const ticksPerSecond = 4

// A protocol gives the messages of a link their meaning. Its methods run under the link's lock.
type protocol interface {
	// handleConnect is called for each new current connection.
	handleConnect(c *conn)
	// handleMessage gets at least one frame, and must copy the frames that it keeps.
	handleMessage(c *conn, message Body)
	handleRetire(c *conn)
	// handleLoss gets no error if the node has answered all that it has executed.
	handleLoss(c *conn, err *Error)
	handleTick()
	// advance follows each change, and sends the messages that have waited for it.
	advance()
	// needs reports whether a retired connection has open work.
	needs(c *conn) bool
	// isFull pauses the reading. Its end needs a broadcast.
	isFull() bool
}

// The methods of a link need its lock, except for those that are goroutines.
type link struct {
	*guard
	client   *Client
	protocol protocol
	dialer   dialer
	ctx      context.Context
	cancel   context.CancelFunc

	// The connection for new work, or nil. A silent connection is given up only for a new one.
	current *conn
	// The retired connections and the current one, oldest first. Removal makes a new slice.
	conns []*conn
	// Why no node was reached.
	failure *Error
	// The ticks since the last connect.
	ticks    int
	connects int
	last     target

	// What the client's status knows of this link.
	reported    sight
	lonelyTicks int
	// Whether there is another host to move to, and whether a search for a ready node has failed.
	hasChoice, hasSearched bool

	// Whether the link's operations outlast a refusal, once a node has accepted it.
	waitsForKeys bool

	isStarted, isSearching, hasEnded bool
}

// newLink returns a link that ends with the context.
func newLink(ctx context.Context, client *Client, socketType string, protocol protocol) *link {
	l := &link{guard: new(guard), client: client, protocol: protocol}
	l.dialer = dialer{
		addresses:  client.addresses,
		keys:       client.keys,
		properties: client.properties(socketType),
	}
	l.ctx, l.cancel = context.WithCancel(ctx)
	return l
}

// connect takes the lock, and starts the link.
func (l *link) connect() {
	l.Lock()
	defer l.Unlock()
	l.start()
}

func (l *link) start() {
	if l.isStarted {
		return
	}
	if !l.dialer.is("DEALER") {
		// The status needs a connection with notices.
		l.client.calls.connect()
	}
	if l.isStarted = true; l.client.spawnUnlessClosed(l.run) {
		l.step()
	} else {
		l.end()
	}
}

func (l *link) end() {
	l.cancel()
	for _, c := range l.conns {
		c.close()
	}
	l.current, l.conns, l.hasEnded = nil, nil, true
	l.client.health.forget(l)
	l.step()
}

func (l *link) isConnected() bool { return l.current != nil && !l.current.isSilent() }

// refusal returns an error if waiting for a connection would not help.
func (l *link) refusal() error {
	switch {
	case l.hasEnded:
		return ErrClosed
	case l.failure == nil, l.failure.Is(ErrTimeout), l.waitsForKeys && l.connects > 0:
		return nil
	}
	return l.failure
}

// await waits for a condition, within the client's timeout.
func (l *link) await(ctx context.Context, condition func() bool) error {
	ctx, cancel := l.client.limit(ctx)
	defer cancel()
	for !condition() {
		if err := l.refusal(); err != nil {
			return err
		} else if err := l.wait(ctx); err != nil {
			return l.explain(err)
		}
	}
	return nil
}

// explain adds the state of the link to the error of a context.
func (l *link) explain(err error) error {
	switch {
	case !errors.Is(err, context.DeadlineExceeded):
		return err
	case l.failure != nil:
		return l.failure.expired()
	case l.trouble() != "":
		return newError(ErrTimeout, "no answer in time: %s", l.trouble()).expired()
	case l.isConnected():
		return newError(ErrTimeout, "no answer through %s in time", l.current.node).expired()
	case l.current != nil:
		return newError(ErrTimeout, "%s has not answered in time", l.current.node).expired()
	}
	const text = "no node of %v has accepted the client in time: check the nodes"
	return newError(ErrTimeout, text, l.dialer.addresses).expired()
}

// step draws the consequences of a change.
func (l *link) step() {
	if l.isConnected() {
		l.failure = nil
	}
	for _, c := range l.conns {
		if c != l.current && !l.protocol.needs(c) && c.confirm(c.sent) {
			l.lose(c, nil)
		}
	}
	l.reportStatus()
	l.protocol.advance()
	for _, c := range l.conns {
		c.flush()
	}
	if !l.isSearching && l.wantsNode() {
		l.isSearching = true
		l.client.spawn(l.search)
	}
	l.broadcast()
}

func (l *link) wantsNode() bool {
	return !l.hasEnded && (!l.isConnected() || l.current.state != stateReady)
}

// run is the goroutine that counts the time.
func (l *link) run() {
	ticker := time.NewTicker(time.Second / ticksPerSecond)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			l.Lock()
			l.tick()
			l.Unlock()
		case <-l.ctx.Done():
			l.Lock()
			l.end()
			l.Unlock()
			return
		}
	}
}

func (l *link) tick() {
	l.ticks++
	for _, c := range l.conns {
		// A slow reader must not blame its node. Its PING could also reset the connection of a
		// stopped node, and so discard unread messages.
		if l.protocol.isFull() {
			break
		}
		if c.tick(l.isNewSecond()); c.monitor != nil {
			c.monitor.tick(l.isNewSecond())
		}
		if c != l.current && c.isSilent() && l.isConnected() {
			l.lose(c, errSilent)
		}
	}
	l.client.health.tick()
	l.logLonelyFailure()
	l.protocol.handleTick()
	l.step()
}

func (l *link) isNewSecond() bool { return l.ticks%ticksPerSecond == 0 }

var errSilent = errors.New("the node is silent")

// adopt makes a new connection the current one.
func (l *link) adopt(c *conn) {
	if l.isConnected() {
		l.retire()
	} else if l.current != nil {
		l.lose(l.current, errSilent)
	}
	l.current, l.conns, l.last, l.ticks = c, append(l.conns, c), c.target, 0
	l.hasChoice, l.hasSearched = c.hasChoice, c.state != stateReady
	l.connects++
	if l.drive(c, c); c.monitor != nil {
		l.drive(c.monitor, c)
	}
	l.client.tell(Event{Kind: EventConnected, Node: c.node})
	// A node that has seen a PING sends PONGs while it throttles the client.
	c.ping()
	l.protocol.handleConnect(c)
}

// drive starts the goroutines of a connection, whose notices apply to the subject.
func (l *link) drive(c, subject *conn) {
	c.wakeup.L = l.guard
	l.client.spawn(func() { c.write(l.step) })
	l.client.spawn(func() {
		for isOpen := true; isOpen; {
			items, err := c.reader.Read()
			l.Lock()
			if c == subject {
				l.receive(c, items, err)
			} else {
				subject.handleMonitor(items, err)
			}
			l.step()
			paused := l.until(l.ctx, func() bool { return c.hasEnded || !l.protocol.isFull() })
			isOpen = paused == nil && !c.hasEnded
			l.Unlock()
		}
	})
}

func (l *link) receive(c *conn, items []zmtp.Item, err error) {
	c.quietTicks = 0
	for i := 0; i < len(items) && !c.hasEnded; i++ {
		switch message := Body(items[i].Frames); {
		case items[i].IsCommand:
			c.handleHeartbeat(message)
		case message.has(0, "$zmesh.notice"):
			if c.note(message); c.state == stateClosed {
				l.lose(c, nil)
			} else if c == l.current && c.state == stateReady {
				l.hasSearched = false
			}
			// The next notice can be in the same batch.
			l.reportStatus()
		default:
			if c.state == stateLeaving && c == l.current && isRefusalOfDrain(message) {
				l.retire()
			}
			l.protocol.handleMessage(c, message)
		}
	}
	if err != nil && !c.hasEnded {
		l.lose(c, err)
	}
}

// note ignores the states of later releases.
func (c *conn) note(notice Body) {
	switch state := nodeState(notice.Frame(1)); state {
	case stateReady, stateUnreachable, stateLeaving, stateClosed:
		c.state = state
	}
}

func (c *conn) handleMonitor(items []zmtp.Item, err error) {
	for _, item := range items {
		if Body(item.Frames).has(0, "$zmesh.notice") {
			c.note(item.Frames)
		}
	}
	if err != nil || c.state == stateClosed {
		c.monitor.close()
	}
}

// isRefusalOfDrain recognizes the answer of a node that accepts no more operations.
func isRefusalOfDrain(message Body) bool {
	if isEnvelope(message[0]) {
		message = message[1:]
	}
	return message.has(0, "$zmesh.error") && message.has(1, "busy") &&
		bytes.HasPrefix(message.Frame(2), []byte("this node is about to"))
}

func (l *link) retire() {
	c := l.current
	l.current = nil
	l.client.tell(Event{Kind: EventDisconnected, Node: c.node})
	l.protocol.handleRetire(c)
}

// lose ends a connection. Without a cause, the node has answered all that it has executed.
func (l *link) lose(c *conn, cause error) {
	if cause == io.EOF && l.dialer.is("XPUB") {
		// A leaving node ends its stream, but still reads from its publishers.
		c.finish()
	} else {
		c.close()
	}
	var others []*conn
	for _, other := range l.conns {
		if other != c {
			others = append(others, other)
		}
	}
	if l.conns = others; c == l.current {
		l.current = nil
		l.client.tell(Event{Kind: EventDisconnected, Node: c.node})
	}
	var err *Error
	if cause != nil {
		err = newError(ErrNodeLost, "the connection to %s has ended (%v), and its last messages "+
			"may or may not have arrived", c.node, cause)
	}
	if errors.Is(cause, zmtp.ErrMalformed) {
		l.client.warn(err)
	}
	l.protocol.handleLoss(c, err)
}
