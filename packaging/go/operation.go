// An operation is a message that expects an answer.

package zmesh

import (
	"context"
	"sync/atomic"
	"time"

	"zmesh/internal/zmtp"
)

// An operation is in one of four phases: unsent (in the heap of its window), in flight (it has a
// connection), pausing before a retry, or done. The lock of its lane guards it until it is done.
type operation struct {
	lane *lane
	ctx  context.Context
	// The end of the client's timeout, unless the context has a deadline.
	deadline time.Time
	// Answers repeat the id. For a get, it is the envelope.
	id string
	// The next operation with the same id, which the program has chosen for both.
	twin    *operation
	command string
	encoded []byte
	frames  int
	// The queue of a push.
	queue   string
	retries bool
	// Whether the last attempt of a request was sent behind an envelope.
	hasEnvelope bool
	// Whether the program has got a Pending, and whether it has called Wait.
	isAsync   bool
	isAwaited atomic.Bool
	// The parts of an answer that has several messages, or nil.
	parts *parts
	// It runs under the lock, and can be nil.
	onTick func()

	number uint64
	window *window
	// The position in the heap, or -1.
	position       int
	conn           *conn
	earlier, later *operation
	pause          backoff

	isDone bool
	done   chan struct{}
	// The frames after the id of the answer.
	answer Body
	// Before the operation is done, this is the error of its last attempt.
	err error
}

// The most memory for the parts of one answer.
const maxPartsBytes = 1 << 30

type parts struct {
	messages []Body
	bytes    int
}

// prepare returns an operation whose second frame is its id.
func (l *lane) prepare(ctx context.Context, body Body, head ...string) *operation {
	op := &operation{lane: l, ctx: ctx, command: head[0], id: head[1], position: -1}
	op.encoded = zmtp.AppendMessage(make([]byte, 0, zmtp.Size(head, body)), head, body)
	op.frames, op.retries, op.done = len(head)+len(body), l.kind != callLane, make(chan struct{})
	if _, ok := ctx.Deadline(); !ok {
		op.deadline = time.Now().Add(l.client.timeout)
	}
	return op
}

func (op *operation) complete(err error) {
	op.isDone, op.err, op.encoded = true, err, nil
	if err != nil && op.isAsync {
		op.lane.unread.note(op)
	}
	close(op.done)
}

func (op *operation) wait() (Body, error) {
	if ended := op.ctx.Done(); ended == nil {
		<-op.done
	} else {
		select {
		case <-op.done:
		case <-ended:
			op.abandon(op.ctx.Err())
		}
	}
	return op.answer, op.err
}

// abandon withdraws the message if it is unsent, and ignores its answer otherwise.
func (op *operation) abandon(cause error) {
	op.lane.Lock()
	defer op.lane.Unlock()
	if !op.isDone {
		op.lane.finish(op, op.explain(cause))
		op.lane.step()
	}
}

// explain says why the operation has not succeeded in time.
func (op *operation) explain(cause error) error {
	if cause != context.DeadlineExceeded {
		return cause
	}
	l, trouble := op.lane, op.lane.trouble()
	last, hasFailed := op.err.(*Error)
	switch {
	case hasFailed:
		err := last.expired()
		if !op.pause.isPausing() {
			// An open attempt may take effect, which the earlier error would deny.
			const text = "no answer in time after %s: %s"
			err = newError(ErrTimeout, text, last.Code, last.Text).expired()
		}
		if trouble != "" {
			err.Text += "; " + trouble
		}
		return err
	case op.queue != "" && l.isConnected() && (trouble == "" || l.isFullAtNode(op.queue)):
		const text = "%s has not acked the task in time: is the queue full? `zmesh queues` shows it"
		return newError(ErrTimeout, text, l.current.node).expired()
	}
	return l.explain(cause)
}

func (op *operation) isPartlyAnswered() bool { return op.parts != nil && op.parts.bytes > 0 }

// A backoff counts the ticks of pauses that double up to a second.
type backoff struct{ length, left int }

func (b *backoff) begin() {
	b.length = clamp(2*b.length, 1, ticksPerSecond)
	b.left = b.length
}

func (b *backoff) isPausing() bool { return b.left > 0 }

// tick reports whether a pause ends.
func (b *backoff) tick() bool {
	if b.left == 0 {
		return false
	}
	b.left--
	return b.left == 0
}
