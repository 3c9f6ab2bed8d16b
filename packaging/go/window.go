// A window orders the operations of one queue, or all other operations of a lane.
//
// A node refuses a push to a full queue, and all later pushes until $zmesh.resume. They are held
// back here, and sent again in order.

package zmesh

import "container/heap"

const (
	// These are below the 20,000 tasks and 4 MiB at which a node refuses, so that a burst is sent
	// only once.
	maxPushesInFlight    = 4000
	maxPushBytesInFlight = 3 << 20
	// Callers wait while a window has so many operations or bytes.
	maxOpenOperations = 20_000
	maxOpenBytes      = 64 << 20
)

// Invariant: a push is sent only if no earlier push is unsent, and no later push is in flight.
type window struct {
	queue           string
	open, openBytes int
	unsent          byNumber
	// The end of the list of operations in flight.
	newest                  *operation
	inFlight, bytesInFlight int
	// How many may be in flight. After a refusal: those that the node took, and one for each ack.
	limit     int
	isRefused bool
	pause     backoff
}

func (w *window) hasRoom() bool { return w.open < maxOpenOperations && w.openBytes < maxOpenBytes }

// next returns the first unsent operation, if it may be sent.
func (w *window) next() *operation {
	if len(w.unsent) == 0 || w.inFlight >= w.limit || w.pause.isPausing() {
		return nil
	}
	op := w.unsent[0]
	if w.queue == "" || w.newest == nil {
		return op
	}
	// After a refusal, one push at a time finds out whether the queue has room.
	isProbing := w.pause.length > 0 && !w.isRefused
	if isProbing || w.newest.number > op.number || w.bytesInFlight >= maxPushBytesInFlight {
		return nil
	}
	return op
}

func (w *window) noteSent(op *operation, c *conn) {
	w.remove(op)
	if op.conn, op.earlier = c, w.newest; w.newest != nil {
		w.newest.later = op
	}
	w.newest = op
	w.inFlight++
	w.bytesInFlight += len(op.encoded)
}

// remove takes an operation out of the heap or the list.
func (w *window) remove(op *operation) {
	if op.position >= 0 {
		heap.Remove(&w.unsent, op.position)
	}
	if op.conn == nil {
		return
	}
	if op.earlier != nil {
		op.earlier.later = op.later
	}
	if op.later != nil {
		op.later.earlier = op.earlier
	} else {
		w.newest = op.earlier
	}
	op.conn, op.earlier, op.later = nil, nil, nil
	w.inFlight--
	w.bytesInFlight -= len(op.encoded)
}

func (w *window) noteAck() {
	if w.queue != "" {
		w.pause, w.limit = backoff{}, clamp(w.limit+1, 1, maxPushesInFlight)
	}
}

func (w *window) noteRefusal() {
	// The refusals of all later pushes follow, and the last leaves only those that the node took.
	w.limit = clamp(w.inFlight, 1, maxPushesInFlight)
	if !w.isRefused {
		w.isRefused = true
		w.pause.begin()
	}
}

// resume lets the node accept pushes again.
func (w *window) resume(c *conn) {
	if w.isRefused && c != nil {
		w.isRefused = false
		c.command("$zmesh.resume", w.queue)
	}
}

// byNumber is a heap, so that a resent operation regains its place.
type byNumber []*operation

func (h byNumber) Len() int           { return len(h) }
func (h byNumber) Less(i, j int) bool { return h[i].number < h[j].number }

func (h byNumber) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].position, h[j].position = i, j
}

func (h *byNumber) Push(item any) {
	op := item.(*operation)
	op.position, *h = len(*h), append(*h, op)
}

func (h *byNumber) Pop() any {
	last := len(*h) - 1
	op := (*h)[last]
	op.position, (*h)[last], *h = -1, nil, (*h)[:last]
	return op
}
