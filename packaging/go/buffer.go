// The unacked messages that wait for a connection.

package zmesh

import (
	"bytes"

	"zmesh/internal/zmtp"
)

// A publishBuffer holds encoded messages in order.
type publishBuffer struct {
	// The most bytes, or 0 if the client has no buffer.
	limit    int
	data     bytes.Buffer
	messages fifo[bufferedMessage]
	// How many messages have left the buffer.
	taken   uint64
	scratch []byte
}

type bufferedMessage struct{ bytes, frames int }

func (b *publishBuffer) len() int { return b.messages.len() }

func (b *publishBuffer) hasRoomFor(size int) bool { return size <= b.limit-b.data.Len() }

func (b *publishBuffer) add(head []string, body Body) {
	b.scratch = zmtp.AppendMessage(b.scratch[:0], head, body)
	b.data.Write(b.scratch)
	b.messages.push(bufferedMessage{len(b.scratch), len(head) + len(body)})
}

// sendNext drops a message that is over the limits of the node, and returns the reason.
func (b *publishBuffer) sendNext(c *conn) *Error {
	message := b.messages.pop()
	encoded := b.data.Next(message.bytes)
	b.taken++
	err := c.check(message.bytes, message.frames)
	if err == nil {
		c.queued = append(c.queued, encoded...)
		c.sent++
	}
	return err
}
