// Tests of the parts that need no socket.

package zmesh

import (
	"bytes"
	"context"
	"errors"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"zmesh/internal/zmtp"
)

func TestAddressesHaveTheFormsOfTheCommands(t *testing.T) {
	for given, expected := range map[string]string{
		"a": "a:5555", "tcp://a:1": "a:1", "::1": "[::1]:5555", "[::1]": "[::1]:5555",
		"[::1]:1": "[::1]:1", "http://a:1/": "a:1", "https://a": "a:443", "ipc:///a": "ipc:///a",
		"": "", "5555": "", "a:b": "", ":1": "", "a:70000": "", "udp://a:1": "", "a/b": "",
	} {
		parsed, ok := parseAddress(given)
		if ok != (expected != "") || ok && parsed.String() != expected {
			t.Errorf("%q is %v, %t", given, parsed, ok)
		}
	}
}

func TestWatchersReconcileLikeThoseOfTheOtherLibraries(t *testing.T) {
	text, err := os.ReadFile("../../node/client/tests/snapshots.txt")
	if !bytes.Contains(text, []byte(" -> ")) {
		t.Fatal("no cases were found:", err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if script, expected, ok := strings.Cut(line, " -> "); ok && reconcile(script) != expected {
			t.Errorf("%s, but got %s", line, reconcile(script))
		}
	}
}

func reconcile(script string) string {
	var seen []string
	r := newReconciler(true, func(change Change) {
		if change.Kind == CaughtUp {
			seen = append(seen, "mark")
		} else {
			seen = append(seen, change.Topic+"="+change.Value.String())
		}
	})
	for word := range strings.FieldsSeq(script) {
		if term, err := strconv.ParseUint(word, 10, 64); err == nil {
			r.handleSource(source{term: term})
		} else if topic, value, ok := strings.Cut(word, "="); ok {
			r.handleValue(Message{topic, Text(value)})
		} else if word == "ready" {
			r.handleReady(true)
		} else if r.handleMark(word) {
			seen = append(seen, "ask")
		}
	}
	return strings.Join(seen, " ")
}

// connectToNothing gives a link a connection without goroutines.
func connectToNothing(l *link) {
	socket, _ := net.Pipe()
	socket.Close()
	c := &conn{socket: socket, direct: newDirectWriter(socket), limits: zmtp.Widest}
	c.state, c.hasDeadlines = stateReady, true
	l.isStarted, l.isSearching, l.current, l.conns = true, true, c, append(l.conns, c)
	l.protocol.handleConnect(c)
}

// play passes a message with spaces between its frames, or a command that begins with "!".
func play(l *link, line string) {
	item := zmtp.Item{Frames: bytes.Split([]byte(strings.TrimPrefix(line, "!")), []byte(" "))}
	item.IsCommand = strings.HasPrefix(line, "!") && len(item.Frames) == 2
	if line == "" {
		l.tick()
	} else if len(l.conns) > 0 {
		l.receive(l.conns[0], []zmtp.Item{item}, nil)
		l.step()
	}
}

func newTestInbox(c *Client, isWatcher bool) *inbox {
	in := c.newInbox([]string{"a"}, "name", isWatcher)
	in.addFeeds("SUB", 2)
	connectToNothing(in.feeds[0].link)
	connectToNothing(in.feeds[1].link)
	return in
}

func TestALaterTermWaitsForTheEndOfTheEarlierTermOrForItsSilence(t *testing.T) {
	c, _ := New("unused")
	defer c.Close()
	for _, end := range []string{"$zmesh.term ", "\n\n\n"} {
		in := newTestInbox(c, false)
		first, second := in.feeds[0].link, in.feeds[1].link
		play(first, "$zmesh.term 1")
		play(second, "$zmesh.term 2")
		play(second, "new")
		for line := range strings.SplitSeq("old\n"+end, "\n") {
			play(first, line)
		}
		if all := in.unread.all(); len(all) != 2 || all[0].Topic != "old" {
			t.Errorf("after %q: %v", end, all)
		}
	}
}

func TestAStalledFollowerWarnsOnceAndAStandbyDoesNot(t *testing.T) {
	var events []Event
	c, _ := New("unused", WithEventHandler(func(event Event) {
		if event.Kind == EventWarning {
			events = append(events, event)
		}
	}))
	standby := newTestInbox(c, false).feeds[1]
	standby.fail([]*Error{newError(ErrTimeout, "refused")}, 0)
	connectToNothing(c.reads.link)
	follower, _ := c.Follow(context.Background(), "t", "c0")
	for range 3 * stalledTicks {
		play(c.reads.link, "$zmesh.error busy reason "+follower.read.id)
		c.reads.tick()
	}
	if c.Close(); len(events) != 1 || !strings.Contains(events[0].String(), "busy: reason") {
		t.Fatal(events)
	}
}

func TestHandlersAreCancelledOnlyWhenAllOfThemHang(t *testing.T) {
	c, _ := New("unused", WithEventHandler(nil))
	defer c.Close()
	service := role{subjects: [][]string{{"s"}}, credit: 2, isService: true}
	w := newWorker(c.ctx, c, service, nil, func() {})
	w.runners.isWaking = true
	connectToNothing(w.link)
	begin := func() *job {
		w.accept(w.registrations[w.current], "1 600000 600000", nil)
		return w.beginJob()
	}
	check := func(j *job, expected error, what string) {
		if w.checkDeadlines(); j.ctx.Err() != expected {
			t.Fatalf("%s, the context has %v", what, j.ctx.Err())
		}
	}
	first := begin()
	first.hungAt = time.Now()
	check(first, nil, "with room for another handler")
	second := begin()
	check(first, nil, "beside a handler that is in time")
	second.hungAt = time.Now()
	check(first, context.Canceled, "when all hang")
	w.removeJob(first)
	check(begin(), nil, "for a later request")
}

func TestANodeThatStaysAwayAfterItsDrainIsLogged(t *testing.T) {
	var lines strings.Builder
	c, _ := New("unused", WithLogger(log.New(&lines, "", 0)))
	for _, state := range []State{StateReady, StateLeaving, StateDisconnected} {
		c.health.report(c.calls.link, Status{State: state, Reason: "why"})
	}
	c.health.tick()
	c.log("a minute passes")
	c.health.awaySince = time.Now().Add(-restartTime)
	c.health.tick()
	c.health.report(c.calls.link, Status{State: StateReady, Reason: "back"})
	c.Close()
	const expected = "zmesh: leaving: why\na minute passes\n" +
		"zmesh: disconnected: why\nzmesh: ready: back\n"
	if lines.String() != expected {
		t.Fatal(lines.String())
	}
}

func TestTheCallersTimeoutKeepsItsKindIfTheNodeAnswersFirst(t *testing.T) {
	for _, answer := range []string{"$zmesh.error timeout text 1", "$zmesh.replied 1 0 1"} {
		c, _ := New("unused", WithEventHandler(nil))
		connectToNothing(c.calls.link)
		op := c.calls.prepare(context.Background(), nil, "$zmesh.request-all", "1", "s")
		op.parts = new(parts)
		op.begin().deadline = time.Now().Add(-time.Second)
		play(c.calls.link, answer)
		c.calls.tick()
		if c.Close(); !errors.Is(op.err, context.DeadlineExceeded) {
			t.Errorf("after %q: %v", answer, op.err)
		}
	}
}

// FuzzMessages passes any messages to each kind of link.
func FuzzMessages(f *testing.F) {
	for _, seed := range []string{
		"$zmesh.reply 1 a\n$zmesh.no-reply 1 failed b\n$zmesh.replied 1 1 2",
		"$zmesh.error busy text 1 full\n\n$zmesh.error timeout text 1\n\n$zmesh.pushed 1",
		"\x00abcd $zmesh.value a b\n$zmesh.notice leaving\n$zmesh.notice closed",
		"7 a\n7.1 a\n$zmesh.error time_limit text 7.1\n$zmesh.subscribed a b new\n$zmesh.synced 1",
		"$zmesh.term 1\n$zmesh.current begin\na 1\n$zmesh.current complete\n$zmesh.ready a",
		"$zmesh.denied a ab\n$zmesh.dropped 1 full\n!PING 1234\n!PONG 12345678",
		"\x01$zmesh.closing\nok c2 c1 2 a b\ngap c3",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, script string) {
		c, _ := New("unused", WithEventHandler(nil))
		defer c.Close()
		w := newWorker(c.ctx, c, role{subjects: [][]string{{"q"}}, credit: 1}, nil, func() {})
		w.runners.isWaking, w.isService = true, len(script)%2 == 0
		links := []*link{w.link, c.publisher.link, c.calls.link, c.acks.link, c.gets.link}
		for _, l := range links {
			connectToNothing(l)
		}
		for lane, id := range map[*lane]string{c.calls: "1", c.acks: "1", c.gets: "\x00abcd"} {
			for _, queue := range []string{"", "q", "q"} {
				op := lane.prepare(context.Background(), nil, "command", id)
				op.queue, op.parts = queue, new(parts)
				op.begin()
			}
		}
		subscriber, watcher := newTestInbox(c, false), newTestInbox(c, true)
		if subscriber.isConsumer = len(script)%3 == 0; len(script)%5 == 0 {
			subscriber.drain()
		}
		for line := range strings.SplitSeq(script, "\n") {
			either := watcher.feeds[len(line)%2].link
			for _, l := range append(links, subscriber.feeds[0].link, either) {
				play(l, line)
			}
			if w.canBegin() {
				if j := w.beginJob(); j != nil {
					j.task()
				}
			}
			new(Follower).addPage(bytes.Split([]byte(line), []byte(" ")), nil)
		}
	})
}
