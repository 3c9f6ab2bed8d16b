// Tests with real nodes, of all that the shared scenarios leave out.

package zmesh_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"zmesh"
	"zmesh/zmeshtest"
)

var retry = zmesh.CallOptions{Retry: true}

func echo(_ context.Context, request zmesh.Body) (zmesh.Body, error) { return request, nil }

// It is not parallel, because it looks at all goroutines.
func TestCloseEndsEverythingAndLeavesNoGoroutine(t *testing.T) {
	mesh := zmeshtest.Start(t, 2, "--topic=kept.=keep=1")
	client, begun := mesh.Client(), make(chan bool, 1)
	subscription, watcher := must(client.Subscribe(ctx, "a")), must(client.Watch(ctx, "kept."))
	follower := must(client.Follow(ctx, "kept.a", zmesh.Now))
	equal(t, must(watcher.Next(ctx)).Kind, zmesh.CaughtUp)
	is(t, client.PublishUnacked(ctx, "b"), nil)
	hold := func(ctx context.Context, _ zmesh.Task) error {
		begun <- true
		<-ctx.Done()
		return ctx.Err()
	}
	operations := []func() error{
		func() error { return errorOf(subscription.Next(ctx)) },
		func() error { return errorOf(watcher.Next(ctx)) },
		func() error { return errorOf(follower.Next(ctx)) },
		func() error { return errorOf(client.CallWith(ctx, "nobody", retry)) },
		func() error { return client.Serve(ctx, "echo", 4, echo) },
		func() error { return client.Work(ctx, "held", 4, hold) },
	}
	var results []<-chan error
	for _, operation := range operations {
		results = append(results, background(operation))
	}
	is(t, client.Push(ctx, "held"), nil)
	receive(t, begun)
	is(t, client.Close(), nil)
	creator := "created by " + reflect.TypeOf(retry).PkgPath() + "."
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	for stack := range strings.SplitSeq(string(stacks), "\n\n") {
		// A goroutine can still be returning from the call that has reported its end.
		isReturning := strings.Contains(stack, "[runn") && !strings.Contains(stack, "(*link)")
		if strings.Contains(stack, creator) && !isReturning {
			t.Error(stack)
		}
	}
	for i, operation := range operations {
		is(t, receive(t, results[i]), zmesh.ErrClosed)
		is(t, operation(), zmesh.ErrClosed)
	}
	is(t, client.Push(ctx, "b"), zmesh.ErrClosed)
	is(t, client.PublishUnacked(ctx, "b"), zmesh.ErrClosed)
	equal(t, client.Status().State, zmesh.StateClosed)
	is(t, errorOf(client.Subscribe(ctx, "b")), zmesh.ErrClosed)
}

func TestAFollowerRepeatsTheEntryWhoseHandlerFailed(t *testing.T) {
	t.Parallel()
	client := zmeshtest.Start(t, 1, "--topic=kept.=keep=9").Client()
	follower := must(client.Follow(ctx, "kept.a", zmesh.Now))
	for _, body := range []string{"good", "bad", "later"} {
		must(client.Publish(ctx, "kept.a", []byte(body)))
	}
	var handled zmesh.Cursor
	for range 2 {
		err := follower.Each(ctx, func(entry zmesh.Entry) error {
			if body := entry.Body.String(); body != "good" {
				return errors.New(body)
			}
			handled = entry.Cursor
			return nil
		})
		equal(t, err.Error(), "bad")
		equal(t, follower.Cursor(), handled)
	}
}

func TestErrorsMatchTheirKindAndTheirContext(t *testing.T) {
	t.Parallel()
	mesh := zmeshtest.Start(t, 1, "--topic=kept.=keep=1", "--max-message=64KiB")
	client := mesh.Client()
	is(t, errorOf(client.Value(ctx, "kept.a")), zmesh.ErrNoValue)
	is(t, client.Push(ctx, "q", make([]byte, 100_000)), zmesh.ErrBadRequest)
	is(t, client.Push(ctx, ""), zmesh.ErrBadRequest)
	long := zmesh.PushOptions{IdempotencyKey: strings.Repeat("k", 256)}
	is(t, client.PushWith(ctx, "q", long), zmesh.ErrBadRequest)
	is(t, errorOf(client.Call(ctx, "")), zmesh.ErrBadRequest)
	is(t, errorOf(client.Publish(ctx, "$zmesh.a")), zmesh.ErrBadRequest)
	is(t, client.PublishUnacked(ctx, "$zmesh.a"), zmesh.ErrBadRequest)
	is(t, client.Serve(ctx, "s", 0, echo), zmesh.ErrBadRequest)
	is(t, client.Serve(ctx, "", 1, echo), zmesh.ErrBadRequest)
	is(t, errorOf(client.SubscribeGroup(ctx, zmesh.Group{Name: "g"})), zmesh.ErrBadRequest)
	is(t, errorOf(client.SubscribeMany(ctx)), zmesh.ErrBadRequest)
	is(t, errorOf(zmesh.New("5555")), zmesh.ErrBadOption)
	is(t, errorOf(zmesh.New("127.0.0.1", zmesh.WithPublishBuffer(-1))), zmesh.ErrBadOption)
	is(t, errorOf(zmesh.New("a", zmesh.WithKeyFile("missing"))), os.ErrNotExist)

	absent := must(zmesh.New("ipc://"+t.TempDir()+"/none", zmesh.WithTimeout(time.Millisecond),
		zmesh.WithEventHandler(nil)))
	defer absent.Close()
	for _, err := range []error{
		absent.Push(ctx, "q"), absent.PublishUnacked(ctx, "t"), errorOf(absent.Subscribe(ctx, "t")),
	} {
		is(t, err, zmesh.ErrTimeout)
		is(t, err, context.DeadlineExceeded)
	}
}

func TestKeysAndPermissions(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	is(t, os.Mkdir(folder+"/clients", 0o700), nil)
	for _, name := range []string{"/mesh", "/other", "/clients/shop"} {
		is(t, zmeshtest.Command("key", folder+name).Run(), nil)
	}
	mesh := zmeshtest.Start(t, 1, "--key="+folder+"/mesh.key_secret",
		"--clients="+folder+"/clients",
		"--unlisted-rights=deny", "--client=shop:publish=a.b:subscribe=a.b")
	server := zmesh.WithServerKeyFile(folder + "/mesh.key")
	for _, wrong := range []zmesh.Option{
		zmesh.WithKeyFile(""), zmesh.WithServerKeyFile(folder + "/other.key"), server,
	} {
		_, err := zmesh.Connect(ctx, mesh.Addresses(), wrong, zmesh.WithEventHandler(nil))
		is(t, err, zmesh.ErrWrongKey)
	}
	// At two addresses, a subscriber needs the permission for its name.
	key := zmesh.WithKeyFile(folder + "/clients/shop.key_secret")
	nameless := must(zmesh.New(mesh.Addresses()+",ipc://"+folder, server, key))
	defer nameless.Close()
	is(t, errorOf(nameless.Subscribe(ctx, "a.b")), zmesh.ErrDenied)

	client := mesh.Client(server, key)
	is(t, client.Push(ctx, "q"), zmesh.ErrDenied)
	is(t, client.Work(ctx, "q", 1, nil), zmesh.ErrDenied)
	is(t, errorOf(client.Call(ctx, "s")), zmesh.ErrDenied)
	is(t, errorOf(client.Values(ctx, "b")), zmesh.ErrDenied)
	is(t, errorOf(client.Subscribe(ctx, "b")), zmesh.ErrDenied)
	is(t, errorOf(client.SubscribeMany(ctx, "a.b", "b")), zmesh.ErrDenied)
	subscription := must(client.Subscribe(ctx, "a."))
	for _, size := range []int{0, 222, 223, 255, 256, 5 << 20, 1} {
		frame := bytes.Repeat([]byte{byte(size + 1)}, size)
		must(client.Publish(ctx, "a.b", nil, frame))
		equal(t, bytes.Equal(must(subscription.Next(ctx)).Body[1], frame), true)
	}
	subscription.Drain()
	is(t, errorOf(subscription.Next(ctx)), zmesh.ErrClosed)
}

func TestGoroutinesShareAClientWhileItsNodeStops(t *testing.T) {
	t.Parallel()
	mesh := zmeshtest.Start(t, 2, "--topic=kept.=keep=1", "--service=echo:deadline=1m")
	client := mesh.Client()
	go client.Serve(ctx, "echo", 4, echo)
	must(client.CallWith(ctx, "echo", retry))
	running, stop := context.WithCancel(ctx)
	var results []<-chan error
	for i := range 8 {
		topic := fmt.Sprint("kept.", i)
		results = append(results, background(func() error {
			for round := 0; round < 20 || running.Err() == nil; round++ {
				text := fmt.Sprint(topic, round)
				must(client.Publish(ctx, topic, must(client.Call(ctx, "echo", []byte(text)))...))
				must(client.PublishWith(ctx, "twins", zmesh.PublishOptions{ID: fmt.Sprint(round)}))
				if value := must(client.Value(ctx, topic)); value.String() != text {
					return fmt.Errorf("%s instead of %s", value, text)
				}
			}
			return nil
		}))
	}
	mesh.Nodes[0].Stop()
	stop()
	for _, result := range results {
		is(t, receive(t, result), nil)
	}
	equal(t, client.Node(), mesh.Nodes[1].Address)
}

func TestADrainLosesNoUnackedMessageOfSlowReaders(t *testing.T) {
	t.Parallel()
	mesh := zmeshtest.Start(t, 2)
	client, count := mesh.Client(), 0
	readers := []*zmesh.Subscription{
		must(client.Subscribe(ctx, "t")),
		must(client.SubscribeGroup(ctx, zmesh.Group{Name: "g", Prefixes: []string{"t"}})),
	}
	publish := func(more int) {
		for end := count + more; count < end; count++ {
			number := []byte(fmt.Sprint(count))
			is(t, client.PublishUnacked(ctx, "t", number, make([]byte, 1000)), nil)
		}
	}
	publish(2000)
	seen := make(chan bool, 100_000)
	for _, reader := range readers {
		known := map[string]bool{}
		go reader.Each(ctx, func(message zmesh.Message) error {
			seen <- known[string(message.Body[0])]
			known[string(message.Body[0])] = true
			return nil
		})
	}
	stopped := background(func() error { mesh.Nodes[0].Stop(); return nil })
	until(t, "the stop", func() bool { publish(10); return len(stopped) > 0 })
	is(t, client.Flush(ctx), nil)
	for i := 0; i < count*len(readers); i++ {
		equal(t, receive(t, seen), false)
	}
	for _, reader := range readers {
		reader.Drain()
		is(t, errorOf(reader.Next(ctx)), zmesh.ErrClosed)
	}
}

func TestCallAllHasTheReplyOrErrorOfEachWorker(t *testing.T) {
	t.Parallel()
	client := zmeshtest.Start(t, 1).Client()
	go client.Serve(ctx, "s", 1, echo)
	go client.Serve(ctx, "s", 1, func(context.Context, zmesh.Body) (zmesh.Body, error) {
		panic("no")
	})
	until(t, "both answers", func() bool {
		replies, _ := client.CallAll(ctx, "s", []byte("a"))
		hasReply, hasFailure := false, false
		for _, it := range replies {
			hasReply = hasReply || it.Body.String() == "a"
			hasFailure = hasFailure || errors.Is(it.Err, zmesh.ErrFailed)
		}
		return hasReply && hasFailure
	})
}

func TestStickyGroupsDelaysAndEvents(t *testing.T) {
	t.Parallel()
	mesh, tasks := zmeshtest.Start(t, 1), make(chan zmesh.Task, 10)
	client := mesh.Client()
	collect := func(_ context.Context, task zmesh.Task) error { tasks <- task; return nil }
	group := zmesh.Group{Name: "g", Prefixes: []string{"a."}, Sticky: true}
	go client.WorkGroup(ctx, group, 2, collect)
	until(t, "the group", func() bool { return must(client.Publish(ctx, "a.b", []byte("c"))) > 0 })
	task := receive(t, tasks)
	equal(t, fmt.Sprintln(task.Topic, task.Body, task.Delivery), "a.b c 1\n")

	is(t, client.PushWith(ctx, "q", zmesh.PushOptions{Delay: time.Hour}, []byte("later")), nil)
	is(t, client.Push(ctx, "q", []byte("now")), nil)
	go client.Work(ctx, "q", 1, collect)
	equal(t, receive(t, tasks).Body.String(), "now")

	events := must(client.Subscribe(ctx, "$zmesh.event.node.leaving"))
	is(t, client.PublishUnacked(ctx, "last"), nil)
	mesh.Nodes[0].Stop()
	must(events.Next(ctx))
	is(t, client.Close(), nil)
}
