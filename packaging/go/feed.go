// A feed is one link of a subscription.
//
// A node marks where it begins and ends to deliver. The messages of a later term are held until the
// earlier term has ended, by its mark or with its connection. Otherwise an older value could be
// read last.

package zmesh

const (
	// The memory of unread messages at which a feed pauses, until half of them are read.
	maxUnreadBytes = 512 << 10
	// The same for the last values that precede the confirmation of a subscription.
	maxEarlyBytes = 16 << 20
	// How long later terms wait for a silent node that has not ended its own term.
	termTicks = 3
	// A drain ends after this silence, if no node confirms its end.
	drainTicks = 5 * ticksPerSecond
)

type feed struct {
	*link
	inbox *inbox
	// The term of the next message, or 0 if the node does not deliver.
	term uint64
	// For how many silent ticks later terms have waited for this term.
	awaitedTicks int
	// The ticks without a message, not counting those of a pause.
	quietTicks int
	held       fifo[heldMessage]
	// The memory of this feed's messages, here and in the inbox.
	unreadBytes int
	isPaused    bool
	// The connections that have got the farewell, and whether each has yet to confirm it.
	parting map[*conn]bool
	// The last current connection whose node has confirmed the consumer.
	joined *conn
}

type heldMessage struct {
	conn   *conn
	frames Body
}

func (f *feed) handleConnect(c *conn) {
	for _, message := range f.inbox.greeting {
		if err := c.send(message, nil); err != nil {
			f.inbox.end(err)
		}
	}
	f.inbox.checkForGap()
	f.inbox.gaps.noteAsked(c)
}

// isKnown reports whether the node has read the subscription.
func (f *feed) isKnown() bool { return f.current != nil && f.current.confirm(f.current.sent) }

// expectsNoConfirmation is true if it must suffice that the node has read the subscription. A node
// confirms no system topic, and a consumer only once for each connection.
func (f *feed) expectsNoConfirmation() bool {
	if f.inbox.isConsumer {
		return f.joined == f.current
	}
	return f.inbox.claims.areAllSystem()
}

func (f *feed) handleMessage(c *conn, message Body) {
	if f.quietTicks = 0; f.held.len() == 0 && f.hasTurn() {
		f.pass(c, message)
		return
	}
	f.held.push(heldMessage{c, message.clone()})
	f.unreadBytes += message.memory()
}

func (f *feed) hasTurn() bool {
	for _, other := range f.inbox.feeds {
		if other.precedes(f) && (other.awaitedTicks < termTicks || other.held.len() > 0) {
			return false
		}
	}
	return true
}

func (f *feed) precedes(other *feed) bool { return f.term != 0 && f.term < other.term }

func (f *feed) pass(c *conn, message Body) {
	if message.has(0, "$zmesh.term") {
		f.term, f.awaitedTicks = message.number(1), 0
	} else {
		f.inbox.handle(f, c, message)
	}
}

func (f *feed) release(bytes int) {
	if f.unreadBytes -= bytes; f.isPaused && f.unreadBytes < maxUnreadBytes/2 {
		f.isPaused = false
		f.broadcast()
	}
}

func (f *feed) advance() {
	in := f.inbox
	for hasPassed := true; hasPassed; {
		hasPassed = false
		for _, it := range in.feeds {
			for in.err == nil && it.held.len() > 0 && it.hasTurn() {
				message := it.held.pop()
				it.pass(message.conn, message.frames)
				it.release(message.frames.memory())
				hasPassed = true
			}
		}
	}
	isAwaited := !in.isReady || in.gaps.isOpen()
	if isAwaited && f.expectsNoConfirmation() && f.isKnown() && in.trusts(f.current) {
		in.noteReady()
	}
	in.isReady = in.isReady || f.unreadBytes >= maxEarlyBytes
	f.isPaused = f.isPaused || in.isReady && f.unreadBytes >= maxUnreadBytes
	if in.isDraining && in.isDrained() {
		in.end(ErrClosed)
	}
}

// isDrained reports whether no node has more to send, or all that may have more are silent.
func (in *inbox) isDrained() bool {
	isAwaited, isQuiet := false, true
	for _, f := range in.feeds {
		if f.held.len() > 0 {
			return false
		}
		for _, isUnconfirmed := range f.parting {
			isAwaited = isAwaited || isUnconfirmed
		}
		isQuiet = isQuiet && f.quietTicks >= drainTicks
	}
	return !isAwaited || isQuiet
}

func (f *feed) handleTick() {
	if f.inbox.checkForGap(); f.isPaused {
		return
	}
	for _, other := range f.inbox.feeds {
		if f.precedes(other) && f.quietTicks > 0 {
			f.awaitedTicks++
			break
		}
	}
	f.quietTicks++
	switch c := f.current; {
	case !f.isNewSecond() || !c.hasRoom():
	case f.inbox.isConsumer:
		// A node can be too busy for a consumer.
		f.handleConnect(c)
	case f.parting[c] && f.quietTicks >= ticksPerSecond:
		// A full buffer at the node can drop the confirmation.
		delete(f.parting, c)
		f.part(c)
	case f.inbox.gaps.awaitsConfirmation() && !f.inbox.isDraining:
		// It can also drop $zmesh.ready, and a node that was only silent sends none by itself.
		c.command(unsubscribeFrom("$zmesh.ready")...)
		c.command(subscribeTo("$zmesh.ready")...)
		f.inbox.gaps.noteAsked(c)
	}
}

// part ends the deliveries of a connection, and asks for a confirmation behind the last message.
func (f *feed) part(c *conn) {
	if _, isTold := f.parting[c]; !isTold {
		f.parting[c] = true
		for _, message := range f.inbox.farewell {
			c.command(message...)
		}
	}
}

func (f *feed) noteParted(c *conn) {
	if f.parting[c] {
		f.parting[c] = false
	}
}

// noteJoined lets a consumer leave its former nodes. Before that, its group could have ended.
func (f *feed) noteJoined(c *conn) {
	if c != f.current {
		return
	}
	f.joined = c
	for _, former := range f.conns {
		if former != c {
			f.part(former)
		}
	}
}

func (f *feed) handleRetire(*conn) {}

func (f *feed) handleLoss(c *conn, _ *Error) {
	delete(f.parting, c)
	f.inbox.noteLoss(c)
	f.handleMessage(c, Text("$zmesh.term", ""))
}

func (f *feed) needs(c *conn) bool {
	isUnconfirmed, isTold := f.parting[c]
	return f.inbox.isConsumer && (isUnconfirmed || !isTold)
}

func (f *feed) isFull() bool { return f.isPaused }
