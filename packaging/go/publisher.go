// Messages without an ack.

package zmesh

import (
	"context"

	"zmesh/internal/zmtp"
)

// PublishUnacked publishes like a PUB socket, which is the fastest way. It waits while there is no
// connection, or while the node reads too slowly, unless the client has [WithPublishBuffer]. Call
// [Client.Flush] or [Client.Close] before the program ends.
//
// A node that dies can lose such messages, and a node drops them silently if the client lacks the
// permission. They can overtake the messages of [Client.Publish], or be overtaken.
func (c *Client) PublishUnacked(ctx context.Context, topic string, body ...[]byte) error {
	if err := checkTopic(topic); err != nil {
		return err
	}
	p := c.publisher
	p.Lock()
	defer p.Unlock()
	if err := ctx.Err(); err != nil {
		return p.explain(err)
	}
	if !p.canSend() {
		if p.start(); p.buffer.limit > 0 {
			return p.hold([]string{topic}, orEmpty(body))
		}
		if err := p.await(ctx, p.canSend); err != nil {
			return err
		}
	}
	if err := p.current.send([]string{topic}, orEmpty(body)); err != nil {
		return err
	}
	p.current.flush()
	return nil
}

// Flush waits until a node has read the messages of [Client.PublishUnacked] so far. It returns
// [ErrNodeLost] if some messages since the last flush may not have arrived.
//
// A loss is reported once for the whole client. A goroutine that must learn of its own losses
// needs a client of its own, or [Client.PublishAsync].
func (c *Client) Flush(ctx context.Context) error {
	c.publisher.Lock()
	defer c.publisher.Unlock()
	return c.publisher.confirm(ctx)
}

type publisher struct {
	*link
	isClosing bool
	buffer    publishBuffer
	// The limits of the last node, for the messages in the buffer.
	limits zmtp.Limits
	// How often messages were lost, and how many of these losses a flush has reported.
	losses, reportedLosses int
	lastLoss               *Error
}

func newPublisher(client *Client, bufferBytes int) *publisher {
	p := &publisher{buffer: publishBuffer{limit: bufferBytes}, limits: zmtp.Widest}
	// The link outlasts the client's context, for its last messages.
	p.link = newLink(context.Background(), client, "XPUB", p)
	return p
}

func (p *publisher) canSend() bool { return p.canWrite() && !p.isClosing && p.buffer.len() == 0 }

// canWrite waits until a leaving node has read its messages, so that new ones follow them.
func (p *publisher) canWrite() bool {
	return p.current.hasRoom() && (len(p.conns) == 1 || p.ticks >= handoverTicks)
}

// hold puts a message into the buffer.
func (p *publisher) hold(head []string, body Body) error {
	size := zmtp.Size(head, body)
	if p.isClosing {
		return ErrClosed
	} else if err := p.refusal(); err != nil {
		return err
	} else if err := checkLimits(p.limits, size, len(head)+len(body)); err != nil {
		return err
	}
	if !p.buffer.hasRoomFor(size) {
		reason := p.trouble()
		if reason == "" {
			reason = "the node has yet to read the earlier messages"
		}
		const text = "the publish buffer of %d bytes has no room for %d more (%s): " +
			"publish later, or raise WithPublishBuffer"
		return newError(ErrBusy, text, p.buffer.limit, size, reason)
	}
	p.buffer.add(head, body)
	return nil
}

func (p *publisher) confirm(ctx context.Context) error {
	ctx, cancel := p.client.limit(ctx)
	defer cancel()
	known, buffered := p.reportedLosses, p.buffer.taken+uint64(p.buffer.len())
	if err := p.await(ctx, func() bool { return p.buffer.taken >= buffered }); err != nil {
		return err
	}
	goals := map[*conn]uint64{}
	for _, c := range p.conns {
		goals[c] = c.sent
	}
	err := p.await(ctx, func() bool {
		for c, goal := range goals {
			if c.confirm(goal) || c.hasEnded && !p.hasEnded {
				delete(goals, c)
			}
		}
		return len(goals) == 0
	})
	if err == nil && p.losses > known {
		p.reportedLosses, err = p.losses, p.lastLoss
	}
	return err
}

func (p *publisher) close(ctx context.Context) error {
	p.Lock()
	defer p.Unlock()
	defer p.end()
	p.isClosing = true
	err := p.confirm(ctx)
	if failure, ok := err.(*Error); ok && p.buffer.len() > 0 {
		lost := *failure
		lost.Text = "the client has closed with " + counted(p.buffer.len(), "unacked message") +
			" in its buffer: " + failure.Text
		return &lost
	}
	return err
}

// handleMessage gets the node's subscriptions. After this one, the node still confirms messages for
// half a second.
func (p *publisher) handleMessage(c *conn, message Body) {
	if message.has(0, "\x01$zmesh.closing") && c == p.current {
		p.retire()
	}
}

func (p *publisher) handleLoss(c *conn, err *Error) {
	if err != nil && c.confirmed < c.sent {
		p.losses, p.lastLoss = p.losses+1, err
	}
}

func (p *publisher) handleConnect(c *conn) { p.limits = c.limits }

func (p *publisher) advance() {
	for p.buffer.len() > 0 && p.canWrite() {
		if err := p.buffer.sendNext(p.current); err != nil {
			p.losses, p.lastLoss = p.losses+1, err
		}
	}
}

func (*publisher) handleRetire(*conn) {}
func (*publisher) handleTick()        {}
func (*publisher) needs(*conn) bool   { return false }
func (*publisher) isFull() bool       { return false }
