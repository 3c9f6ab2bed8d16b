// Messages and tasks with an ack.

package zmesh

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"time"

	"zmesh/internal/zmtp"
)

// PublishOptions let the nodes recognize a message that the program sends twice within 120 s.
// The client's own resends need no options.
type PublishOptions struct {
	// IdempotencyKey holds for all programs, and for HTTP's Idempotency-Key. It has at most 255
	// bytes, and replaces ID.
	IdempotencyKey string
	// ID holds only for Go clients with the same name: see [WithName].
	ID string
}

// PushOptions are the options of a task.
type PushOptions struct {
	// IdempotencyKey and ID work as in [PublishOptions].
	IdempotencyKey, ID string
	// Delay is the time before a worker can get the task, at most 366 days.
	Delay time.Duration
}

// Publish publishes a message with an ack, and resends it without duplicates if a node fails.
// It returns the number of nodes and groups that have the message.
func (c *Client) Publish(ctx context.Context, topic string, body ...[]byte) (int, error) {
	return c.PublishWith(ctx, topic, PublishOptions{}, body...)
}

// PublishWith is like [Client.Publish], with options.
func (c *Client) PublishWith(
	ctx context.Context, topic string, options PublishOptions, body ...[]byte,
) (int, error) {
	answer, err := c.preparePublish(ctx, topic, options, body).begin().wait()
	return int(answer.number(0)), err
}

// PublishAsync is like [Client.PublishWith], but does not wait for the ack. Messages are sent in
// the order of the calls. The method blocks only while 20,000 messages or 64 MiB are unacked.
//
// A message that the mesh answers with busy or timeout is resent after later messages. So wait for
// the ack of a last value before you publish the next value of its topic.
func (c *Client) PublishAsync(
	ctx context.Context, topic string, options PublishOptions, body ...[]byte,
) Pending {
	return c.preparePublish(ctx, topic, options, body).beginAsync()
}

func (c *Client) preparePublish(
	ctx context.Context, topic string, options PublishOptions, body Body,
) *operation {
	id := c.messageID("publish", topic, options)
	head := []string{"$zmesh.publish", id, topic}
	if options.IdempotencyKey != "" {
		head = []string{"$zmesh.publish-keyed", id, options.IdempotencyKey, topic}
	}
	return c.acks.prepare(ctx, orEmpty(body), head...)
}

// Push adds a task to a queue, and returns when the task is committed. It resends the task without
// duplicates if a node fails. If the queue is full, Push waits for room, and delays no other queue.
func (c *Client) Push(ctx context.Context, queue string, body ...[]byte) error {
	return c.PushWith(ctx, queue, PushOptions{}, body...)
}

// PushWith is like [Client.Push], with options.
func (c *Client) PushWith(
	ctx context.Context, queue string, options PushOptions, body ...[]byte,
) error {
	_, err := c.preparePush(ctx, queue, options, body, false).begin().wait()
	return err
}

// PushAsync is like [Client.PushWith], but does not wait for the ack. The tasks of a queue are sent
// in the order of the calls. The method blocks only while 20,000 of them or 64 MiB are unacked.
//
// The order holds at a full queue and across a move. But a task that the mesh answers with another
// busy, or with timeout, is resent after later tasks.
func (c *Client) PushAsync(
	ctx context.Context, queue string, options PushOptions, body ...[]byte,
) Pending {
	return c.preparePush(ctx, queue, options, body, false).beginAsync()
}

// PushTracked is like [Client.PushWith], but returns the id of the task, for [Client.Cancel].
// The id is empty if the task moves from an edge to its hub.
func (c *Client) PushTracked(
	ctx context.Context, queue string, options PushOptions, body ...[]byte,
) (string, error) {
	answer, err := c.preparePush(ctx, queue, options, body, true).begin().wait()
	return string(answer.Frame(0)), err
}

func (c *Client) preparePush(
	ctx context.Context, queue string, options PushOptions, body Body, isTracked bool,
) *operation {
	key, delay := options.IdempotencyKey, milliseconds(options.Delay)
	id := c.messageID("push", queue, PublishOptions{key, options.ID})
	head := []string{"$zmesh.push", id, queue}
	switch {
	case isTracked:
		head = []string{"$zmesh.push-tracked", id, key, queue, delay}
	case key != "":
		head = []string{"$zmesh.push-keyed", id, key, queue, delay}
	case options.Delay > 0:
		head = []string{"$zmesh.push-later", id, queue, delay}
	}
	op := c.acks.prepare(ctx, orEmpty(body), head...)
	op.queue = queue
	return op
}

func (c *Client) messageID(kind, name string, options PublishOptions) string {
	if options.ID == "" || options.IdempotencyKey != "" {
		return c.newID()
	}
	// An answer names only the id, so the same ID must differ between topics and queues.
	digest := sha256.Sum256(zmtp.AppendMessage(nil, []string{kind, name, options.ID}, nil))
	return hex.EncodeToString(digest[:16])
}

func milliseconds(duration time.Duration) string {
	if duration < 0 {
		return "0"
	}
	return strconv.FormatInt(duration.Milliseconds(), 10)
}

// Pending is a message or task whose ack may still be on its way. Wait for it before you cancel its
// context, which ends its sending. A failure that nobody waits for becomes an [EventWarning].
type Pending struct{ op *operation }

func (op *operation) beginAsync() Pending {
	op.isAsync = true
	return Pending{op.begin()}
}

// Wait returns nil after the ack, or the reason why there is none.
func (p Pending) Wait() error {
	p.op.isAwaited.Store(true)
	_, err := p.op.wait()
	return err
}

// Done is closed when the result of Wait is known.
func (p Pending) Done() <-chan struct{} { return p.op.done }

// A Cancellation is the result of [Client.Cancel].
type Cancellation string

const (
	// TaskCancelled means that no worker has had the task, and none will get it.
	TaskCancelled Cancellation = "cancelled"
	// TaskRemoved means that the task gets no further attempt, but a worker may have had it.
	TaskRemoved Cancellation = "removed"
	// TaskRunning means that the task is in flight. If it fails, it is redelivered.
	TaskRunning Cancellation = "running"
	// TaskDead means that the task is a dead letter, and stays one.
	TaskDead Cancellation = "dead"
	// TaskFinished means that the task was done or removed before.
	TaskFinished Cancellation = "finished"
	// TaskUnknown means that the queue does not know the id.
	TaskUnknown Cancellation = "unknown"
)

// Cancel cancels a waiting or delayed task, by its id from [Client.PushTracked] or from a worker.
func (c *Client) Cancel(ctx context.Context, queue, taskID string) (Cancellation, error) {
	op := c.acks.prepare(ctx, nil, "$zmesh.cancel", c.newID(), queue, taskID)
	answer, err := op.begin().wait()
	return Cancellation(answer.Frame(0)), err
}
