// One connection: its writes, its heartbeats, and the receipts of its node.

package zmesh

import (
	"encoding/binary"
	"net"
	"runtime"
	"sync"
	"time"

	"zmesh/internal/zmtp"
)

const (
	// Senders wait while a batch of this size is queued behind the batch that is being written.
	batchBytes = 128 << 10
	// A batch below this size costs little more to write than one byte.
	smallBatchBytes = 4 << 10
	// A node that has answered none of three PINGs gets no new messages.
	silentTicks = 4 * ticksPerSecond
)

// A nodeState is the last notice of a node.
type nodeState string

const (
	stateReady       nodeState = "ready"
	stateUnreachable nodeState = "unreachable"
	stateLeaving     nodeState = "leaving"
	stateClosed      nodeState = "closed"
)

// A conn is a connection after its handshake. Its methods need the lock of its link.
type conn struct {
	target
	socket   net.Conn
	direct   *directWriter
	reader   *zmtp.Reader
	cipher   *zmtp.Cipher
	limits   zmtp.Limits
	instance string
	// The features of the node.
	hasDeadlines, hasSerial bool
	// Whether the client knows another host.
	hasChoice bool
	// A DEALER connection to the same node, for the notices that a publisher does not get.
	monitor *conn

	state      nodeState
	hasEnded   bool
	quietTicks int
	// The last $zmesh.timeout, or 0.
	timeout time.Duration
	// Counts of messages: confirmed <= asked <= sent. A PING carries a count, and its PONG confirms
	// that the node has read so many.
	sent, asked, confirmed uint64

	// Whole frames that wait for the next batch.
	queued []byte
	// The batch before them, encrypted if there is a key, and its unwritten rest.
	batch, sealed, unwritten []byte
	// While this is set, the batch belongs to the writing goroutine.
	isWriting bool
	wakeup    sync.Cond
}

func (c *conn) isSilent() bool { return c.quietTicks >= silentTicks }

func (c *conn) isFull() bool { return len(c.queued) >= batchBytes }

func (c *conn) hasRoom() bool { return c != nil && !c.isFull() && !c.isSilent() }

// check fails if the node would drop such a message.
func (c *conn) check(bytes, frames int) *Error { return checkLimits(c.limits, bytes, frames) }

func checkLimits(limits zmtp.Limits, bytes, frames int) *Error {
	const text = "a message of %d %s, and the node takes %d (%s)"
	if bytes > limits.Bytes {
		return newError(ErrBadRequest, text, bytes, "bytes", limits.Bytes, "--max-message")
	} else if frames > limits.Frames {
		return newError(ErrBadRequest, text, frames, "frames", limits.Frames, "--max-frames")
	}
	return nil
}

// send queues a message for the next flush, also without room.
func (c *conn) send(head []string, body Body) *Error {
	if err := c.check(zmtp.Size(head, body), len(head)+len(body)); err != nil {
		return err
	}
	c.queued = zmtp.AppendMessage(c.queued, head, body)
	c.sent++
	return nil
}

// command queues a message that is within the limits of any node.
func (c *conn) command(frames ...string) {
	c.queued = zmtp.AppendMessage(c.queued, frames, nil)
	c.sent++
}

// confirm reports whether the node has read so many messages. If not, it asks the node.
func (c *conn) confirm(count uint64) bool {
	if c.asked < count {
		c.ping()
	}
	return c.confirmed >= count
}

func (c *conn) ping() {
	var data [10]byte
	binary.BigEndian.PutUint64(data[2:], c.sent)
	c.queued, c.asked = zmtp.AppendCommand(c.queued, "PING", data[:]), c.sent
	c.flush()
}

func (c *conn) handleHeartbeat(command Body) {
	switch data := command[1]; {
	case command.has(0, "PONG") && len(data) == 8:
		c.confirmed = clamp(binary.BigEndian.Uint64(data), c.confirmed, c.asked)
	case command.has(0, "PING") && len(data) >= 2 && !c.isFull():
		c.queued = zmtp.AppendCommand(c.queued, "PONG", data[2:clamp(len(data), 2, 18)])
		c.flushNow()
	}
}

func (c *conn) tick(isPingDue bool) {
	if isPingDue && (c.quietTicks > 0 || c.confirmed < c.sent) && !c.isFull() {
		c.ping()
	}
	c.quietTicks++
}

// flush leaves the queued messages to the writing goroutine, so that further ones can join them.
func (c *conn) flush() {
	if !c.isWriting && len(c.queued)+len(c.unwritten) > 0 {
		c.isWriting = true
		c.wakeup.Signal()
	}
}

// flushNow is for a message that no other is likely to follow. It saves waking a goroutine.
func (c *conn) flushNow() {
	if !c.isWriting && len(c.queued) > 0 && len(c.queued) < smallBatchBytes {
		c.batch, c.queued = c.queued, c.batch[:0]
		data := c.seal()
		c.unwritten = data[c.direct.write(data):]
	}
	c.flush()
}

func (c *conn) seal() []byte {
	if c.cipher == nil {
		return c.batch
	}
	c.sealed = c.cipher.Seal(c.sealed[:0], c.batch)
	return c.sealed
}

// write is the writing goroutine. It calls onRoom when it has taken a full batch.
func (c *conn) write(onRoom func()) {
	lock := c.wakeup.L
	lock.Lock()
	defer lock.Unlock()
	defer c.socket.Close()
	for err := error(nil); ; {
		// After an error, the reader still gets the node's last answers, and then finds the end.
		for err != nil || !c.isWriting {
			if c.hasEnded {
				return
			}
			c.wakeup.Wait()
		}
		if len(c.queued) < smallBatchBytes {
			// Go runs a woken goroutine first, although other senders may be ready to add messages.
			lock.Unlock()
			runtime.Gosched()
			lock.Lock()
		}
		data := c.unwritten
		if len(data) == 0 {
			if c.batch, c.queued = c.queued, c.batch[:0]; len(c.batch) >= batchBytes {
				onRoom()
			}
		}
		lock.Unlock()
		if len(data) == 0 {
			data = c.seal()
		}
		_, err = c.socket.Write(data)
		lock.Lock()
		if cap(c.batch) > 16*batchBytes {
			c.batch, c.sealed = nil, nil
		}
		c.unwritten, c.isWriting = nil, err != nil || len(c.queued) > 0
	}
}

// close drops all unwritten messages.
func (c *conn) close() {
	c.finish()
	c.socket.Close()
}

// finish closes the connection when its messages are written.
func (c *conn) finish() {
	c.hasEnded = true
	c.socket.SetWriteDeadline(time.Now().Add(lingerTime))
	c.wakeup.Signal()
	if c.monitor != nil {
		c.monitor.close()
	}
}
