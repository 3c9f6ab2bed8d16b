// The application of the test of operations. chaos-tests/clients/operations/shop.py is the same in
// Python, and describes its arguments, its input and its output.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"zmesh"
)

const (
	// A worker has room for all jobs that are open at once, so none has to wait.
	jobsAtOnce, concurrency = 4, 16
	// Together they exceed what a node buffers for one connection.
	reports, reportBytes = 80, 100_000
)

type shop struct {
	*zmesh.Client
	instance, own, peer string
	jobTime, pause      time.Duration
	sent                atomic.Uint64
	isClosed            atomic.Bool
	traffic             sync.WaitGroup
}

func main() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	ctx, stop := context.WithCancel(context.Background())
	s := &shop{Client: must(zmesh.Connect(ctx, ""))}
	s.instance, s.own, s.peer = os.Args[1], os.Args[2], os.Args[3]
	s.jobTime = must(time.ParseDuration(os.Args[4] + "s"))
	s.pause = must(time.ParseDuration(os.Args[5] + "s"))
	go must(s.Subscribe(ctx, "news.")).Each(context.Background(), func(news zmesh.Message) error {
		record("received", "news", news.Body.String(), "")
		return nil
	})
	var workers sync.WaitGroup
	spawn(&workers, func() { check(s.Serve(ctx, "price."+s.own, concurrency, price)) })
	orders := zmesh.Group{Name: s.own, Prefixes: []string{"order." + s.own}}
	spawn(&workers, func() { check(s.WorkGroup(ctx, orders, concurrency, s.handler("order"))) })
	for _, kind := range []string{"task", "job", "report"} {
		queue, handler := kind+"."+s.own, s.handler(kind)
		spawn(&workers, func() { check(s.Work(ctx, queue, concurrency, handler)) })
	}
	record("ready", "-", "-", "")
	go s.obey(ctx)
	<-signals
	s.endTraffic()
	stop()
	workers.Wait()
	check(s.Close())
}

func price(_ context.Context, request zmesh.Body) (zmesh.Body, error) {
	record("received", "call", request.String(), "")
	return request, nil
}

func (s *shop) handler(kind string) zmesh.TaskHandler {
	return func(_ context.Context, task zmesh.Task) error {
		if record("received", kind, string(task.Body[0]), ""); kind == "job" {
			time.Sleep(s.jobTime)
			record("finished", kind, string(task.Body[0]), "")
		}
		return nil
	}
}

func (s *shop) obey(ctx context.Context) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		switch lines.Text() {
		case "open":
			spawn(&s.traffic, func() { s.trade(ctx) })
			spawn(&s.traffic, func() { s.countStock(ctx) })
		case "reports":
			for range reports {
				s.begin(ctx, "report")
			}
		default:
			s.endTraffic()
		}
	}
}

func (s *shop) endTraffic() {
	s.isClosed.Store(true)
	s.traffic.Wait()
	record("closed", "-", "-", "")
}

// No operation waits for an earlier operation, so a stall delays all of its time.
func (s *shop) trade(ctx context.Context) {
	for nextJob := time.Now(); !s.isClosed.Load(); time.Sleep(s.pause) {
		for _, kind := range []string{"call", "task", "order", "news"} {
			s.begin(ctx, kind)
		}
		if time.Now().After(nextJob) {
			nextJob = time.Now().Add(s.jobTime / jobsAtOnce)
			s.begin(ctx, "job")
		}
	}
}

func (s *shop) begin(ctx context.Context, kind string) {
	id := s.announce(kind)
	wait := s.send(ctx, kind, id)
	spawn(&s.traffic, func() { conclude(kind, id, wait()) })
}

func (s *shop) send(ctx context.Context, kind, id string) (wait func() error) {
	name, body := kind+"."+s.peer, []byte(id)
	switch kind {
	case "call":
		return func() error {
			reply, err := s.Call(ctx, "price."+s.peer, body)
			if err == nil && reply.String() != id {
				return fmt.Errorf("the reply is %q", reply)
			}
			return err
		}
	case "order":
		return s.PublishAsync(ctx, name, zmesh.PublishOptions{}, body).Wait
	case "news":
		return s.PublishAsync(ctx, "news."+s.own, zmesh.PublishOptions{}, body).Wait
	case "report":
		return s.PushAsync(ctx, name, zmesh.PushOptions{}, body, make([]byte, reportBytes)).Wait
	}
	return s.PushAsync(ctx, name, zmesh.PushOptions{}, body).Wait
}

// Each get must return the last write, and the catalogue from the first day.
func (s *shop) countStock(ctx context.Context) {
	for topic := "stock." + s.instance; !s.isClosed.Load(); time.Sleep(s.pause) {
		written := s.announce("set")
		_, writeErr := s.Publish(ctx, topic, []byte(written))
		conclude("set", written, writeErr)
		id := s.announce("get")
		values, err := s.Values(ctx, "stock.")
		if err == nil && values["stock.catalogue"] == nil {
			err = errors.New("the catalogue is missing")
		} else if err == nil && writeErr == nil && values[topic].String() != written {
			err = fmt.Errorf("%q instead of %q", values[topic], written)
		}
		conclude("get", id, err)
	}
}

func (s *shop) announce(kind string) (id string) {
	id = fmt.Sprintf("%s/%d", s.instance, s.sent.Add(1)-1)
	record("sent", kind, id, "")
	return id
}

func conclude(kind, id string, err error) {
	if err != nil {
		record("failed", kind, id, err.Error())
	} else {
		record("answered", kind, id, "")
	}
}

func record(event, kind, id, text string) {
	fmt.Printf("%.4f %s %s %s %s\n", float64(time.Now().UnixMicro())/1e6, event, kind, id, text)
}

func spawn(group *sync.WaitGroup, run func()) {
	group.Go(func() {
		run()
	})
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
