// A lock with waits that a context can end, a counter with such waits, and a queue.

package zmesh

import (
	"context"
	"sync"
)

// A guard is a mutex and a condition variable. Its methods need the lock.
type guard struct {
	sync.Mutex
	changed chan struct{}
}

// wait releases the lock until the next broadcast, or until the context ends.
func (g *guard) wait(ctx context.Context) error {
	if g.changed == nil {
		g.changed = make(chan struct{})
	}
	changed := g.changed
	g.Unlock()
	defer g.Lock()
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (g *guard) until(ctx context.Context, condition func() bool) error {
	for !condition() {
		if err := g.wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (g *guard) broadcast() {
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}

// A tally is a wait group whose wait a context can end.
type tally struct {
	guard
	count int
}

func (t *tally) add(count int) {
	t.Lock()
	defer t.Unlock()
	t.count += count
	t.broadcast()
}

func (t *tally) waitForNone(ctx context.Context) error {
	t.Lock()
	defer t.Unlock()
	return t.until(ctx, func() bool { return t.count == 0 })
}

// A fifo is a queue that reuses its memory.
type fifo[T any] struct {
	items []T
	head  int
}

func (f *fifo[T]) len() int { return len(f.items) - f.head }

func (f *fifo[T]) all() []T { return f.items[f.head:] }

func (f *fifo[T]) push(item T) {
	if len(f.items) == cap(f.items) && f.head > f.len() {
		count := f.len()
		for i := range count {
			f.items[i], f.items[f.head+i] = f.items[f.head+i], f.items[i]
		}
		f.items, f.head = f.items[:count], 0
	}
	f.items = append(f.items, item)
}

func (f *fifo[T]) pop() (item T) {
	item, f.items[f.head] = f.items[f.head], item
	if f.head++; f.head == len(f.items) {
		f.items, f.head = f.items[:0], 0
	}
	return item
}

func (f *fifo[T]) retain(keeps func(T) bool) {
	for count := f.len(); count > 0; count-- {
		if item := f.pop(); keeps(item) {
			f.push(item)
		}
	}
}

func clamp[T ~int | ~int64 | ~uint64](value, least, most T) T {
	return max(least, min(value, most))
}
