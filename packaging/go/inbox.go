// The unread messages of a subscription, and the system topics that it handles itself.

package zmesh

import "context"

// An inbox shares its lock with the links of its feeds.
type inbox struct {
	guard
	client *Client
	// The prefixes that the program has given, and those that the nodes get.
	prefixes []string
	claims   claims
	group    string
	// The topic that names the subscriber at several nodes, or "".
	name       string
	isConsumer bool
	// It is set for a watcher, and gets all messages.
	reconciler *reconciler
	// The first messages of a connection, and those that end its deliveries.
	greeting, farewell [][]string
	feeds              []*feed

	unread fifo[unreadChange]
	// The feed and the topic of the last message.
	source    *feed
	lastTopic string
	slab      slab
	dropped   uint64
	gaps      gaps

	isReady, isNameDenied, isDraining bool
	// A prefix that the client may subscribe to.
	permitted string
	// In a drain: a prefix of no topic, whose $zmesh.ready follows all earlier messages.
	lastPrefix string
	// The error that follows the unread messages.
	err error
}

type unreadChange struct {
	Change
	feed  *feed
	bytes int
}

func (in *inbox) next(ctx context.Context) (Change, error) {
	if err := ctx.Err(); err != nil {
		return Change{}, err
	}
	in.Lock()
	defer in.Unlock()
	for in.unread.len() == 0 {
		if err := in.failure(); err != nil {
			return Change{}, err
		} else if err := in.wait(ctx); err != nil {
			return Change{}, err
		}
	}
	it := in.unread.pop()
	it.feed.release(it.bytes)
	return it.Change, nil
}

// failure returns an error if no more messages will come. Before the subscription is ready, one
// refusal is enough, unless another node may answer.
func (in *inbox) failure() (err error) {
	if in.err != nil {
		return in.err
	}
	for _, f := range in.feeds {
		if refusal := f.refusal(); refusal != nil {
			err = refusal
		} else if in.isReady || f.failure == nil {
			return nil
		}
	}
	return err
}

func (in *inbox) end(err error) {
	if in.err == nil {
		in.err = err
		for _, f := range in.feeds {
			f.end()
		}
	}
}

func (in *inbox) close() error {
	in.Lock()
	defer in.Unlock()
	in.end(ErrClosed)
	in.unread = fifo[unreadChange]{}
	return nil
}

func (in *inbox) drain() {
	in.Lock()
	defer in.Unlock()
	if in.isDraining {
		return
	}
	if !in.isConsumer {
		unique := "\x00" + in.client.newID()
		last := in.permitted[:clamp(len(in.permitted), 0, maxPrefixBytes-len(unique))] + unique
		for _, it := range in.claims {
			in.farewell = append(in.farewell, unsubscribeFrom(it.prefix))
		}
		in.farewell = append(in.farewell, unsubscribeFrom(last), subscribeTo(last))
		in.lastPrefix = last
	}
	in.isDraining, in.greeting = true, nil
	for _, f := range in.feeds {
		for _, c := range f.conns {
			f.part(c)
		}
		f.quietTicks = 0
	}
	for _, f := range in.feeds {
		f.step()
	}
}

func (in *inbox) add(change Change) {
	bytes := len(change.Topic) + change.Value.memory()
	in.unread.push(unreadChange{change, in.source, bytes})
	in.source.unreadBytes += bytes
	in.isReady = in.isReady || change.Kind == CaughtUp
}

// handle gets the messages of all feeds, in the order of their terms.
func (in *inbox) handle(f *feed, c *conn, message Body) {
	if in.source = f; in.reconciler != nil {
		in.reconciler.handleSource(source{c, f.term})
	}
	topic := message[0]
	switch {
	case len(topic) > 0 && topic[0] == '$' && in.handleSystemTopic(c, message):
	case in.reconciler != nil:
		in.askForSnapshot(c, in.reconciler.handleValue(parseValue(message)))
		if len(in.reconciler.topics) > maxTopics {
			const text = "%s has over %d topics: watch a longer prefix"
			in.end(newError(ErrBadRequest, text, in.title(), maxTopics))
		}
	default:
		if in.lastTopic != string(topic) {
			in.lastTopic = string(topic)
		}
		in.add(Change{Topic: in.lastTopic, Value: in.slab.clone(message[1:])})
	}
}

// handleSystemTopic returns false for a message that the program gets.
func (in *inbox) handleSystemTopic(c *conn, message Body) bool {
	switch subject := string(message.Frame(1)); string(message[0]) {
	case "$zmesh.ready":
		in.handleReady(c, subject)
	case "$zmesh.denied":
		in.handleDenied(subject, message.from(2))
	case "$zmesh.current":
		in.handleMark(c, subject)
	case "$zmesh.dropped":
		in.dropped += message.number(1)
		const text = "%d messages for the subscriber of %s were dropped (%s)"
		in.client.warn(newError(ErrBusy, text, message.number(1), in.title(), message.Frame(2)))
	case "$zmesh.subscribed":
		in.client.tellGroup(message)
		if !c.hasEnded && in.trusts(c) {
			in.noteReady()
		}
		in.source.noteJoined(c)
	case "$zmesh.synced":
		in.source.noteParted(c)
	case "$zmesh.error":
		// The greeting is repeated after `busy`, and the errors of a former node no longer matter.
		if !message.has(1, "busy") && !in.isDraining && c == in.source.current {
			in.end(parseError(message))
		}
	default:
		return false
	}
	return true
}

func (in *inbox) handleReady(c *conn, prefix string) {
	if in.isDraining && prefix == in.lastPrefix {
		in.end(ErrClosed)
		return
	}
	if it := in.claims.find(prefix); it != nil && in.trusts(c) {
		delete(it.awaited, prefix)
		it.isReady, in.permitted = len(it.awaited) == 0, prefix
		if in.claims.areReady() {
			in.noteReady()
		}
	}
	if in.reconciler != nil {
		in.reconciler.handleReady(in.isReady && len(in.claims[0].awaited) == 0)
	}
}

// handleDenied gets the narrower prefixes that the client receives instead.
func (in *inbox) handleDenied(prefix string, parts Body) {
	isName := in.name != "" && prefix == in.name
	denied := in.claims.find(prefix)
	isClaim := denied != nil && denied.prefix == prefix
	if in.isDraining || !isName && !isClaim && prefix != "$zmesh.ready" {
		return
	}
	if len(parts) == 0 {
		in.isNameDenied = isName
		in.end(newError(ErrDenied,
			"this client may not subscribe to %q: add it to its rule", prefix))
		return
	}
	if !isClaim {
		return
	}
	denied.awaited = map[string]bool{}
	for _, part := range parts {
		if !isSystem(string(part)) {
			denied.awaited[string(part)] = true
		}
	}
}

func (in *inbox) handleMark(c *conn, word string) {
	if in.reconciler == nil {
		return
	}
	if word == "no-rule" {
		in.client.warn(newError(ErrBadRequest,
			"no topic with the prefix %s has `keep`, so its watcher "+
				"gets no last values: correct the prefix, or add a [[topic]] rule without `feed`",
			in.title()))
	}
	in.askForSnapshot(c, in.reconciler.handleMark(word))
}

func (in *inbox) askForSnapshot(c *conn, isNeeded bool) {
	if isNeeded && !c.isFull() {
		c.command(unsubscribeFrom("$zmesh.current")...)
		c.command(subscribeTo("$zmesh.current")...)
	}
}
