// The goroutines that run a worker's handlers, and the worker's stop.

package zmesh

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"
)

// runners start when they are needed, and stay until the worker ends. Only one is woken at a time,
// and it wakes the next when it takes a job. So a burst of short jobs needs few of them.
type runners struct {
	count, idle int
	isWaking    bool
	wakeup      sync.Cond
}

// withoutCancel has only the values of its context. The standard library has it since Go 1.21.
type withoutCancel struct{ context.Context }

func (withoutCancel) Deadline() (time.Time, bool) { return time.Time{}, false }
func (withoutCancel) Done() <-chan struct{}       { return nil }
func (withoutCancel) Err() error                  { return nil }

func (c *Client) runWorker(ctx context.Context, role role, handler func(*job) (Body, error)) error {
	if role.credit < 1 || role.credit > maxConcurrency {
		const text = "a worker runs 1 to %d jobs at a time, not %d"
		return newError(ErrBadRequest, text, maxConcurrency, role.credit)
	} else if ctx.Err() != nil {
		return nil
	}
	c.prepareForJobs()
	jobs, cancelJobs := context.WithCancel(withoutCancel{ctx})
	defer cancelJobs()
	running, stop := context.WithCancel(ctx)
	defer stop()
	w := newWorker(jobs, c, role, handler, stop)
	w.Lock()
	w.start()
	w.Unlock()
	select {
	case <-running.Done():
	case <-c.ctx.Done():
	}

	w.Lock()
	defer w.Unlock()
	defer w.end()
	w.isStopping = true
	w.step()
	if w.until(c.ctx, w.hasFinished) != nil || running.Err() == nil {
		w.err, w.isAborted = ErrClosed, true
		cancelJobs()
		w.until(context.Background(), func() bool { return w.running == w.expired })
	}
	// Any job that still waits, or arrives late, goes to another worker.
	w.isAborted = true
	linger, cancel := context.WithTimeout(context.Background(), lingerTime)
	defer cancel()
	if w.until(linger, w.isConfirmed) != nil && w.err == nil {
		return newError(ErrTimeout,
			"no node has confirmed the end of the last jobs: check the nodes")
	}
	return w.err
}

// prepareForJobs opens the connections that a job may need, unless there is another node for them.
// A leaving node of 0.2.1 accepts no new connections, and would wait for a job that waits for it.
func (c *Client) prepareForJobs() {
	if len(c.addresses) == 1 {
		for _, lane := range []*lane{c.calls, c.acks, c.gets} {
			lane.Lock()
			lane.start()
			lane.Unlock()
		}
	}
}

// hasFinished reports whether a stopping worker has no job, and will get none. A job beyond its
// time limit may hang for ever, and so do the jobs that wait for its runner.
func (w *worker) hasFinished() bool {
	for _, r := range w.registrations {
		if !r.hasLeft() {
			return false
		}
	}
	return w.running == w.expired && (w.waiting.len() == 0 || w.expired == w.credit)
}

// isConfirmed reports whether the nodes have read all outcomes. Repeated acks do not wait for a
// node to return.
func (w *worker) isConfirmed() bool {
	isRead := true
	for c, r := range w.registrations {
		isRead = c.confirm(r.lastOutcome) && isRead
	}
	return isRead && len(w.unsent) == 0 && (len(w.repeats) == 0 || w.failure != nil)
}

// canBegin is false while the node reads no outcomes, because they would pile up.
func (w *worker) canBegin() bool {
	return w.waiting.len() > 0 && !w.isAborted && !w.hasEnded && !w.waiting.all()[0].conn.isFull()
}

func (w *worker) wakeRunner() {
	switch r := &w.runners; {
	case w.hasEnded:
		r.wakeup.Broadcast()
	case r.isWaking || !w.canBegin():
	case r.idle > 0:
		r.idle, r.isWaking = r.idle-1, true
		r.wakeup.Signal()
	case r.count < w.credit:
		r.count, r.isWaking = r.count+1, true
		w.client.spawn(w.runJobs)
	}
}

// runJobs is the goroutine of a runner.
func (w *worker) runJobs() {
	w.Lock()
	defer func() {
		// A handler can end its goroutine, as t.Fatal does.
		w.runners.count--
		w.wakeRunner()
		w.Unlock()
	}()
	for w.runners.isWaking = false; !w.hasEnded; {
		if w.canBegin() {
			w.runJob(w.beginJob())
			continue
		}
		w.runners.idle++
		w.runners.wakeup.Wait()
		w.runners.isWaking = false
	}
}

// runJob releases the lock while the handler runs.
func (w *worker) runJob(j *job) {
	w.wakeRunner()
	w.Unlock()
	var result outcome
	hasReturned := false
	defer func() {
		if cause := recover(); !hasReturned {
			err := fmt.Errorf("the handler has panicked: %v", cause)
			w.client.warn(newError(ErrFailed, "%s: %v\n%s", w.subjects[0][0], err, debug.Stack()))
			result = w.outcome(nil, err)
		}
		w.Lock()
		w.finishJob(j, result)
	}()
	reply, err := w.handler(j)
	if err != nil && !errors.As(err, new(*TaskError)) {
		w.client.warn(fmt.Errorf("zmesh: the handler of %s has failed: %w", w.subjects[0][0], err))
	}
	result, hasReturned = w.outcome(reply, err), true
}
