// Followers, which read the history of a topic from a cursor.

package zmesh

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
)

// A follower warns if its read fails for so long.
const stalledTicks = 15 * ticksPerSecond

// A Cursor is a position in the history of one topic. A program can store it as text.
type Cursor string

const (
	// Oldest is the position before the oldest stored message.
	Oldest Cursor = ""
	// Now is the position after the newest message.
	Now Cursor = "now"
)

// An Entry is a message of a followed topic, or a gap. A deletion is a message with an empty frame.
type Entry struct {
	Message
	// Gap means that messages may be missing here. The entry has no message, and all stored
	// messages follow, so some can arrive twice.
	Gap bool
	// Cursor resumes after this entry.
	Cursor Cursor
}

// A Follower gets every message after its cursor, in order, or is told that there is a gap.
type Follower struct {
	client *Client
	topic  string
	ctx    context.Context
	cancel context.CancelFunc
	cursor atomic.Pointer[Cursor]

	// A lock for the fields below, whose wait a context can end.
	turn    chan struct{}
	entries fifo[Entry]
	// The position after the entries, and the read from there, which begins early.
	end  Cursor
	read *operation
	slab slab
}

// Follow reads a topic with `keep` after [Oldest], [Now], or the cursor of an earlier entry.
// For the first two, it returns when the position is fixed. The context limits only this wait.
func (c *Client) Follow(ctx context.Context, topic string, after Cursor) (*Follower, error) {
	if strings.HasSuffix(topic, ".") || strings.HasSuffix(topic, "*") {
		c.warn(newError(ErrBadRequest, "%q is followed as one topic, not as a prefix", topic))
	}
	f := &Follower{client: c, topic: topic, turn: make(chan struct{}, 1), end: after}
	f.cursor.Store(&after)
	if after == Oldest || after == Now {
		if err := f.addPage(f.prepare(ctx).begin().wait()); err != nil {
			return nil, err
		}
	}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.readAhead()
	return f, nil
}

// Next waits for the next entry, through any failure of nodes. If the context ends first, no entry
// is lost. An invalid cursor or a topic without `keep` causes [ErrBadRequest].
func (f *Follower) Next(ctx context.Context) (entry Entry, err error) {
	err = f.offer(ctx, func(next Entry) bool {
		entry = next
		return true
	})
	return entry, err
}

// Each calls the handler for one entry after another, like [Subscription.Each]. If the handler
// fails, the cursor stays before its entry, and the next call of Each or Next gets that entry
// again. The handler must not call Each or Next, because they wait for it.
func (f *Follower) Each(ctx context.Context, handler func(Entry) error) (failure error) {
	for failure == nil {
		err := f.offer(ctx, func(entry Entry) bool {
			failure = handler(entry)
			return failure == nil
		})
		if errors.Is(err, ErrClosed) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return failure
}

// offer waits for the next entry, and moves past it only if the function accepts it.
func (f *Follower) offer(ctx context.Context, accepts func(Entry) bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for f.ctx.Err() == nil {
		if f.entries.len() > 0 {
			if accepts(f.entries.all()[0]) {
				f.moveTo(f.entries.pop().Cursor)
			}
			return nil
		}
		f.readAhead()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-f.ctx.Done():
		case <-f.read.done:
			if err := f.addPage(f.read.answer, f.read.err); err != nil && f.ctx.Err() == nil {
				return err
			}
			// A program may take long to handle a gap. The messages after a page that is read
			// now could be gone by then, which would be the next gap.
			if f.entries.len() == 0 || !f.entries.all()[0].Gap {
				f.readAhead()
			}
		}
	}
	return ErrClosed
}

// Cursor returns the position after the last entry that Next has returned, or that a handler of
// Each has finished without an error.
func (f *Follower) Cursor() Cursor { return *f.cursor.Load() }

// Close ends the follower. It always returns nil.
func (f *Follower) Close() error {
	f.cancel()
	return nil
}

func (f *Follower) moveTo(cursor Cursor) { f.cursor.Store(&cursor) }

func (f *Follower) prepare(ctx context.Context) *operation {
	return f.client.reads.prepare(ctx, nil, "$zmesh.read", f.client.newID(), f.topic, string(f.end))
}

func (f *Follower) readAhead() {
	if f.read == nil {
		f.read = f.prepare(f.ctx)
		f.read.deadline = time.Time{}
		f.warnIfStalled(f.read)
		f.read.begin()
	}
}

func (f *Follower) warnIfStalled(read *operation) {
	ticks := 0
	read.onTick = func() {
		// A read that only waits for its turn is not stalled.
		if ticks++; ticks >= stalledTicks && (read.err != nil || !read.lane.isConnected()) {
			reason := read.explain(context.DeadlineExceeded)
			f.client.warn(fmt.Errorf("zmesh: the follower of %q is stalled: %w", f.topic, reason))
			read.onTick = nil
		}
	}
}

// addPage reads "ok" or "gap", the next cursor, and for each message its cursor, the number of its
// frames, and these frames.
func (f *Follower) addPage(page Body, err error) error {
	if f.read = nil; err != nil {
		return err
	} else if !isValidPage(page) {
		return newError(ErrNodeLost,
			"a node has sent an invalid page of %q: check its version", f.topic)
	}
	if f.end = Cursor(page[1]); page.has(0, "gap") {
		f.entries.push(Entry{Gap: true, Cursor: f.end})
	}
	for rest := page[2:]; len(rest) > 0; {
		end := 2 + rest.number(1)
		message := Message{f.topic, f.slab.clone(rest[3:end])}
		if len(message.Body) == 0 {
			message = parseValue(rest[2:end])
		}
		f.entries.push(Entry{Message: message, Cursor: Cursor(rest[0])})
		rest = rest[end:]
	}
	if f.entries.len() == 0 {
		f.moveTo(f.end)
	}
	return nil
}

func isValidPage(page Body) bool {
	for rest := page.from(2); len(rest) > 0; {
		count := rest.number(1)
		if count == 0 || count > uint64(len(rest)-2) {
			return false
		}
		rest = rest[2+count:]
	}
	return (page.has(0, "ok") || page.has(0, "gap")) && !page.has(1, "")
}
