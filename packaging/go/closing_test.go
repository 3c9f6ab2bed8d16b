// Tests the end of a client that has work.

package zmesh_test

import (
	"context"
	"testing"

	"zmesh"
)

func TestCloseAcksAJobThatStillSucceedsAndReportsNoFailure(t *testing.T) {
	client, accept := scripted(t)
	begun, release := make(chan bool, 2), make(chan error)
	go client.Work(ctx, "q", 2, func(ctx context.Context, task zmesh.Task) error {
		begun <- true
		if <-ctx.Done(); task.ID == "1" {
			close(release)
			return zmesh.Reject(ctx.Err())
		}
		return <-release
	})
	node := accept()
	for _, id := range []string{"1", "2"} {
		node.send(id, "")
		receive(t, begun)
	}
	is(t, client.Close(), nil)
	node.expect("$zmesh.unwork")
	node.expect("$zmesh.sync")
	node.expect("$zmesh.done 2")
	node.expectEnd()
}

func TestShutdownGivesUpOnAHandlerThatIgnoresItsContext(t *testing.T) {
	client, accept := scripted(t)
	release := make(chan error)
	defer close(release)
	hang := func(context.Context, zmesh.Task) error { return <-release }
	result, node := background(func() error { return client.Work(ctx, "q", 1, hang) }), accept()
	node.send("7", "")
	node.expect("$zmesh.working 7")
	grace, endGrace := context.WithCancel(ctx)
	patient := background(func() error { return client.Shutdown(ctx) })
	shutdown := background(func() error { return client.Shutdown(grace) })
	node.expect("$zmesh.unwork")
	node.send("$zmesh.synced", node.expect("$zmesh.sync"))
	endGrace()

	for _, err := range []error{receive(t, shutdown), receive(t, patient)} {
		is(t, err, zmesh.ErrTimeout)
		contains(t, err, "1 job had not finished")
	}
	is(t, receive(t, result), zmesh.ErrClosed)
	node.expectEnd()
}

func TestAJobCanUseTheClientDuringTheGracePeriod(t *testing.T) {
	client, accept := scripted(t)
	isStopping := make(chan bool)
	forward := func(ctx context.Context, _ zmesh.Task) error {
		<-isStopping
		return client.Push(ctx, "next")
	}
	result, node := background(func() error { return client.Work(ctx, "q", 1, forward) }), accept()
	node.send("7", "")
	shutdown := background(func() error { return client.Shutdown(ctx) })
	node.expect("$zmesh.unwork")
	node.send("$zmesh.synced", node.expect("$zmesh.sync"))
	close(isStopping)
	acker := accept()
	acker.send("$zmesh.pushed", acker.expect("$zmesh.push"))
	node.expect("$zmesh.done 7")
	is(t, receive(t, result), nil)
	is(t, receive(t, shutdown), nil)
}

func TestOnlyAPendingThatFailsUnreadCausesAWarning(t *testing.T) {
	option, warnings := events(zmesh.EventWarning)
	client, accept := scripted(t, option)
	finished, cancel := context.WithCancel(ctx)
	defer cancel()
	client.PushAsync(finished, "q", zmesh.PushOptions{})
	read := client.PushAsync(finished, "q", zmesh.PushOptions{})
	accept().expect("$zmesh.push")
	cancel()
	is(t, read.Wait(), context.Canceled)
	warning := receive(t, warnings)
	is(t, warning.Err, context.Canceled)
	contains(t, warning, "1 send of PushAsync")
}

func TestCloseFailsIfASendIsRefusedWhileItWaits(t *testing.T) {
	option, changes := events(zmesh.EventStatus)
	client, accept := scripted(t, option)
	client.PushAsync(ctx, "q", zmesh.PushOptions{})
	node := accept()
	id := node.expect("$zmesh.push")
	closed := background(client.Close)
	for receive(t, changes).Status().State != zmesh.StateClosed {
	}
	node.send("$zmesh.error", "denied", "not for you", id)
	contains(t, receive(t, closed), "1 acked send left, which may be lost (not for you)")
}
