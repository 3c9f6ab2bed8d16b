// Tests the messages of the feature `deadlines`.

package zmesh_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"zmesh"
)

func TestATimeoutIsSentOnlyIfItDiffers(t *testing.T) {
	// This exceeds the longest timeout, so all such calls have the same time left.
	client, accept := scriptedWith(t, withFeatures, zmesh.WithTimeout(1000*24*time.Hour))
	go client.Call(ctx, "first")
	node := accept()
	node.expect("$zmesh.timeout")
	node.expect("$zmesh.request *first ")
	go client.Call(ctx, "second")
	node.expect("$zmesh.request *second ")
	brief, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	go client.Call(brief, "third")
	left := must(time.ParseDuration(node.expect("$zmesh.timeout") + "ms"))
	equal(t, left <= time.Hour && left%(10*time.Millisecond) == 0, true)
}

func TestACancelledCallIsWithdrawnByItsEnvelope(t *testing.T) {
	client, accept := scriptedWith(t, withFeatures)
	impatient, cancel := context.WithCancel(ctx)
	defer cancel()
	result := background(func() error { return errorOf(client.Call(impatient, "s")) })
	node := accept()
	node.expect("$zmesh.timeout")
	envelope, _, _ := strings.Cut(receive(t, node.messages), " $zmesh.request")
	cancel()
	is(t, receive(t, result), context.Canceled)
	equal(t, receive(t, node.messages), envelope+" $zmesh.withdraw")
}

func TestANodeWithoutFeaturesGetsPlainRequestsAndRegistrations(t *testing.T) {
	client, accept := scripted(t)
	limited, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	go client.Call(limited, "s")
	accept().expect("$zmesh.request")

	options := zmesh.ServeOptions{CancelAtDeadline: true}
	go client.ServeWith(ctx, "s", options, tellDeadlines)
	node := accept()
	equal(t, receive(t, node.messages), "$zmesh.serve s 1")
	node.send("7", "")
	node.expect("7 false false")
}

// tellDeadlines replies whether the request has a deadline, and whether the context has one.
func tellDeadlines(ctx context.Context, _ zmesh.Body) (zmesh.Body, error) {
	_, isKnown := zmesh.Deadline(ctx)
	_, cancels := ctx.Deadline()
	return zmesh.Text(fmt.Sprint(isKnown, cancels)), nil
}

func TestOnlyTheOptionGivesTheContextADeadline(t *testing.T) {
	client, accept := scriptedWith(t, withFeatures)
	for _, cancels := range []bool{false, true} {
		go client.ServeWith(ctx, "s", zmesh.ServeOptions{CancelAtDeadline: cancels}, tellDeadlines)
		node := accept()
		node.expect("$zmesh.serve s 1 deadlines")
		node.send("7 600000 600000", "")
		node.expect(fmt.Sprint("7 true ", cancels))
	}
}

func TestARequestThatExpiresInTheWorkerIsNotBegun(t *testing.T) {
	client, accept := scriptedWith(t, withFeatures)
	release := make(chan error, 1)
	defer close(release)
	go client.Serve(ctx, "s", 1, func(_ context.Context, request zmesh.Body) (zmesh.Body, error) {
		return request, <-release
	})
	node := accept()
	node.send("1 0 5000", "at a free worker")
	node.expect("$zmesh.expired 1")
	node.send("2 600000 600000", "hold")
	node.send("3 10 5000", "at a busy worker")
	node.expect("$zmesh.expired 3")
	release <- nil
	node.expect("2 hold")
}

func TestAHandlerThatIsCancelledAtItsDeadlineHasNotFailed(t *testing.T) {
	client, accept := scriptedWith(t, withFeatures)
	hang := func(ctx context.Context, _ zmesh.Body) (zmesh.Body, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	go client.ServeWith(ctx, "s", zmesh.ServeOptions{CancelAtDeadline: true}, hang)
	node := accept()
	node.send("7 500 5000", "")
	node.expect("$zmesh.expired 7")
}
