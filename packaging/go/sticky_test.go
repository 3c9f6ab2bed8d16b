// Tests the order within the topics of a sticky consumer.

package zmesh_test

import (
	"context"
	"testing"

	"zmesh"
)

// workSticky starts a consumer. A message "hold" ignores its context, and waits for the channel.
func workSticky(t *testing.T, running context.Context, client *zmesh.Client) chan<- error {
	group := zmesh.Group{Name: "g", Prefixes: []string{"a"}, Sticky: true}
	release := make(chan error, 1)
	t.Cleanup(func() { close(release) })
	go client.WorkGroup(running, group, 3, func(_ context.Context, task zmesh.Task) error {
		if task.Body.String() == "hold" {
			return <-release
		}
		return nil
	})
	return release
}

func TestAStickyConsumerKeepsTheOrderAtANodeWithoutSerial(t *testing.T) {
	client, accept := scripted(t)
	release, node := workSticky(t, ctx, client), accept()
	node.expect("$zmesh.subscribe a g 3 sticky")
	node.send("1", "a.busy", "hold")
	node.send("2", "a.busy", "later")
	node.send("3", "a.other", "other")
	node.expect("$zmesh.done 3")
	release <- nil
	node.expect("$zmesh.done 1")
	node.expect("$zmesh.done 2")
}

func TestAMessageThatWaitsGetsNoProgressReport(t *testing.T) {
	client, accept := scripted(t)
	workSticky(t, ctx, client)
	node := accept()
	node.send("1", "a", "hold")
	node.send("2", "a", "later")
	node.send("3", "a.other", "other")
	node.expect("$zmesh.done 3")
	for range 3 {
		equal(t, node.expect("$zmesh.working"), "1")
	}
}

func TestAHandlerThatHangsBeyondItsTimeLimitReleasesItsTopicOnce(t *testing.T) {
	client, accept := scriptedWith(t, withFeatures)
	release, node := workSticky(t, ctx, client), accept()
	node.send("1", "a", "hold")
	node.expect("$zmesh.working 1")
	node.send("$zmesh.error", "time_limit", "", "1")
	node.send("2", "a", "hold")
	node.expect("$zmesh.working 2")

	// The first handler has waited longest, so it returns. The topic stays with the second one.
	release <- nil
	node.expect("$zmesh.done 1")
	node.send("3", "a", "later")
	node.send("4", "a.other", "other")
	node.expect("$zmesh.done 4")
	node.expect("$zmesh.working 2")
	release <- nil
	node.expect("$zmesh.done 2")
	node.expect("$zmesh.done 3")
}

func TestAStopFinishesTheMessagesBehindAHungHandler(t *testing.T) {
	client, accept := scripted(t)
	running, stop := context.WithCancel(ctx)
	defer stop()
	workSticky(t, running, client)
	node := accept()
	node.send("1", "a", "hold")
	node.send("2", "a", "later")
	node.expect("$zmesh.working 1")
	stop()
	node.expect("$zmesh.unsubscribe")
	node.send("$zmesh.synced", node.expect("$zmesh.sync"))
	node.send("$zmesh.error", "time_limit", "", "1")
	node.expect("$zmesh.done 2")
}
