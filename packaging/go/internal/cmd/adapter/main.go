// The adapter of the Go client for the shared scenarios.
// chaos-tests/clients/scenarios/clients.py describes its operations.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"zmesh"
)

const pause = 20 * time.Millisecond

// window is the most open operations of a series without a count.
const window = 20

type operation struct {
	client     *zmesh.Client
	number     int
	verb, name string
	keys       map[string]string
}

// listener is the operation `events`.
var listener atomic.Pointer[operation]

func main() {
	buffer, _ := strconv.Atoi(os.Getenv("PUBLISH_BUFFER"))
	client, err := zmesh.New("",
		zmesh.WithName(os.Getenv("CLIENT_NAME")),
		zmesh.WithPublishBuffer(buffer),
		zmesh.WithEventHandler(tellEvent),
		zmesh.WithLogger(log.Default()),
	)
	if err != nil {
		log.Fatal(err)
	}
	workers, stop := context.WithCancel(context.Background())
	defer stop()
	var cancels []context.CancelFunc
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Split(lines.Text(), " ")
		o := operation{client: client, number: len(cancels), verb: words[1]}
		o.keys = map[string]string{}
		for _, word := range words[2:] {
			key, value, _ := strings.Cut(word, "=")
			o.keys[key] = value
		}
		parent := context.Background()
		switch o.name = o.keys["name"]; o.verb {
		case "serve", "work":
			parent = workers
		case "stop":
			if o.keys["grace"] == "" {
				stop()
			}
		case "events":
			listener.Store(&o)
		case "cancel":
			cancels[o.count("number", 0)]()
		}
		ctx, cancel := context.WithCancel(parent)
		cancels = append(cancels, cancel)
		go o.run(ctx)
	}
}

// An event names no worker, and a scenario that waits for an event has only one.
func tellEvent(event zmesh.Event) {
	switch event.Kind {
	case zmesh.EventJoined:
		operation{}.tell("joined", "")
	case zmesh.EventGroupNew:
		operation{}.tell("group", "new")
	case zmesh.EventGroupContinued:
		operation{}.tell("group", "continued")
	case zmesh.EventStatus:
		tellListener("status", event.Status().State)
	case zmesh.EventGap:
		tellListener("gap", event.Prefix)
	}
}

func tellListener(event string, text any) {
	if o := listener.Load(); o != nil {
		o.tell(event, text)
	}
}

func (o operation) run(ctx context.Context) {
	limited := ctx
	if timeout := o.seconds("timeout"); timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	var result any
	var err error
	if o.verb == "follow" {
		result, err = "", o.follow(limited, ctx)
	} else {
		result, err = o.perform(limited)
	}
	if err == nil {
		o.tell("ok", result)
	} else if failure, ok := errors.AsType[*zmesh.Error](err); ok {
		o.tell("id", failure.RequestID)
		o.tell("error", failure.Code+" "+failure.Text)
	}
}

func (o operation) perform(ctx context.Context) (any, error) {
	client, body := o.client, []byte(o.keys["body"])
	push := zmesh.PushOptions{IdempotencyKey: o.keys["key"], ID: o.keys["id"]}
	switch o.verb {
	case "call":
		options := zmesh.CallOptions{AttemptTimeout: o.seconds("deadline")}
		reply, err := client.CallWith(ctx, o.name, options, body)
		return last(reply), err
	case "push":
		return "", client.PushWith(ctx, o.name, push, body)
	case "track":
		return client.PushTracked(ctx, o.name, push, body)
	case "revoke":
		return client.Cancel(ctx, o.name, string(body))
	case "publish":
		options := zmesh.PublishOptions{IdempotencyKey: o.keys["key"], ID: o.keys["id"]}
		return client.PublishWith(ctx, o.name, options, body)
	case "unacked":
		return "", o.publishUnacked(ctx)
	case "flush":
		return "", client.Flush(ctx)
	case "burst":
		for number := 0; number < o.count("count", 1); number++ {
			o.begin(ctx, o.body(number))
		}
		return "", client.Close()
	case "series":
		return o.series(ctx)
	case "get":
		return o.get(ctx)
	case "value":
		value, err := client.Value(ctx, o.name)
		if errors.Is(err, zmesh.ErrNoValue) {
			return "none", nil
		}
		return last(value), err
	case "delete":
		return "", client.Delete(ctx, o.name)
	case "subscribe":
		return "", o.subscribe(ctx)
	case "watch":
		return "", o.watch(ctx)
	case "serve":
		return "", o.serve(ctx)
	case "work":
		return "", o.work(ctx)
	case "stop":
		return "", o.shutDown(ctx)
	case "status":
		status := client.Status()
		return fmt.Sprint(status.State, " ", status.Reason), nil
	case "events":
		<-ctx.Done()
		return "", ctx.Err()
	case "fixture":
		return passRestarts(ctx, o.name, body)
	case "cancel":
		return "", nil
	}
	panic("unknown operation " + o.verb)
}

func (o operation) publishUnacked(ctx context.Context) error {
	for number := 0; number < o.count("count", 1); number++ {
		if err := o.client.PublishUnacked(ctx, o.name, o.body(number)); err != nil {
			return err
		}
	}
	if o.keys["unflushed"] != "" {
		return nil
	}
	return o.client.Flush(ctx)
}

func (o operation) series(ctx context.Context) (count int, err error) {
	var waits []func() error
	for limit := o.count("count", -1); count != limit; count++ {
		if limit < 0 {
			if len(waits) == window {
				if failure := waits[0](); failure != nil {
					err = failure
				}
				waits = waits[1:]
			}
			if time.Sleep(pause); isGateOpen() {
				break
			}
		}
		waits = append(waits, o.begin(ctx, o.body(count)))
	}
	for _, wait := range waits {
		if failure := wait(); failure != nil {
			err = failure
		}
	}
	return count, err
}

func (o operation) begin(ctx context.Context, body []byte) (wait func() error) {
	switch o.keys["of"] {
	case "push":
		return o.client.PushAsync(ctx, o.name, zmesh.PushOptions{}, body).Wait
	case "publish":
		return o.client.PublishAsync(ctx, o.name, zmesh.PublishOptions{}, body).Wait
	}
	done := make(chan error, 1)
	go func() {
		_, err := o.client.Call(ctx, o.name, body)
		done <- err
	}()
	return func() error { return <-done }
}

func (o operation) get(ctx context.Context) (string, error) {
	values, err := o.client.Values(ctx, o.name)
	var pairs []string
	for topic, value := range values {
		pairs = append(pairs, topic+"="+last(value))
	}
	sort.Strings(pairs)
	return strings.Join(pairs, " "), err
}

func (o operation) subscribe(ctx context.Context) error {
	subscription, err := o.client.SubscribeMany(ctx, strings.Split(o.name, ",")...)
	if err != nil {
		return err
	}
	defer subscription.Close()
	if o.tell("ready", ""); o.keys["drain"] != "" {
		awaitGate(ctx)
		subscription.Drain()
	}
	return subscription.Each(ctx, func(message zmesh.Message) error {
		o.tell("message", last(message.Body))
		o.tell("dropped", subscription.Dropped())
		return nil
	})
}

func (o operation) watch(ctx context.Context) error {
	watcher, err := o.client.Watch(ctx, o.name)
	if err != nil {
		return err
	}
	defer watcher.Close()
	return watcher.Each(ctx, func(change zmesh.Change) error {
		switch change.Kind {
		case zmesh.Updated:
			o.tell("value", change.Topic+"="+last(change.Value))
		case zmesh.Deleted:
			o.tell("deleted", change.Topic)
		case zmesh.CaughtUp:
			o.tell("current", "")
		}
		return nil
	})
}

func (o operation) follow(start, ctx context.Context) error {
	follower, err := o.client.Follow(start, o.name, zmesh.Cursor(o.keys["after"]))
	if err != nil {
		return err
	}
	defer follower.Close()
	o.tell("ready", follower.Cursor())
	return follower.Each(ctx, func(entry zmesh.Entry) error {
		if entry.Gap {
			o.tell("gap", entry.Cursor)
		} else {
			o.tell("entry", string(entry.Cursor)+" "+last(entry.Body))
		}
		return nil
	})
}

func (o operation) body(number int) []byte {
	body := strconv.Itoa(number)
	if padding := o.count("size", 0) - len(body); padding > 0 {
		body += strings.Repeat(" ", padding)
	}
	return []byte(body)
}

func (o operation) count(key string, fallback int) int {
	if count, err := strconv.Atoi(o.keys[key]); err == nil {
		return count
	}
	return fallback
}

func (o operation) seconds(key string) time.Duration {
	duration, _ := time.ParseDuration(o.keys[key] + "s")
	return duration
}

func (o operation) tell(event string, text any) { fmt.Println(o.number, event, text) }

func isGateOpen() bool {
	_, err := os.Stat(os.Getenv("GATE"))
	return err == nil
}

func awaitGate(ctx context.Context) error {
	for !isGateOpen() {
		if time.Sleep(pause); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

func last(body zmesh.Body) string { return strings.TrimSpace(string(body.Frame(len(body) - 1))) }
