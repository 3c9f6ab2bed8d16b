// Tests what a client says while its real nodes restart.

package zmesh_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"zmesh"
	"zmesh/zmeshtest"
)

func TestARestartCountsAGapAndRegistersTheWorkerAgain(t *testing.T) {
	t.Parallel()
	mesh := zmeshtest.Start(t, 1)
	option, registrations := events(zmesh.EventRegistered)
	client := mesh.Client(option)
	subscription := must(client.SubscribeMany(ctx, "a", "b"))
	go client.Serve(ctx, "echo", 1, echo)
	for restarts := range uint64(3) {
		equal(t, receive(t, registrations).Prefix, "echo")
		must(client.Call(ctx, "echo"))
		until(t, "the gap", func() bool { return subscription.Gaps() == restarts })
		mesh.Nodes[0].Restart()
	}
}

func TestAllLinksShareOneWarningAndADrainCausesNone(t *testing.T) {
	t.Parallel()
	mesh := zmeshtest.Start(t, 1)
	option, warnings := events(zmesh.EventWarning)
	client := mesh.Client(option)
	is(t, errorOf(client.Publish(ctx, "t")), nil)
	subscription := must(client.Subscribe(ctx, "t"))
	mesh.Nodes[0].Stop()
	until(t, "a failed search", func() bool { return hasSearchedInVain(client) })
	equal(t, len(warnings), 0)

	mesh.Nodes[0].Restart()
	until(t, "the gap", func() bool { return subscription.Gaps() == 1 })
	until(t, "the recovery", func() bool { return client.Node() != "" })
	// A link can fail once more while another is already back.
	for len(warnings) > 0 {
		<-warnings
	}
	mesh.Nodes[0].Kill()
	until(t, "a failed search", func() bool { return hasSearchedInVain(client) })
	is(t, client.Close(), nil)
	is(t, receive(t, warnings).Err, zmesh.ErrTimeout)
	equal(t, len(warnings), 0)
}

// hasSearchedInVain asks two links, through the errors of their operations.
func hasSearchedInVain(client *zmesh.Client) bool {
	expired, cancel := context.WithTimeout(ctx, 0)
	defer cancel()
	_, callErr := client.Call(expired, "s")
	_, publishErr := client.Publish(expired, "t")
	return strings.Count(fmt.Sprint(callErr, publishErr), "no node answers") == 2
}

func TestOnlyAnOptionLetsReadersOutlastARefusedKey(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	is(t, os.Mkdir(folder+"/clients", 0o700), nil)
	for _, name := range []string{"/mesh", "/clients/shop", "/clients/other"} {
		is(t, zmeshtest.Command("key", folder+name).Run(), nil)
	}
	mesh := zmeshtest.StartWith(t, 1, zmeshtest.Options{Disks: true}, "--topic=kept.=keep=9",
		"--key="+folder+"/mesh.key_secret", "--clients="+folder+"/clients")
	server := zmesh.WithServerKeyFile(folder + "/mesh.key")
	key := zmesh.WithKeyFile(folder + "/clients/shop.key_secret")
	plain, patient := mesh.Client(server, key), mesh.Client(server, key, zmesh.WithWaitForKeys())
	failing := must(plain.Subscribe(ctx, "kept."))
	subscription := must(patient.Subscribe(ctx, "kept."))
	follower := must(patient.Follow(ctx, "kept.a", zmesh.Now))
	results := []<-chan error{
		background(func() error { return errorOf(subscription.Next(ctx)) }),
		background(func() error { return errorOf(follower.Next(ctx)) }),
	}

	is(t, os.Rename(folder+"/clients/shop.key", folder+"/shop.key"), nil)
	mesh.Nodes[0].Restart()
	is(t, errorOf(failing.Next(ctx)), zmesh.ErrWrongKey)
	until(t, "the refusal", func() bool { return patient.Status().State == zmesh.StateRefused })
	is(t, os.Rename(folder+"/shop.key", folder+"/clients/shop.key"), nil)
	mesh.Nodes[0].Restart()
	until(t, "the gap", func() bool { return subscription.Gaps() > 0 })
	must(mesh.Client(server, key).Publish(ctx, "kept.a", []byte("a")))
	for _, result := range results {
		is(t, receive(t, result), nil)
	}
}

func TestADiskOutlastsACrash(t *testing.T) {
	t.Parallel()
	mesh := zmeshtest.StartWith(t, 1, zmeshtest.Options{Disks: true}, "--topic=kept.=keep=1")
	client := mesh.Client()
	must(client.Publish(ctx, "kept.a", []byte("a")))
	mesh.Nodes[0].Kill()
	mesh.Nodes[0].Restart()
	equal(t, must(client.Value(ctx, "kept.a")).String(), "a")
}

func TestCloseCountsTheMessagesLeftInThePublishBuffer(t *testing.T) {
	t.Parallel()
	absent := "ipc://" + t.TempDir() + "/none"
	client := must(zmesh.New(absent, zmesh.WithPublishBuffer(100), zmesh.WithEventHandler(nil)))
	for range 2 {
		is(t, client.PublishUnacked(ctx, "t", make([]byte, 40)), nil)
	}
	is(t, client.PublishUnacked(ctx, "t", make([]byte, 40)), zmesh.ErrBusy)
	contains(t, client.Close(), "2 unacked messages in its buffer")
}

func TestASubscriptionHasAGapAfterItsNodeWasUnreachable(t *testing.T) {
	t.Parallel()
	mesh := zmeshtest.Start(t, 2, "--min-copies=2")
	client := must(zmesh.Connect(ctx, mesh.Nodes[0].Address, zmesh.WithEventHandler(nil)))
	defer client.Close()
	until(t, "the mesh", func() bool { return client.Status().Ready() })
	subscriptions := []*zmesh.Subscription{
		must(client.Subscribe(ctx, "a")),
		must(client.SubscribeGroup(ctx, zmesh.Group{Name: "g", Prefixes: []string{"a"}})),
	}
	mesh.Nodes[1].Kill()
	until(t, "the outage", func() bool { return client.Status().State == zmesh.StateUnreachable })
	subscriptions = append(subscriptions, must(client.Subscribe(ctx, "late")))
	for _, it := range subscriptions {
		equal(t, it.Gaps(), 0)
	}
	mesh.Nodes[1].Restart()
	for _, it := range subscriptions {
		until(t, "the gap", func() bool { return it.Gaps() > 0 })
	}
}
