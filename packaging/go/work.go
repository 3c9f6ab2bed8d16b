// Workers of services, queues and groups, as programs see them.

package zmesh

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

const (
	// The highest credit, the longest reason and the longest delay that nodes accept.
	maxConcurrency = 10_000
	maxReasonBytes = 1024
	maxDelay       = 366 * 24 * time.Hour
)

// A RequestHandler returns the reply to a request. An error or a panic gives the caller
// [ErrFailed], with the text of the error. [Deadline] says how long the caller waits.
type RequestHandler func(ctx context.Context, request Body) (Body, error)

// A TaskHandler does a task, and can take any time. Nil acks the task. An error or a panic fails
// the attempt: see also [Reject] and [RetryAfter].
//
// The context has the values of the worker's context, but does not end with it. It is cancelled at
// the time-limit of the queue, by [Client.Close], and at the end of the grace period of
// [Client.Shutdown].
type TaskHandler func(ctx context.Context, task Task) error

// A Task is a task of a queue, or a message of a group.
type Task struct {
	// ID is the same for each delivery.
	ID string
	// Topic is set only in a group.
	Topic string
	Body  Body
	// Delivery counts from 1. Above 1, a worker may have had the task before.
	Delivery int
}

// A Group shares the messages of some prefixes between its consumers.
type Group struct {
	Name     string
	Prefixes []string
	// Sticky gives all messages of a topic to the same consumer, which runs them one at a time and
	// in order. Different topics run side by side. A handler that exceeds the queue's time-limit
	// holds up its topic for at most 0.5 s more.
	Sticky bool
}

// ServeOptions are the options of a service's worker.
type ServeOptions struct {
	// Concurrency is the most handlers that run at a time. The default is 1.
	Concurrency int
	// CancelAtDeadline gives the context of each handler the [Deadline] of its request. A handler
	// that fails after it counts as a timeout, and not as a failure.
	CancelAtDeadline bool
}

// Serve answers the requests of a service, with up to concurrency handlers at a time. It runs and
// stops like [Client.Work].
//
// A request is not begun after its [Deadline], but a running handler can finish. The contexts of
// the handlers have no deadline. They are cancelled if all handlers are busy, and each is 10 s past
// the deadline of the service.
func (c *Client) Serve(
	ctx context.Context, service string, concurrency int, handler RequestHandler,
) error {
	return c.serve(ctx, service, ServeOptions{Concurrency: concurrency}, handler)
}

// ServeWith is like [Client.Serve], with options.
func (c *Client) ServeWith(
	ctx context.Context, service string, options ServeOptions, handler RequestHandler,
) error {
	if options.Concurrency == 0 {
		options.Concurrency = 1
	}
	return c.serve(ctx, service, options, handler)
}

func (c *Client) serve(
	ctx context.Context, service string, options ServeOptions, handler RequestHandler,
) error {
	role := role{join: "$zmesh.serve", leave: "$zmesh.unserve", subjects: [][]string{{service}}}
	role.isService, role.credit = true, options.Concurrency
	role.cancelsAtDeadline = options.CancelAtDeadline
	return c.runWorker(ctx, role, func(j *job) (Body, error) { return handler(j.ctx, j.body) })
}

// Work does the tasks of a queue, with up to concurrency handlers at a time. It waits for a node
// without a limit, and its jobs go on while it moves to another node.
//
// When the context ends, Work asks for no more tasks. It finishes those that it has or that are on
// their way, and returns nil when a node has their acks. It returns an error if a node refuses the
// worker, if no node takes the acks within 10 s, or if the client is closed. It does not wait for
// a handler that has exceeded the time-limit of its queue. [Client.Shutdown] stops it in the same
// way, with a limit.
func (c *Client) Work(
	ctx context.Context, queue string, concurrency int, handler TaskHandler,
) error {
	role := role{join: "$zmesh.work", leave: "$zmesh.unwork", subjects: [][]string{{queue}}}
	role.credit = concurrency
	return c.runWorker(ctx, role, func(j *job) (Body, error) {
		return nil, handler(j.ctx, j.task())
	})
}

// WorkGroup is like [Client.Work] for a consumer of a group. A new group has all messages that are
// published after its [EventJoined].
func (c *Client) WorkGroup(
	ctx context.Context, group Group, concurrency int, handler TaskHandler,
) error {
	if len(group.Prefixes) == 0 {
		return newError(ErrBadRequest, `a group needs a prefix: "" matches all topics`)
	}
	role := role{join: "$zmesh.subscribe", leave: "$zmesh.unsubscribe", credit: concurrency}
	role.group, role.isSticky = group.Name, group.Sticky
	for _, prefix := range group.Prefixes {
		role.subjects = append(role.subjects, []string{prefix, group.Name})
	}
	return c.runWorker(ctx, role, func(j *job) (Body, error) {
		task := j.task()
		task.Topic, task.Body = string(task.Body.Frame(0)), task.Body.from(1)
		return nil, handler(j.ctx, task)
	})
}

func (j *job) task() Task {
	id, mark, isRedelivered := strings.Cut(j.firstID, ".")
	task := Task{ID: id, Body: j.body, Delivery: 1}
	if isRedelivered {
		earlier, _ := strconv.Atoi(mark)
		task.Delivery += clamp(earlier, 1, 1<<30)
	}
	return task
}

// A TaskError tells the queue what to do with a failed task. A handler can also return it wrapped.
type TaskError struct {
	Err error
	// Rejected makes the task a dead letter at once. Otherwise the task waits for Delay.
	Rejected bool
	Delay    time.Duration
}

func (e *TaskError) Error() string { return fmt.Sprint(e.Err) }

// Unwrap returns the reason.
func (e *TaskError) Unwrap() error { return e.Err }

// Reject returns the error for a task that can never be done. The task becomes a dead letter.
func Reject(reason error) error { return &TaskError{Err: reason, Rejected: true} }

// RetryAfter returns an error that fails the attempt, and delays the next by up to 366 days.
func RetryAfter(delay time.Duration, reason error) error {
	return &TaskError{Err: reason, Delay: delay}
}

// An outcome is the message that ends a job: the command, the id, and further frames. A reply has
// no command.
type outcome struct {
	command, id string
	rest        Body
}

func (r *role) outcome(reply Body, err error) outcome {
	if err == nil && r.isService {
		return outcome{rest: orEmpty(reply)}
	} else if err == nil {
		return outcome{command: "$zmesh.done"}
	}
	reason := err.Error()
	if len(reason) > maxReasonBytes {
		reason = strings.ToValidUTF8(reason[:maxReasonBytes], "")
	}
	var wish *TaskError
	switch {
	case r.isService:
		return outcome{command: "$zmesh.fail-request", rest: Text(reason)}
	case !errors.As(err, &wish):
		return outcome{command: "$zmesh.failed", rest: Text(reason)}
	case wish.Rejected:
		return outcome{command: "$zmesh.reject", rest: Text(reason)}
	}
	delay := milliseconds(clamp(wish.Delay, 0, maxDelay))
	return outcome{command: "$zmesh.retry", rest: Text(delay, reason)}
}

// isRepeatable is false for a failure, which would count twice.
func (o outcome) isRepeatable() bool {
	return o.command == "$zmesh.done" || o.command == "$zmesh.reject"
}
