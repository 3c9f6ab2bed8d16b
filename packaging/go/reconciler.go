// Compares the snapshots of the nodes with the values that a watcher has passed on.
//
// The program's state is right if one node has sent everything since the beginning of a complete
// snapshot, and the topics that it has not named are deleted. Otherwise, the watcher asks again.

package zmesh

import "hash/maphash"

const (
	// After so many marks in a row, which come once a second, no other node delivers.
	marksAlone = 3
	// A watcher remembers so many topics beyond twice those of its last snapshot.
	spareTopics = 1_000_000
	// A watcher fails beyond so many topics, which take some GiB.
	maxTopics = 50_000_000
	// A watcher that has not caught up remembers so many sources.
	maxSources = 1000
)

type source struct {
	conn *conn
	term uint64
}

type snapshotPhase int

const (
	// The current source has begun no snapshot.
	phaseUnsure snapshotPhase = iota
	phaseAsked
	phaseBegun
	phaseReconciled
)

// A knownValue has the number of the last snapshot that has begun before it.
type knownValue struct{ hash, snapshot uint64 }

// Invariant: topics has the values that the program has after all emitted changes.
type reconciler struct {
	emit      func(Change)
	hasRivals bool
	seed      maphash.Seed

	topics           map[string]knownValue
	reconciledTopics int
	snapshot         uint64
	isRepeating      bool
	phase            snapshotPhase
	source           source
	marks            int
	isCaughtUp       bool
	// Until then: the sources that have announced a snapshot, and those that have begun one.
	pending, begun map[source]bool
}

func newReconciler(hasRivals bool, emit func(Change)) *reconciler {
	return &reconciler{
		emit: emit, hasRivals: hasRivals, seed: maphash.MakeSeed(),
		topics: map[string]knownValue{}, pending: map[source]bool{}, begun: map[source]bool{},
	}
}

// handleSource says where the next messages are from.
func (r *reconciler) handleSource(next source) {
	if r.source != next {
		r.source, r.phase, r.marks, r.isRepeating = next, phaseUnsure, 0, false
	}
}

// handleValue reports whether to ask for a snapshot.
func (r *reconciler) handleValue(value Message) bool {
	if value.Body.size() == 0 {
		delete(r.topics, value.Topic)
		r.emit(Change{Kind: Deleted, Topic: value.Topic})
		return false
	}
	var hash uint64
	for _, frame := range value.Body {
		hash = 31*hash + maphash.Bytes(r.seed, frame)
	}
	hasRoom := len(r.topics) < 2*r.reconciledTopics+spareTopics
	known, isKnown := r.topics[value.Topic]
	if isKnown || hasRoom || r.phase != phaseUnsure {
		r.topics[value.Topic] = knownValue{hash, r.snapshot}
	}
	isRepeated := isKnown && known.hash == hash && (r.isRepeating || known.snapshot < r.snapshot)
	if !isRepeated {
		r.emit(Change{Topic: value.Topic, Value: value.Body})
	}
	// Values can expire without a deletion. A snapshot shows which topics are left.
	return !hasRoom && r.askIn(phaseReconciled)
}

// handleReady ends the first values of a node of 0.2.1, which sends no snapshots.
func (r *reconciler) handleReady(isLast bool) {
	if !r.pending[r.source] && isLast {
		r.catchUp()
	}
	delete(r.pending, r.source)
}

// handleMark reports whether to ask for a snapshot.
func (r *reconciler) handleMark(word string) bool {
	r.isRepeating = word == "begin" && r.snapshot > 0
	switch word {
	case "begin":
		r.phase = phaseBegun
		r.snapshot++
		r.remember(&r.begun)
	case "pending":
		r.remember(&r.pending)
	case "complete":
		return r.handleComplete()
	case "no-rule":
		r.phase = phaseUnsure
		r.catchUp()
	}
	return false
}

func (r *reconciler) remember(sources *map[source]bool) {
	if len(*sources) >= maxSources {
		*sources = map[source]bool{}
	}
	if !r.isCaughtUp {
		(*sources)[r.source] = true
	}
}

func (r *reconciler) handleComplete() bool {
	r.marks++
	isAlone := !r.hasRivals || r.marks >= marksAlone
	if r.phase == phaseBegun && (isAlone || !r.isCaughtUp) {
		for topic, known := range r.topics {
			if known.snapshot < r.snapshot {
				delete(r.topics, topic)
				r.emit(Change{Kind: Deleted, Topic: topic})
			}
		}
		r.phase, r.reconciledTopics = phaseReconciled, len(r.topics)
	}
	if r.begun[r.source] {
		r.catchUp()
	}
	return isAlone && r.askIn(phaseUnsure)
}

func (r *reconciler) askIn(phase snapshotPhase) bool {
	if r.phase != phase {
		return false
	}
	r.phase = phaseAsked
	return true
}

func (r *reconciler) catchUp() {
	if !r.isCaughtUp {
		r.isCaughtUp, r.pending, r.begun = true, nil, nil
		r.emit(Change{Kind: CaughtUp})
	}
}
