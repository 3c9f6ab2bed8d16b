// Requests to services.

package zmesh

import (
	"context"
	"time"
)

// The time for the node's own timeout to arrive after a deadline.
const deadlineMargin = 2 * time.Second

// CallOptions are the options of a request.
type CallOptions struct {
	// AttemptTimeout replaces the deadline of the service, from 10 ms up to the
	// max-deadline of its rule. A context can only end the wait earlier.
	AttemptTimeout time.Duration
	// Retry repeats the request after [ErrNoWorker], [ErrWorkerLost], [ErrNodeLost], [ErrBusy] and
	// [ErrTimeout]. The request must be idempotent.
	Retry bool
}

// Call sends a request, which is executed at most once, and returns the reply. No worker begins the
// request after the context has ended.
func (c *Client) Call(ctx context.Context, service string, body ...[]byte) (Body, error) {
	return c.CallWith(ctx, service, CallOptions{}, body...)
}

// CallWith is like [Client.Call], with options.
func (c *Client) CallWith(
	ctx context.Context, service string, options CallOptions, body ...[]byte,
) (Body, error) {
	head := []string{"$zmesh.request", c.newID(), service}
	if options.AttemptTimeout != 0 {
		deadline := milliseconds(options.AttemptTimeout)
		head = []string{"$zmesh.request-within", head[1], service, deadline}
	}
	op := c.calls.prepare(ctx, orEmpty(body), head...)
	op.retries = options.Retry
	extension := options.AttemptTimeout + deadlineMargin - c.timeout
	if options.AttemptTimeout > 0 && extension > 0 && !op.deadline.IsZero() {
		op.deadline = op.deadline.Add(extension)
	}
	return op.begin().wait()
}

// A Reply is the answer of one worker to [Client.CallAll], or the reason why it has none.
type Reply struct {
	Body Body
	Err  error
}

// CallAll asks every worker of a service. If the call fails as a whole, it returns the replies so
// far together with the error.
func (c *Client) CallAll(ctx context.Context, service string, body ...[]byte) ([]Reply, error) {
	op := c.calls.prepare(ctx, orEmpty(body), "$zmesh.request-all", c.newID(), service)
	op.parts = new(parts)
	_, err := op.begin().wait()
	replies := make([]Reply, len(op.parts.messages))
	for i, message := range op.parts.messages {
		if message.has(0, "$zmesh.reply") {
			replies[i].Body = message.from(2)
		} else {
			replies[i].Err = parseError(message.from(1))
		}
	}
	return replies, err
}
