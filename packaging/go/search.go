// The search of a link for a node that is ready.

package zmesh

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const (
	// A node that hangs or joins accepts connections, but does not greet.
	handshakeTime = 3 * time.Second
	// The pause between the rounds of a link that has a connection, and looks for a better one.
	idlePause = 500 * time.Millisecond
	// A node that dies in a handshake looks like a node that refuses the key, but only once.
	refusalsForFailure = 2
)

// search is a goroutine that runs while the link wants a node.
func (l *link) search() {
	l.Lock()
	defer l.Unlock()
	// A node can accept a client and close at once, again and again.
	if l.connects > 1 && l.ticks < ticksPerSecond {
		l.pause(shortPause())
	}
	round, refusals := round{dialer: &l.dialer, patience: handshakeTime}, 0
	for l.wantsNode() && l.ctx.Err() == nil {
		round.last, round.first = l.last, l.last.index+1
		if l.connects == 0 {
			round.first = int(l.client.preferred.Load())
		}
		l.Unlock()
		c, failures := round.run(l.ctx)
		l.Lock()
		if c != nil && l.accepts(c) {
			if l.adopt(c); l.dialer.rivals == nil {
				l.client.preferred.Store(int32(c.index))
			}
			l.step()
		} else if c != nil {
			c.close()
		} else if !l.isConnected() && l.ctx.Err() == nil {
			refusals = l.fail(failures, refusals)
		}
		l.hasSearched = l.wantsNode()
		l.reportStatus()
		switch {
		case !l.wantsNode():
		case l.isConnected():
			l.pause(idlePause)
		case isAnyTaken(failures):
			l.pause(handshakeTime)
		default:
			l.pause(shortPause())
		}
		// The line may be slow.
		round.patience = clamp(2*round.patience, 0, 4*handshakeTime)
	}
	l.isSearching = false
}

// accepts settles for a node that is not ready only while the link has no other.
func (l *link) accepts(c *conn) bool {
	return l.wantsNode() && (c.state == stateReady || !l.isConnected()) && !l.dialer.isTaken(c)
}

// fail notes why a round has found no node. It returns the number of refused rounds in a row.
func (l *link) fail(failures []*Error, refusals int) int {
	var reasons []string
	var refused []*Error
	for _, it := range failures {
		if reasons = append(reasons, it.Text); !it.Is(ErrTimeout) {
			refused = append(refused, it)
		}
	}
	const text = "no node answers (%s): check the addresses"
	failure := newError(ErrTimeout, text, strings.Join(reasons, "; "))
	// The node that has accepted the client before may only be restarting.
	if len(refused) == 0 || l.connects > 0 && len(refused) < len(failures) {
		refusals = 0
	} else if refusals++; refusals < refusalsForFailure {
		return refusals
	} else {
		failure = refused[0]
	}
	if !l.hasConnectedRival() {
		l.client.health.tellFailure(failure)
	}
	l.failure = failure
	l.step()
	return refusals
}

// hasConnectedRival reports whether a subscription works without this link.
func (l *link) hasConnectedRival() bool {
	for _, rival := range l.dialer.rivals {
		if rival.isConnected() {
			return true
		}
	}
	return false
}

func isAnyTaken(failures []*Error) bool {
	return slices.Contains(failures, errTaken)
}

// pause releases the lock for this time.
func (l *link) pause(duration time.Duration) {
	ctx, cancel := context.WithTimeout(l.ctx, duration)
	defer cancel()
	l.Unlock()
	<-ctx.Done()
	l.Lock()
}

// shortPause varies, so that clients do not return all at once.
func shortPause() time.Duration {
	return 100*time.Millisecond + rand.N(150*time.Millisecond)
}
