// The failures of acked sends whose Pending nobody waits for.

package zmesh

import (
	"context"
	"fmt"
)

// unreadFailures gives a program at least a second to call Wait, and then warns once for all.
type unreadFailures struct {
	recent, older []*operation
	// The failures while the client closes, which Close reports.
	atClose     int
	lastAtClose error
}

// note gets each asynchronous send that has failed.
func (u *unreadFailures) note(op *operation) {
	if op.err == ErrClosed {
		return
	}
	u.recent = append(u.recent, op)
	if op.lane.client.health.isClosed() && op.err != context.Canceled && !op.isAwaited.Load() {
		u.atClose, u.lastAtClose = u.atClose+1, op.err
	}
}

// warnOfOlder runs once a second.
func (u *unreadFailures) warnOfOlder(client *Client) {
	var last error
	count := 0
	for _, op := range u.older {
		if !op.isAwaited.Load() {
			count, last = count+1, op.err
		}
	}
	if u.older, u.recent = u.recent, nil; count > 0 {
		const text = "zmesh: %s of PushAsync or PublishAsync failed, and nobody has called Wait: %w"
		client.warn(fmt.Errorf(text, counted(count, "send"), last))
	}
}

func (u *unreadFailures) warnOfAll(client *Client) {
	u.older, u.recent = append(u.older, u.recent...), nil
	u.warnOfOlder(client)
}
