// Compares the library on three nodes with nats.go on three NATS servers: `make go-performance`.
//
// Both systems run the same loops, in turns. The sender uses the first server, and the receiver the
// second. A message counts when it is received, and a task when two servers have it in memory.
package main

import (
	"flag"
	"fmt"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	callers = 100
	// A publisher is at most so many bursts ahead of its subscriber, so that neither system drops.
	burst, burstsAhead = 1000, 50
	// A round of pushes ends early rather than fill a queue.
	maxTasks = 90_000
)

var (
	rounds   = flag.Int("rounds", 15, "the number of rounds, whose median is printed")
	duration = flag.Duration("time", 300*time.Millisecond, "the time of each measurement")
	only     = flag.String("only", "", "run only the rows whose title has this text")
	payload  = make([]byte, 100)
)

// A system panics at any error.
type system interface {
	subscribe(topic string, onMessage func())
	publish(topic string)
	serve(service string)
	call(service string)
	createQueue(queue string)
	push(queue string) (wait func())
}

var measurements = []struct {
	title   string
	measure func(s system, name string) float64
}{
	{"messages a second", messageRate},
	{"requests a second, 100 callers", requestRate},
	{"time of one request, µs", requestTime},
	{"acked pushes a second, 1000 open", pushing(1000)},
	{"acked pushes a second, 1 open", pushing(1)},
}

func main() {
	flag.Parse()
	var running servers
	defer running.end()
	systems := []system{startZmesh(&running), startNats(&running)}
	fmt.Printf("%-34s %10s %10s %6s\n", "", "zmesh", "NATS", "ratio")
	for number, it := range measurements {
		if !strings.Contains(it.title, *only) {
			continue
		}
		var results [2][]float64
		for round := 0; round < *rounds; round++ {
			// Each name can have another owner or leader.
			name := fmt.Sprintf("bench-%d-%d-x", number, round)
			for i, s := range systems {
				results[i] = append(results[i], it.measure(s, name))
			}
		}
		own, other := median(results[0]), median(results[1])
		fmt.Printf("%-34s %10.0f %10.0f %6.2f\n", it.title, own, other, own/other)
	}
}

func messageRate(s system, topic string) float64 {
	ahead, received := make(chan struct{}, burstsAhead), 0
	s.subscribe(topic, func() {
		if received++; received%burst == 0 {
			<-ahead
		}
	})
	begin, sent := time.Now(), 0
	for ; time.Since(begin) < *duration; sent += burst {
		ahead <- struct{}{}
		for i := 0; i < burst; i++ {
			s.publish(topic)
		}
	}
	for i := 0; i < burstsAhead; i++ {
		ahead <- struct{}{}
	}
	return float64(sent) / time.Since(begin).Seconds()
}

func requestRate(s system, service string) float64 {
	s.serve(service)
	var count atomic.Int64
	var running sync.WaitGroup
	begin := time.Now()
	for i := 0; i < callers; i++ {
		running.Add(1)
		go func() {
			defer running.Done()
			for ; time.Since(begin) < *duration; count.Add(1) {
				s.call(service)
			}
		}()
	}
	running.Wait()
	return float64(count.Load()) / time.Since(begin).Seconds()
}

func requestTime(s system, service string) float64 {
	s.serve(service)
	var times []float64
	for begin := time.Now(); time.Since(begin) < *duration; {
		sent := time.Now()
		s.call(service)
		times = append(times, time.Since(sent).Seconds()*1e6)
	}
	return median(times)
}

func pushing(open int) func(system, string) float64 {
	return func(s system, queue string) float64 { return pushRate(s, queue, open) }
}

func pushRate(s system, queue string, open int) float64 {
	s.createQueue(queue)
	s.push(queue)()
	waits, begin, count := make(chan func(), open), time.Now(), 0
	for ; count < maxTasks && time.Since(begin) < *duration; count++ {
		if len(waits) == open {
			(<-waits)()
		}
		waits <- s.push(queue)
	}
	for len(waits) > 0 {
		(<-waits)()
	}
	return float64(count) / time.Since(begin).Seconds()
}

func median(values []float64) float64 {
	sort.Float64s(values)
	return values[len(values)/2]
}
