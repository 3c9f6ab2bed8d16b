// The deadlines of the requests that a service has.

package zmesh

import (
	"context"
	"strconv"
	"strings"
	"time"
)

const (
	// A handler counts as hung if it runs so long past the deadline of its service.
	hungTime = 10 * time.Second
	// The pause between a service's warnings about deadlines. An overload would flood the log.
	overrunTicks = 10 * ticksPerSecond
)

// Deadline returns the time at which the caller stops waiting for the reply. It takes the context
// of a [RequestHandler], or one that is derived from it. It returns false if the request has no
// deadline, or if its node is too old to tell.
func Deadline(ctx context.Context) (time.Time, bool) {
	if request, ok := ctx.Value(requestKey{}).(*requestContext); ok {
		return request.deadline, !request.deadline.IsZero()
	}
	return time.Time{}, false
}

type requestKey struct{}

// A requestContext is a part of its job, which saves the allocations of context.WithValue.
type requestContext struct {
	context.Context
	// The end of the caller's wait, or zero.
	deadline time.Time
}

func (r *requestContext) Value(key any) any {
	if key == (requestKey{}) {
		return r
	}
	return r.Context.Value(key)
}

// readDeadlines takes the times out of a first frame of the form "ID TIMEOUT DEADLINE".
func (j *job) readDeadlines() {
	id, times, hasTimes := strings.Cut(j.id, " ")
	if !hasTimes {
		return
	}
	timeout, deadline, _ := strings.Cut(times, " ")
	deadline, _, _ = strings.Cut(deadline, " ")
	now := time.Now()
	j.id, j.request.deadline = id, now.Add(parseMilliseconds(timeout))
	j.hungAt = now.Add(parseMilliseconds(deadline) + hungTime)
}

func parseMilliseconds(text string) time.Duration {
	count, _ := strconv.ParseInt(text, 10, 64)
	return time.Duration(clamp(count, 0, maxDelay.Milliseconds())) * time.Millisecond
}

func (j *job) isOverdue() bool {
	return !j.request.deadline.IsZero() && time.Until(j.request.deadline) <= 0
}

var expiredOutcome = outcome{command: "$zmesh.expired"}

// overruns counts the handlers that have run past their deadlines since the last warning.
type overruns struct{ count, pause int }

func (w *worker) beginRequest(j *job) {
	j.request.Context, j.ctx = w.requestCtx, &j.request
	if w.cancelsAtDeadline && !j.request.deadline.IsZero() {
		j.request.Context, j.cancel = context.WithDeadline(w.requestCtx, j.request.deadline)
	}
}

// skip ends a request that has not begun in time.
func (w *worker) skip(j *job) {
	j.source.open--
	w.report(j.source, outcome{command: expiredOutcome.command, id: j.id})
	j.conn.flush()
}

// isGivenUp reports whether the library has cancelled the handler of a request.
func (w *worker) isGivenUp(j *job) bool {
	return w.isService && j.isOverdue() && (w.cancelsAtDeadline || j.ctx.Err() != nil)
}

func (w *worker) checkDeadlines() {
	w.waiting.retain(func(j *job) bool {
		if !j.isOverdue() || j.conn.isFull() {
			return true
		}
		w.waitingBytes -= j.memory()
		w.skip(j)
		return false
	})
	if w.overruns.pause > 0 {
		w.overruns.pause--
	}
	for _, j := range w.running {
		w.countOverrun(j)
	}
	w.warnOfOverruns()
	if !w.cancelsAtDeadline {
		w.cancelIfHung()
	}
}

func (w *worker) countOverrun(j *job) {
	if !j.hasOverrun && j.isOverdue() {
		j.hasOverrun = true
		w.overruns.count++
	}
}

func (w *worker) warnOfOverruns() {
	if w.overruns.count == 0 || w.overruns.pause > 0 {
		return
	}
	const text = "the handler of %s has run past the deadline of %s"
	w.client.warn(newError(ErrTimeout, text, w.name(), counted(w.overruns.count, "request")))
	w.overruns = overruns{pause: overrunTicks}
}

// cancelIfHung frees a service that would never answer again. Its handlers share a context, so that
// a request needs none of its own.
func (w *worker) cancelIfHung() {
	if len(w.running) < w.credit {
		return
	}
	isCancelled := true
	for _, j := range w.running {
		if j.hungAt.IsZero() || time.Until(j.hungAt) > 0 {
			return
		}
		isCancelled = isCancelled && j.ctx.Err() != nil
	}
	if isCancelled {
		return
	}
	w.cancelRequests()
	w.requestCtx, w.cancelRequests = context.WithCancel(w.jobCtx)
	const text = "all handlers of %s are %v past the deadline of the service, so their contexts " +
		"are cancelled. ServeOptions.CancelAtDeadline does this in time"
	w.client.warn(newError(ErrTimeout, text, w.name(), hungTime))
}
