// Tests the rules of the protocol that real nodes trigger only in races.

package zmesh_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"zmesh"
)

// work starts a worker whose tasks name their outcome. A task "hold" takes it from the channel.
func work(client *zmesh.Client) chan<- error {
	release := make(chan error, 1)
	go client.Work(ctx, "q", 2, func(ctx context.Context, task zmesh.Task) error {
		reason := errors.New("why")
		switch task.Body.String() {
		case "hold":
			select {
			case err := <-release:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		case "fail":
			return reason
		case "reject":
			return fmt.Errorf("wrapped: %w", zmesh.Reject(reason))
		case "retry":
			return zmesh.RetryAfter(time.Second, reason)
		case "panic":
			panic(reason)
		case "exit":
			runtime.Goexit()
		}
		return nil
	})
	return release
}

func TestOnlyAcksAndRejectionsAreRepeatedAfterALostNode(t *testing.T) {
	client, accept := scripted(t)
	work(client)
	first := accept()
	for i, it := range [][2]string{
		{"ok", "$zmesh.done 0"},
		{"reject", "$zmesh.reject 1 wrapped: why"},
		{"fail", "$zmesh.failed 2 why"},
		{"retry", "$zmesh.retry 3 1000 why"},
		{"exit", "$zmesh.failed 4"},
		{"exit", "$zmesh.failed 5"},
		{"panic", "$zmesh.failed 6 *why"},
	} {
		first.send(fmt.Sprint(i), it[0])
		first.expect(it[1])
	}
	first.Close()
	second := accept()
	second.expect("$zmesh.done 0")
	second.expect("$zmesh.reject 1")
	second.expect("$zmesh.work q 2")
}

func TestARunningJobIsClaimedAtTheNextNodeAndTakesItsRedelivery(t *testing.T) {
	client, accept := scripted(t)
	release, first := work(client), accept()
	first.send("7", "hold")
	first.expect("$zmesh.working 7")
	first.Close()
	second := accept()
	equal(t, receive(t, second.messages), "$zmesh.working 7")
	second.send("7.1", "fail")
	second.expect("$zmesh.working 7.1")
	release <- nil
	second.expect("$zmesh.done 7.1")
}

func TestTheTimeLimitCancelsOnlyItsOwnDelivery(t *testing.T) {
	client, accept := scripted(t)
	work(client)
	node := accept()
	node.send("7.1", "hold")
	node.expect("$zmesh.working 7.1")
	node.send("$zmesh.error", "time_limit", "", "7")
	node.expect("$zmesh.working 7.1")
	node.send("$zmesh.error", "time_limit", "", "7.1")
	node.expect("$zmesh.failed 7.1 context canceled")
}

func TestAQueueIsResumedInOrderAfterItsRefusedPushIsGivenUp(t *testing.T) {
	client, accept := scripted(t)
	impatient, cancel := context.WithCancel(ctx)
	defer cancel()
	first := client.PushAsync(impatient, "q", zmesh.PushOptions{}, []byte("a"))
	client.PushAsync(ctx, "q", zmesh.PushOptions{}, []byte("b"))
	last := client.PushAsync(ctx, "q", zmesh.PushOptions{}, []byte("c"))
	node := accept()
	ids := []string{node.expect("*a"), node.expect("*b"), node.expect("*c")}
	cancel()
	is(t, first.Wait(), context.Canceled)
	for _, id := range ids {
		node.send("$zmesh.error", "busy", "", id, "full")
	}
	node.expect("$zmesh.resume q")
	for _, id := range ids[1:] {
		node.send("$zmesh.pushed", node.expect("$zmesh.push "+id))
	}
	is(t, last.Wait(), nil)
}

func TestNoMessageOvertakesAMessageAtALeavingNode(t *testing.T) {
	client, accept := scripted(t)
	client.PublishAsync(ctx, "t", zmesh.PublishOptions{}, []byte("old"))
	first := accept()
	id := first.expect("*old")
	first.send("$zmesh.notice", "leaving")
	second := accept()
	client.PublishAsync(ctx, "t", zmesh.PublishOptions{}, []byte("new"))
	equal(t, second.expect("*old"), id)
	second.expect("*new")
}

func TestACallIsResentOnlyIfItWasNotExecuted(t *testing.T) {
	client, accept := scripted(t)
	result := background(func() error { return errorOf(client.Call(ctx, "s")) })
	node := accept()
	node.expect("$zmesh.request")
	node.send("$zmesh.notice", "closed")
	node = accept()
	id := node.expect("$zmesh.request")
	node.send("$zmesh.notice", "leaving")
	node.send("$zmesh.error", "busy", "this node is about to stop", id)
	node = accept()
	node.expect("$zmesh.request")
	node.Close()
	is(t, receive(t, result), zmesh.ErrNodeLost)
}

func TestInvalidBytesFailTheCallAndTheClientMoves(t *testing.T) {
	client, accept := scripted(t)
	result := background(func() error { return errorOf(client.Call(ctx, "s")) })
	node := accept()
	node.expect("$zmesh.request")
	node.Write([]byte("\x02\xff\xff\xff\xff\xff\xff\xff\xff"))
	err := receive(t, result)
	is(t, err, zmesh.ErrNodeLost)
	equal(t, strings.Contains(err.Error(), "over the limits"), true)
	accept()
}

func TestAFlushReportsALossOnce(t *testing.T) {
	client, _ := scripted(t)
	is(t, client.PublishUnacked(ctx, "crash", []byte("now")), nil)
	is(t, client.Flush(ctx), zmesh.ErrNodeLost)
	is(t, client.PublishUnacked(ctx, "t"), nil)
	is(t, client.Flush(ctx), nil)
}

func TestAFollowerLeavesAnOldNodeAndPassesOnAGap(t *testing.T) {
	client, accept := scripted(t)
	follower, node := must(client.Follow(ctx, "t", "c0")), accept()
	node.expect("$zmesh.read *t c0")
	node.send("$zmesh.error", "bad_request", "$zmesh.read is not a command", "")
	node = accept()
	node.send("$zmesh.messages", node.expect("*t c0"), "gap", "c1")
	equal(t, must(follower.Next(ctx)).Gap, true)
	// Nothing is read while the program handles the gap, so this read arrives first.
	must(client.Follow(ctx, "t", "d0"))
	node.expect("*t d0")
	next := background(func() error {
		entry, err := follower.Next(ctx)
		equal(t, entry.Body.String(), "a")
		return err
	})
	node.send("$zmesh.messages", node.expect("*t c1"), "ok", "c3", "c2", "2", "t", "a")
	is(t, receive(t, next), nil)
	equal(t, follower.Cursor(), "c2")
	node.expect("*t c3")
}

func TestFollowingWhatLooksLikeAPrefixCausesAWarning(t *testing.T) {
	option, warnings := events(zmesh.EventWarning)
	client, _ := scripted(t, option)
	must(client.Follow(ctx, "CHAT.", "c0"))
	contains(t, receive(t, warnings), "not as a prefix")
}

func TestOnlyTheExpectedAnswerIsAnAck(t *testing.T) {
	client, accept := scripted(t)
	push, node := client.PushAsync(ctx, "q", zmesh.PushOptions{}), accept()
	node.send("$zmesh.no-reply", node.expect("$zmesh.push"))
	is(t, push.Wait(), zmesh.ErrNodeLost)
}

func TestAStopDoesNotWaitForAJobBeyondItsTimeLimit(t *testing.T) {
	client, accept := scripted(t)
	running, stop := context.WithCancel(ctx)
	release := make(chan error)
	defer close(release)
	hang := func(context.Context, zmesh.Task) error { return <-release }
	result, node := background(func() error { return client.Work(running, "q", 1, hang) }), accept()
	node.send("7", "")
	node.expect("$zmesh.working 7")
	stop()
	node.expect("$zmesh.unwork")
	node.send("$zmesh.synced", node.expect("$zmesh.sync"))
	node.send("$zmesh.error", "time_limit", "", "7")
	is(t, receive(t, result), nil)
}

func TestTheWarningOfAFailedHandlerNamesItsTask(t *testing.T) {
	option, warnings := events(zmesh.EventWarning)
	client, accept := scripted(t, option)
	work(client)
	accept().send("17.1", "fail")
	contains(t, receive(t, warnings), "q (task 17) has failed: why")
}
