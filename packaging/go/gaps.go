// The times in which a subscription may miss messages.
//
// A gap begins when no connection of the subscription answers, or with an outage of the client. It
// is reported when that has ended, and a node has confirmed the subscription again. A program that
// reloads its data earlier could miss a message.

package zmesh

import (
	"fmt"
	"time"
)

type gaps struct {
	// The gaps that were reported, and the beginning of one that was not.
	count uint64
	since time.Time
	// The client's outages that the subscription knows of.
	outages uint64
	// Whether the cause of the open gap lasts.
	isInterrupted bool
	// The connections that were asked for a confirmation after the cause had ended.
	asked map[*conn]bool
}

func (g *gaps) isOpen() bool { return !g.since.IsZero() }

func (g *gaps) awaitsConfirmation() bool { return g.isOpen() && !g.isInterrupted }

func (g *gaps) noteAsked(c *conn) {
	if g.awaitsConfirmation() {
		g.asked[c] = true
	}
}

func (in *inbox) isAnswered() bool {
	for _, f := range in.feeds {
		for _, c := range f.conns {
			if !c.isSilent() {
				return true
			}
		}
	}
	return false
}

// checkForGap polls the client's status, whose changes cannot take the lock of a subscription.
func (in *inbox) checkForGap() {
	outages := in.client.health.getOutages()
	// A subscription that begins at an unreachable node sees no change, but misses messages, too.
	hasBegun := outages.count != in.gaps.outages || outages.last == StateUnreachable
	in.gaps.outages = outages.count
	// A watcher repairs its gaps by itself.
	if !in.isReady || in.reconciler != nil {
		return
	}
	in.gaps.isInterrupted = !in.isAnswered() || outages.last != "" && (hasBegun || in.gaps.isOpen())
	if !hasBegun && !in.gaps.isInterrupted {
		return
	}
	in.claims.reset()
	if in.gaps.asked = map[*conn]bool{}; !in.gaps.isOpen() {
		in.gaps.since = time.Now()
	}
}

func (in *inbox) noteLoss(c *conn) {
	delete(in.gaps.asked, c)
	if !in.isAnswered() && in.reconciler == nil {
		in.claims.reset()
	}
	in.checkForGap()
}

// trusts reports whether a confirmation from this connection says something about the present.
func (in *inbox) trusts(c *conn) bool {
	in.checkForGap()
	return !in.gaps.isOpen() || in.gaps.asked[c]
}

// noteReady is called when every node knows the subscription.
func (in *inbox) noteReady() {
	if in.isReady = true; !in.gaps.isOpen() {
		// If the node is unreachable now, it may recover before the next tick.
		in.checkForGap()
		return
	}
	in.gaps.count++
	for _, prefix := range in.prefixes {
		in.client.tell(Event{Kind: EventGap, Prefix: prefix, Group: in.group})
	}
	if !in.client.health.hasRestartedSince(in.gaps.since) {
		const text = "zmesh: the subscription to %s was interrupted, and may have missed messages"
		in.client.log(fmt.Sprintf(text, in.title()))
	}
	in.gaps.since, in.gaps.asked = time.Time{}, nil
}
