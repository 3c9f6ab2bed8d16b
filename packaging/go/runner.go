// The goroutines that run a worker's handlers, and the worker's stop.

package zmesh

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
)

// runners start when they are needed, and stay until the worker ends. Only one is woken at a time,
// and it wakes the next when it takes a job. So a burst of short jobs needs few of them.
type runners struct {
	count, idle int
	isWaking    bool
	wakeup      sync.Cond
}

func (c *Client) runWorker(ctx context.Context, role role, handler func(*job) (Body, error)) error {
	if role.credit < 1 || role.credit > maxConcurrency {
		const text = "a worker runs 1 to %d jobs at a time, not %d"
		return newError(ErrBadRequest, text, maxConcurrency, role.credit)
	} else if ctx.Err() != nil {
		return nil
	}
	c.workers.add(1)
	defer c.workers.add(-1)
	if c.working.Err() != nil && c.ctx.Err() == nil {
		return nil
	}
	c.prepareForJobs()
	jobs, cancelJobs := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelJobs()
	running, stop := context.WithCancel(ctx)
	defer stop()
	w := newWorker(jobs, c, role, handler, stop)
	w.connect()
	select {
	case <-running.Done():
	case <-c.working.Done():
		stop()
	case <-c.ctx.Done():
	}

	w.Lock()
	defer w.Unlock()
	w.isStopping = true
	w.step()
	if w.until(c.ctx, w.hasFinished) != nil || running.Err() == nil || w.isAborted {
		w.err, w.isAborted = ErrClosed, true
		cancelJobs()
		// A job that still succeeds needs the connection for its ack.
		w.until(c.patience, w.areHandlersDone)
	}
	return w.leave()
}

// leave closes the connections when the nodes have the outcomes so far. The nodes then count all
// other jobs as those of a lost worker.
func (w *worker) leave() error {
	w.isAborted = true
	linger, cancel := context.WithTimeout(context.Background(), lingerTime)
	defer cancel()
	if w.until(linger, w.isConfirmed) != nil && w.err == nil {
		w.err = newError(ErrTimeout,
			"no node has confirmed the end of the last jobs: check the nodes")
	}
	w.client.abortedJobs.Add(int64(len(w.running) - w.expired))
	w.end()
	return w.err
}

// prepareForJobs opens the connections that a job may need, unless there is another node for them.
// A leaving node of 0.2.1 accepts no new connections, and would wait for a job that waits for it.
func (c *Client) prepareForJobs() {
	if len(c.addresses) == 1 {
		for _, lane := range []*lane{c.calls, c.acks, c.gets} {
			lane.connect()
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
	return w.areHandlersDone() && (w.jobs() == w.expired || w.expired == w.credit)
}

func (w *worker) areHandlersDone() bool { return len(w.running) == w.expired }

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
		w.client.runners.add(1)
		go w.runJobs()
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
		w.client.runners.add(-1)
	}()
	for w.runners.isWaking = false; !w.hasEnded; {
		if w.canBegin() {
			if j := w.beginJob(); j != nil {
				w.runJob(j)
			}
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
	hasReturned, isCutShort := false, false
	defer func() {
		if cause := recover(); !hasReturned {
			err := fmt.Errorf("the handler has panicked: %v", cause)
			w.client.warn(newError(ErrFailed, "%s: %v\n%s", w.title(j), err, debug.Stack()))
			if result = w.outcome(nil, err); w.isGivenUp(j) {
				result = expiredOutcome
			}
		}
		w.Lock()
		if isCutShort {
			w.abortJob(j)
		} else {
			w.finishJob(j, result)
		}
	}()
	reply, err := w.handler(j)
	switch {
	case err == nil:
		result = w.outcome(reply, nil)
	case w.client.ctx.Err() != nil:
		// The handler's own context would not tell, because Close ends its operations earlier.
		isCutShort = true
	case w.isGivenUp(j):
		result = expiredOutcome
	default:
		if result = w.outcome(nil, err); !errors.As(err, new(*TaskError)) {
			w.client.warn(fmt.Errorf("zmesh: the handler of %s has failed: %w", w.title(j), err))
		}
	}
	hasReturned = true
}

// title names a job in a warning.
func (w *worker) title(j *job) string {
	if w.isService {
		return w.name()
	}
	return fmt.Sprintf("%s (task %s)", w.name(), unmarked(j.firstID))
}
