// The end of a client.

package zmesh

import (
	"context"
	"fmt"
	"time"
)

const (
	// How long the last messages of a client or a worker may take to reach a node.
	lingerTime = 10 * time.Second
	// How long Shutdown waits for the handlers that it has cancelled.
	cleanupTime = time.Second
)

// Close ends all operations and subscriptions, and returns when the client has no goroutine left.
// It waits up to 10 s for the tasks and messages that were sent before it, with or without an ack.
// It fails if some may be lost.
//
// Close cancels the contexts of running handlers and waits for them, so a handler must not call it.
// If a handler then fails, the mesh counts its job as that of a lost worker. [Client.Shutdown] lets
// the handlers finish first.
func (c *Client) Close() error {
	c.closing.Do(func() {
		c.health.close()
		c.mu.Lock()
		c.cancel()
		c.mu.Unlock()

		linger, cancel := context.WithTimeout(context.Background(), lingerTime)
		defer cancel()
		var unackedErr error
		c.spawn(func() { unackedErr = c.publisher.close(linger) })
		ackedErr := c.acks.close(linger)
		c.goroutines.Wait()
		c.closeErr = both(ackedErr, unackedErr)

		c.runners.waitForNone(c.patience)
		c.events <- nil
		<-c.eventsDone
	})
	return c.closeErr
}

// Shutdown stops all workers, lets them finish their jobs until the context ends, and then closes
// the client. Other operations go on until then. A handler must not call it.
//
// It fails if it has to abort jobs, or if [Client.Close] would fail. It waits only a second for the
// handlers that it cancels, so those that ignore their context can outlast it.
func (c *Client) Shutdown(ctx context.Context) error {
	c.stopWorkers()
	graceErr := c.workers.waitForNone(ctx)
	defer time.AfterFunc(cleanupTime, c.abandonHandlers).Stop()
	err := c.Close()
	// Another call may have aborted the jobs, with a shorter grace period.
	if count := c.abortedJobs.Load(); count > 0 {
		aborted := newError(ErrTimeout, "%s had not finished within the grace period",
			counted(int(count), "job"))
		aborted.cause = graceErr
		return both(err, aborted)
	}
	return err
}

// close waits for the acked sends that have begun, and ends the lane.
func (l *lane) close(ctx context.Context) error {
	l.Lock()
	defer l.Unlock()
	l.isClosing = true
	l.until(ctx, func() bool { return len(l.open)+l.entering == 0 })

	left, reason := l.entering+l.unread.atClose, l.unread.lastAtClose
	l.each(func(op *operation) {
		left, reason = left+1, op.explain(context.DeadlineExceeded)
	})
	l.end()
	l.unread.warnOfAll(l.client)
	if left == 0 {
		return nil
	}
	if reason == nil {
		reason = ErrClosed
	}
	return newError(ErrTimeout, "the client has closed with %s left, which may be lost (%s)",
		counted(left, "acked send"), textOf(reason))
}

// both returns an error with the kind of the first that is not nil, and the texts of both.
func both(first, second error) error {
	if first == nil {
		return second
	} else if second == nil {
		return first
	}
	return fmt.Errorf("%w; %v", first, second)
}
