// Subscriptions and watchers, as programs see them.

package zmesh

import (
	"context"
	"errors"
)

// A Subscription receives published messages. If the program reads slowly, they wait at the node.
type Subscription struct{ inbox *inbox }

// Subscribe subscribes to all topics with a prefix. It returns when every node knows the
// subscription, or when 16 MiB of messages wait. The context limits only this wait.
//
// The subscription connects to all nodes of the client. One node delivers, and another takes over
// without loss, unless the program has read nothing for 30 s. After a crash, the messages of the
// last 0.1 s can arrive twice, plus up to 400 KiB of earlier messages.
func (c *Client) Subscribe(ctx context.Context, prefix string) (*Subscription, error) {
	return c.SubscribeMany(ctx, prefix)
}

// SubscribeMany is like [Client.Subscribe] for one or more prefixes. It keeps each publisher's
// order across them, and a message that matches several of them arrives once.
func (c *Client) SubscribeMany(ctx context.Context, prefixes ...string) (*Subscription, error) {
	in, err := c.subscribe(ctx, prefixes, false)
	if err != nil {
		return nil, err
	}
	return &Subscription{in}, nil
}

// SubscribeGroup shares the messages of one prefix with the other consumers of a group, without
// acks. Unread messages are lost at Close, or if the node dies. [Client.WorkGroup] loses none.
func (c *Client) SubscribeGroup(ctx context.Context, group Group) (*Subscription, error) {
	if len(group.Prefixes) != 1 || group.Sticky {
		return nil, newError(ErrBadRequest,
			"a consumer without acks has one prefix, and is not sticky: use WorkGroup")
	}
	prefix := group.Prefixes[0]
	in := &inbox{client: c, prefixes: []string{prefix}, group: group.Name, isConsumer: true}
	in.claims = claimsOf(in.prefixes)
	in.greeting = [][]string{{"$zmesh.subscribe", prefix, group.Name}}
	in.farewell = [][]string{{"$zmesh.unsubscribe", prefix, group.Name}, {"$zmesh.sync", "1"}}
	if err := in.open(ctx, "DEALER", 1); err != nil {
		return nil, err
	}
	return &Subscription{in}, nil
}

// Next waits for the next message. If the context ends first, no message is lost. Next returns
// [ErrClosed] after Close, and at the end of a drain. It returns [ErrWrongKey] while the nodes
// refuse the keys, unless the client has [WithWaitForKeys].
func (s *Subscription) Next(ctx context.Context) (Message, error) {
	change, err := s.inbox.next(ctx)
	return Message{change.Topic, change.Value}, err
}

// Each calls the handler for one message after another. It returns the first error of the handler
// or of Next, such as that of the context, but nil when the subscription is closed or drained.
func (s *Subscription) Each(ctx context.Context, handler func(Message) error) error {
	return each(ctx, s.Next, handler)
}

// Dropped returns how many messages the nodes have dropped, usually because the program was slow.
func (s *Subscription) Dropped() uint64 {
	s.inbox.Lock()
	defer s.inbox.Unlock()
	return s.inbox.dropped
}

// Gaps returns how often the subscription may have missed messages: none of its nodes answered, or
// the client was disconnected or unreachable. The count grows just before each [EventGap].
func (s *Subscription) Gaps() uint64 {
	s.inbox.Lock()
	defer s.inbox.Unlock()
	return s.inbox.gaps.count
}

// Drain unsubscribes, and returns at once. Next still returns the messages that were delivered or
// waited at the node. It waits at most 5 s for a silent node.
func (s *Subscription) Drain() { s.inbox.drain() }

// Close unsubscribes, and discards the unread messages. It always returns nil.
func (s *Subscription) Close() error { return s.inbox.close() }

// A ChangeKind says what a [Change] means.
type ChangeKind int

const (
	// Updated means that the topic has this value.
	Updated ChangeKind = iota
	// Deleted means that the topic has no value any more.
	Deleted
	// CaughtUp comes once, after all values that existed at the start. It has no topic, and waits
	// while values may be missing.
	CaughtUp
)

// A Change is an item of a [Watcher].
type Change struct {
	Kind  ChangeKind
	Topic string
	Value Body
}

// A Watcher receives the last values of a prefix, and then their changes.
type Watcher struct{ inbox *inbox }

// Watch is like [Client.Subscribe] for a program that keeps a copy of last values. After a
// reconnect, the watcher returns the changes that it has missed, also deletions.
func (c *Client) Watch(ctx context.Context, prefix string) (*Watcher, error) {
	in, err := c.subscribe(ctx, []string{prefix}, true)
	if err != nil {
		return nil, err
	}
	return &Watcher{in}, nil
}

// Next waits for the next change, like [Subscription.Next].
func (w *Watcher) Next(ctx context.Context) (Change, error) { return w.inbox.next(ctx) }

// Each calls the handler for one change after another, like [Subscription.Each].
func (w *Watcher) Each(ctx context.Context, handler func(Change) error) error {
	return each(ctx, w.Next, handler)
}

// Close ends the watcher. It always returns nil.
func (w *Watcher) Close() error { return w.inbox.close() }

func each[T any](
	ctx context.Context, next func(context.Context) (T, error), handler func(T) error,
) error {
	for {
		item, err := next(ctx)
		if err == nil {
			err = handler(item)
		} else if errors.Is(err, ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
