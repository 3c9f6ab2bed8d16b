// The time for which a caller waits, which travels with its request.

package zmesh

import (
	"context"
	"encoding/binary"
	"time"

	"zmesh/internal/zmtp"
)

const (
	// Timeouts are rounded up to this, so that most requests have that of their predecessor.
	timeoutStep = 10 * time.Millisecond
	// The header of a frame, and the address of a proxy.
	envelopeBytes = 2 + 5
)

// timeLeft is positive while the caller waits.
func (op *operation) timeLeft() time.Duration {
	if !op.deadline.IsZero() {
		return time.Until(op.deadline)
	}
	deadline, _ := op.ctx.Deadline()
	return time.Until(deadline)
}

// introduce queues what precedes a request. It returns false if the request's time has passed.
func (op *operation) introduce(c *conn) bool {
	left := op.timeLeft()
	if left <= 0 || !c.hasDeadlines {
		return left > 0
	}
	timeout := (clamp(left, 0, maxDelay) + timeoutStep - 1).Truncate(timeoutStep)
	if timeout != c.timeout {
		c.timeout = timeout
		c.command("$zmesh.timeout", milliseconds(timeout))
	}
	// Only a request with an envelope can be withdrawn.
	op.hasEnvelope = op.ctx.Done() != nil &&
		c.check(len(op.encoded)+envelopeBytes, op.frames+1) == nil
	if op.hasEnvelope {
		envelope := op.envelope()
		c.queued = zmtp.AppendLeadingFrame(c.queued, envelope[:])
	}
	return true
}

func (op *operation) envelope() (envelope [5]byte) {
	binary.BigEndian.PutUint32(envelope[1:], uint32(op.number))
	return envelope
}

// noteEnd tells the node of a cancelled request. It knows of a timeout by itself.
func (op *operation) noteEnd(err error) {
	if err == context.Canceled && op.hasEnvelope && op.conn != nil {
		envelope := op.envelope()
		op.conn.command(string(envelope[:]), "$zmesh.withdraw")
	}
}

// isOwnTimeout recognizes the node's answer to the caller's timeout. The caller is about to see its
// own, which also matches context.DeadlineExceeded.
func (op *operation) isOwnTimeout(message Body) bool {
	switch {
	case op.conn.timeout == 0:
		return false
	case message.has(0, "$zmesh.error"):
		return message.has(1, "timeout") && op.timeLeft() < timeoutStep
	}
	// A request to all workers would otherwise seem to have succeeded.
	return op.parts != nil && op.timeLeft() <= 0
}
