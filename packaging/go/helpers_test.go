// Assertions, and a node whose messages a test chooses.

package zmesh_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"zmesh"
	"zmesh/internal/zmtp"
)

// The longest wait for anything.
const patience = 45 * time.Second

var ctx = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func is(t *testing.T, err, expected error) {
	t.Helper()
	if !errors.Is(err, expected) {
		t.Fatalf("got the error %v instead of %v", err, expected)
	}
}

func equal[T comparable](t *testing.T, value, expected T) {
	t.Helper()
	if value != expected {
		t.Fatalf("got %v instead of %v", value, expected)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func receive[T any](t *testing.T, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(patience):
		t.Fatal("nothing has arrived")
	}
	return value
}

func until(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for begin := time.Now(); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Since(begin) > patience {
			t.Fatal("waited in vain for", what)
		}
	}
}

func background(run func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- run() }()
	return result
}

func contains(t *testing.T, value any, part string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(value), part) {
		t.Fatalf("%q lacks %q", fmt.Sprint(value), part)
	}
}

// events returns the option for a client, and the channel for its events of one kind.
func events(kind zmesh.EventKind) (zmesh.Option, chan zmesh.Event) {
	seen := make(chan zmesh.Event, 1000)
	return zmesh.WithEventHandler(func(event zmesh.Event) {
		if event.Kind == kind {
			seen <- event
		}
	}), seen
}

// A fake is a connection of a scripted node. It answers only PINGs and $zmesh.notices by itself.
type fake struct {
	net.Conn
	t        *testing.T
	messages chan string
}

// scripted returns a client of two nodes, and a function that waits for its next connection.
func scripted(t *testing.T, options ...zmesh.Option) (*zmesh.Client, func() *fake) {
	return scriptedWith(t, nil, options...)
}

var withFeatures = map[string]string{"X-Features": "unknown deadlines serial"}

// scriptedWith takes the properties of the nodes' handshake.
func scriptedWith(
	t *testing.T, properties map[string]string, options ...zmesh.Option,
) (*zmesh.Client, func() *fake) {
	t.Parallel()
	var addresses []string
	used := make(chan *fake, 100)
	for len(addresses) < 2 {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		t.Cleanup(func() { listener.Close() })
		addresses = append(addresses, listener.Addr().String())
		go func() {
			for socket, err := listener.Accept(); err == nil; socket, err = listener.Accept() {
				go (&fake{socket, t, make(chan string, 10_000)}).run(properties, used)
			}
		}()
	}
	options = append([]zmesh.Option{zmesh.WithEventHandler(nil)}, options...)
	client := must(zmesh.New(strings.Join(addresses, ","), options...))
	t.Cleanup(func() { client.Close() })
	return client, func() *fake { t.Helper(); return receive(t, used) }
}

func (f *fake) run(properties map[string]string, used chan<- *fake) {
	defer close(f.messages)
	defer f.Close()
	_, err := zmtp.Handshake(f, properties, nil)
	for reader := zmtp.NewReader(f, nil, zmtp.Widest); err == nil; {
		var items []zmtp.Item
		items, err = reader.Read()
		for _, item := range items {
			switch text := zmesh.Body(item.Frames).String(); {
			case item.IsCommand:
				f.Write(zmtp.AppendCommand(nil, "PONG", item.Frames[1][2:]))
				// A client sends its first PING when it has chosen a connection.
				if used != nil {
					used <- f
					used = nil
				}
			case text == "$zmesh.notices":
				f.send("$zmesh.notice", "ready")
			case text == "crash now":
				return
			default:
				f.messages <- text
			}
		}
	}
}

func (f *fake) send(frames ...string) { f.Write(zmtp.AppendMessage(nil, frames, nil)) }

// expect checks the beginning and the end of the next message, and returns its second frame.
// It skips the registrations and reports that a worker repeats.
func (f *fake) expect(pattern string) (id string) {
	f.t.Helper()
	prefix, suffix, _ := strings.Cut(pattern, "*")
	for begin := time.Now(); ; {
		text := receive(f.t, f.messages)
		if strings.HasPrefix(text, prefix) && strings.HasSuffix(text, suffix) {
			return strings.Fields(text)[1]
		} else if !isRepeated(text) || time.Since(begin) > patience {
			f.t.Fatalf("got %q instead of %q", text, pattern)
		}
	}
}

// expectEnd checks that the client closes the connection without another outcome.
func (f *fake) expectEnd() {
	f.t.Helper()
	for text := receive(f.t, f.messages); text != ""; text = receive(f.t, f.messages) {
		if !isRepeated(text) {
			f.t.Fatalf("got %q instead of the end", text)
		}
	}
}

func isRepeated(message string) bool {
	for _, command := range []string{"$zmesh.work", "$zmesh.serve", "$zmesh.subscribe"} {
		if strings.HasPrefix(message, command) {
			return true
		}
	}
	return false
}
