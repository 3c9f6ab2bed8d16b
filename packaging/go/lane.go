// A lane is the link for one kind of operation. It matches the answers, and resends the messages
// that a node has not executed.

package zmesh

import (
	"container/heap"
	"context"
	"strings"
	"time"
)

type laneKind int

const (
	// Requests are executed at most once.
	callLane laneKind = iota
	// Nodes deduplicate acked messages, whose order must hold across a move.
	ackLane
	// Gets and the reads of followers change nothing.
	getLane
	readLane
)

// A node accepts 100 gets and 1000 reads of a client, but only 1000 gets of all clients.
var maxInFlight = [...]int{
	callLane: maxOpenOperations, ackLane: maxOpenOperations, getLane: 32, readLane: 900,
}

// How long acked messages wait behind those at a leaving node. Then these are resent before them.
const handoverTicks = 3

type lane struct {
	*link
	kind laneKind
	// The operations that are not done, by id.
	open  map[string]*operation
	count uint64
	// The windows by queue, and those of them with unsent operations.
	windows map[string]*window
	backlog map[*window]bool
	// The number of operations in flight on each retired connection that has some.
	leftBehind map[*conn]int
	slab       slab

	// The operations that wait for room in their window.
	entering  int
	isClosing bool
	unread    unreadFailures
}

func newLane(client *Client, kind laneKind) *lane {
	l := &lane{kind: kind, open: map[string]*operation{}, windows: map[string]*window{}}
	l.backlog, l.leftBehind = map[*window]bool{}, map[*conn]int{}
	ctx := client.ctx
	if kind == ackLane {
		// The link outlasts the client's context, for its last acks.
		ctx = context.Background()
	}
	l.link = newLink(ctx, client, "DEALER", l)
	l.dialer.properties["Identity"] = client.name
	return l
}

// begin gives the operation its place in the order of its window.
func (op *operation) begin() *operation {
	l := op.lane
	l.Lock()
	defer l.Unlock()
	l.start()
	err, w := l.refusal(), l.window(op.queue)
	if l.isClosing {
		err = ErrClosed
	} else if ended := op.ctx.Err(); err == nil && ended != nil {
		err = l.explain(ended)
	}
	if err == nil && !w.hasRoom() {
		l.entering++
		err = l.await(op.ctx, func() bool {
			w = l.window(op.queue)
			return w.hasRoom() && !l.hasEnded
		})
		l.entering--
	}
	if err != nil {
		op.complete(err)
		return op
	}
	l.count++
	op.number, op.window, op.twin = l.count, w, l.open[op.id]
	l.open[op.id] = op
	w.open++
	w.openBytes += len(op.encoded)
	heap.Push(&w.unsent, op)
	if l.fill(w); len(w.unsent) > 0 {
		l.backlog[w] = true
	}
	if l.current != nil && len(l.open) == 1 {
		l.current.flushNow()
	} else if l.current != nil {
		l.current.flush()
	}
	return op
}

func (l *lane) window(queue string) *window {
	w := l.windows[queue]
	if w == nil {
		if w = (&window{queue: queue, limit: maxInFlight[l.kind]}); queue != "" {
			w.limit = maxPushesInFlight
		}
		l.windows[queue] = w
	}
	return w
}

// isFullAtNode reports whether the node has refused a push to this queue since its last ack.
func (l *lane) isFullAtNode(queue string) bool {
	w := l.windows[queue]
	return w != nil && w.pause.length > 0
}

// isHandingOver reports whether a new message could overtake a message at a leaving node.
func (l *lane) isHandingOver() bool { return l.kind == ackLane && len(l.leftBehind) > 0 }

func (l *lane) fill(w *window) {
	c := l.current
	for op := w.next(); op != nil && c.hasRoom() && !l.isHandingOver(); op = w.next() {
		if err := op.ctx.Err(); err != nil {
			l.finish(op, op.explain(err))
		} else if err := c.check(len(op.encoded), op.frames); err != nil {
			l.finish(op, err)
		} else if l.kind == callLane && !op.introduce(c) {
			l.finish(op, op.explain(context.DeadlineExceeded))
		} else {
			w.resume(c)
			c.queued = append(c.queued, op.encoded...)
			w.noteSent(op, c)
		}
	}
}

// withdraw leaves an operation neither unsent nor in flight.
func (l *lane) withdraw(op *operation) {
	if count := l.leftBehind[op.conn]; count > 1 {
		l.leftBehind[op.conn]--
	} else if count == 1 {
		delete(l.leftBehind, op.conn)
	}
	op.window.remove(op)
}

func (l *lane) resend(op *operation) {
	if l.withdraw(op); op.parts != nil {
		*op.parts = parts{}
	}
	heap.Push(&op.window.unsent, op)
	l.backlog[op.window] = true
}

func (l *lane) finish(op *operation, err error) {
	op.noteEnd(err)
	l.withdraw(op)
	op.window.open--
	op.window.openBytes -= len(op.encoded)
	if first := l.open[op.id]; first != op {
		for first.twin != op {
			first = first.twin
		}
		first.twin = op.twin
	} else if op.twin != nil {
		l.open[op.id] = op.twin
	} else {
		delete(l.open, op.id)
	}
	op.complete(err)
}

// failAttempt ends the operation, unless the error may pass and a retry is safe.
func (l *lane) failAttempt(op *operation, err *Error) {
	mayPass := err.Is(ErrBusy) || err.Is(ErrTimeout) || err.Is(ErrNodeLost) ||
		err.Is(ErrNoWorker) || err.Is(ErrWorkerLost)
	if !op.retries || !mayPass {
		l.finish(op, err)
		return
	}
	l.withdraw(op)
	op.err = err
	op.pause.begin()
}

func (l *lane) each(visit func(*operation)) {
	for _, op := range l.open {
		for ; op != nil; op = op.twin {
			visit(op)
		}
	}
}

// isEnvelope recognizes the address of a proxy, which a node repeats in its answers.
func isEnvelope(frame []byte) bool { return len(frame) == 5 && frame[0] == 0 }

func (l *lane) handleMessage(c *conn, message Body) {
	if l.kind == callLane && isEnvelope(message[0]) && len(message) > 1 {
		// The answer to a request has its id, too.
		message = message[1:]
	}
	id := message.Frame(1)
	if isEnvelope(message[0]) {
		id, message = message[0], message[1:]
	} else if message.has(0, "$zmesh.error") {
		if id = message.Frame(3); len(id) == 0 {
			l.handleUnknownCommand(c, parseError(message))
		}
	}
	for op := l.open[string(id)]; op != nil; op = op.twin {
		if op.conn == c {
			l.handleAnswer(op, message)
		}
	}
}

// handleUnknownCommand is for a node of an earlier release, which cannot know the id either.
func (l *lane) handleUnknownCommand(c *conn, err *Error) {
	l.each(func(op *operation) {
		if op.conn == c && strings.HasPrefix(err.Text, op.command+" is not a command") {
			kind := ErrBadRequest
			if l.kind == readLane {
				// A follower outlasts an upgrade, and tries the other nodes.
				kind, c.state = ErrBusy, stateUnreachable
			}
			l.failAttempt(op, newError(kind, "%s lacks %s: upgrade the node", c.node, op.command))
		}
	})
}

func (l *lane) handleAnswer(op *operation, message Body) {
	isPart := message.has(0, "$zmesh.value") || message.has(0, "$zmesh.reply") ||
		message.has(0, "$zmesh.no-reply")
	switch {
	case op.isOwnTimeout(message):
	case message.has(0, lastAnswerTo(op.command)):
		op.answer = l.slab.clone(message.from(2))
		op.window.noteAck()
		l.finish(op, nil)
	case message.has(0, "$zmesh.error"):
		l.handleError(op, message)
	case !isPart || op.parts == nil:
		const text = "%s has answered %s with %.40q: check its version"
		l.finish(op, newError(ErrNodeLost, text, op.conn.node, op.command, message.Frame(0)))
	case message.memory() > maxPartsBytes-op.parts.bytes:
		l.finish(op, newError(ErrBadRequest, "the answer exceeds 1 GiB: ask for less"))
	default:
		op.parts.messages = append(op.parts.messages, message.clone())
		op.parts.bytes += message.memory()
	}
}

func lastAnswerTo(command string) string {
	switch command {
	case "$zmesh.request", "$zmesh.request-within":
		return "$zmesh.reply"
	case "$zmesh.request-all":
		return "$zmesh.replied"
	case "$zmesh.publish", "$zmesh.publish-keyed":
		return "$zmesh.published"
	case "$zmesh.cancel":
		return "$zmesh.cancellation"
	case "$zmesh.get", "$zmesh.get-topic":
		return "$zmesh.end"
	case "$zmesh.read":
		return "$zmesh.messages"
	}
	return "$zmesh.pushed"
}

func (l *lane) handleError(op *operation, message Body) {
	isUnexecuted := message.has(1, "busy") && !op.isPartlyAnswered()
	switch {
	case isUnexecuted && op.conn != l.current:
		l.resend(op)
	case isUnexecuted && op.queue != "" && message.has(4, "full"):
		l.resend(op)
		op.window.noteRefusal()
	default:
		l.failAttempt(op, parseError(message))
	}
}

func (l *lane) handleConnect(*conn) {
	for _, w := range l.windows {
		w.isRefused, w.pause = false, backoff{}
	}
}

func (l *lane) handleRetire(c *conn) {
	isFutile := l.kind == readLane || l.kind != callLane && c.state == stateUnreachable
	l.each(func(op *operation) {
		if op.conn == c && isFutile {
			l.resend(op)
		} else if op.conn == c {
			l.leftBehind[c]++
		}
	})
}

func (l *lane) handleLoss(c *conn, err *Error) {
	l.each(func(op *operation) {
		switch {
		case op.conn != c:
		case l.kind != callLane, err == nil && !op.isPartlyAnswered():
			l.resend(op)
		case err == nil:
			l.finish(op, newError(ErrNodeLost, "%s has stopped before the last reply", c.node))
		default:
			l.failAttempt(op, err)
		}
	})
}

// handleTick checks all deadlines, so that no operation needs a timer or a goroutine.
func (l *lane) handleTick() {
	now := time.Now()
	recalls := l.isHandingOver() && l.current != nil && l.ticks >= handoverTicks
	l.each(func(op *operation) {
		if op.onTick != nil {
			op.onTick()
		}
		if err := op.ctx.Err(); err != nil {
			l.finish(op, op.explain(err))
		} else if !op.deadline.IsZero() && now.After(op.deadline) {
			l.finish(op, op.explain(context.DeadlineExceeded))
		} else if op.pause.tick() || recalls && op.conn != nil && op.conn != l.current {
			l.resend(op)
		}
	})
	for queue, w := range l.windows {
		if w.pause.tick(); w.open == 0 {
			w.resume(l.current)
			delete(l.windows, queue)
		}
	}
	if l.isNewSecond() {
		l.unread.warnOfOlder(l.client)
	}
}

func (l *lane) advance() {
	if err := l.refusal(); err != nil {
		l.each(func(op *operation) { l.finish(op, err) })
	}
	for w := range l.backlog {
		if l.fill(w); len(w.unsent) == 0 {
			delete(l.backlog, w)
		}
	}
}

func (l *lane) needs(c *conn) bool { return l.leftBehind[c] > 0 }

func (l *lane) isFull() bool { return false }
