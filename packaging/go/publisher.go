// Messages without an ack.

package zmesh

import "context"

// PublishUnacked publishes like a PUB socket, which is the fastest way. It waits only for a
// connection, and for room in its buffer. Call [Client.Flush] or [Client.Close] before the program
// ends.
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
		p.start()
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
	// The number of connections that have lost messages, and how many of them a flush has reported.
	losses, reported int
	lastLoss         *Error
}

func newPublisher(client *Client) *publisher {
	p := new(publisher)
	// The link outlasts the client's context, for its last messages.
	p.link = newLink(context.Background(), client, "XPUB", p)
	return p
}

// canSend waits until a leaving node has read its messages, so that new ones follow them.
func (p *publisher) canSend() bool {
	return p.current.hasRoom() && !p.isClosing &&
		(len(p.conns) == 1 || p.ticks >= handoverTicks)
}

func (p *publisher) confirm(ctx context.Context) error {
	known, goals := p.reported, map[*conn]uint64{}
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
		p.reported, err = p.losses, p.lastLoss
	}
	return err
}

func (p *publisher) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), lingerTime)
	defer cancel()
	p.Lock()
	defer p.Unlock()
	defer p.end()
	p.isClosing = true
	return p.confirm(ctx)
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

func (*publisher) handleConnect(*conn) {}
func (*publisher) handleRetire(*conn)  {}
func (*publisher) handleTick()         {}
func (*publisher) advance()            {}
func (*publisher) needs(*conn) bool    { return false }
func (*publisher) isFull() bool        { return false }
