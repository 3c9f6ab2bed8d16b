// A node that hangs.

//go:build unix

package zmesh_test

import (
	"context"
	"syscall"
	"testing"

	"zmesh"
	"zmesh/zmeshtest"
)

func TestEverythingMovesAwayFromASilentNode(t *testing.T) {
	t.Parallel()
	mesh, tasks := zmeshtest.Start(t, 3), make(chan string, 10)
	client := mesh.Client()
	subscription := must(client.Subscribe(ctx, "t"))
	go client.Work(ctx, "q", 1, func(_ context.Context, task zmesh.Task) error {
		tasks <- task.Body.String()
		return nil
	})
	check := func(word string) {
		is(t, client.Push(ctx, "q", []byte(word)), nil)
		must(client.Publish(ctx, "t", []byte(word)))
		until(t, "the task", func() bool { return receive(t, tasks) == word })
		until(t, "the message", func() bool {
			return must(subscription.Next(ctx)).Body.String() == word
		})
	}
	check("before")
	is(t, mesh.Nodes[0].Process.Signal(syscall.SIGSTOP), nil)
	until(t, "the silence", func() bool { return client.Node() != mesh.Nodes[0].Address })
	check("after")
	equal(t, subscription.Gaps(), 0)
}

func TestEachKindOfSubscriptionHasAGapAfterItsOnlyNodeWasSilent(t *testing.T) {
	t.Parallel()
	mesh := zmeshtest.Start(t, 1)
	client := mesh.Client()
	subscriptions := []*zmesh.Subscription{
		must(client.SubscribeMany(ctx, "a", "b")),
		must(client.Subscribe(ctx, "$zmesh.events.")),
		must(client.SubscribeGroup(ctx, zmesh.Group{Name: "g", Prefixes: []string{"a"}})),
	}
	until(t, "the connection", func() bool { return client.Status().Ready() })
	is(t, mesh.Nodes[0].Process.Signal(syscall.SIGSTOP), nil)
	until(t, "the silence", func() bool { return !client.Status().Ready() })
	for _, it := range subscriptions {
		equal(t, it.Gaps(), 0)
	}
	is(t, mesh.Nodes[0].Process.Signal(syscall.SIGCONT), nil)
	for _, it := range subscriptions {
		until(t, "the gap", func() bool { return it.Gaps() > 0 })
	}
}
