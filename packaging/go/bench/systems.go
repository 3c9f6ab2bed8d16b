// The two systems, each with its servers and two clients.

package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"zmesh"
	"zmesh/zmeshtest"
)

var ctx = context.Background()

type servers struct {
	commands []*exec.Cmd
	folder   string
}

func (s *servers) start(command *exec.Cmd) {
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(command.Start())
	s.commands = append(s.commands, command)
}

func (s *servers) end() {
	for _, command := range s.commands {
		command.Process.Kill()
		command.Wait()
	}
	os.RemoveAll(s.folder)
}

type zmeshSystem struct{ sender, receiver *zmesh.Client }

func startZmesh(running *servers) system {
	var addresses [3]string
	flags := []string{"node", "--port=0"}
	for i := range addresses {
		command := zmeshtest.Command(append(flags, fmt.Sprint("--name=node", i))...)
		output := bufio.NewReader(must(command.StdoutPipe()))
		running.start(command)
		var name, gossip string
		must(fmt.Fscanf(output, "ready name=%s client=%s gossip=%s", &name, &addresses[i], &gossip))
		flags = append(flags, "--seed="+gossip)
	}
	connect := func(node string) *zmesh.Client {
		return must(zmesh.Connect(ctx, node, zmesh.WithEventHandler(nil)))
	}
	return zmeshSystem{connect(addresses[0]), connect(addresses[1])}
}

func (z zmeshSystem) subscribe(topic string, onMessage func()) {
	subscription := must(z.receiver.Subscribe(ctx, topic))
	go subscription.Each(ctx, func(zmesh.Message) error { onMessage(); return nil })
}

func (z zmeshSystem) publish(topic string) { check(z.sender.PublishUnacked(ctx, topic, payload)) }

func (z zmeshSystem) serve(service string) {
	echo := func(_ context.Context, request zmesh.Body) (zmesh.Body, error) { return request, nil }
	go z.receiver.Serve(ctx, service, callers, echo)
	retry(func() (zmesh.Body, error) { return z.sender.Call(ctx, service) })
}

func (z zmeshSystem) call(service string) { must(z.sender.Call(ctx, service, payload)) }

func (z zmeshSystem) createQueue(string) {}

func (z zmeshSystem) push(queue string) func() {
	pending := z.sender.PushAsync(ctx, queue, zmesh.PushOptions{}, payload)
	return func() { check(pending.Wait()) }
}

type natsSystem struct {
	sender, receiver *nats.Conn
	streams          jetstream.JetStream
}

func startNats(running *servers) system {
	var ports, routes [3]string
	for i := range ports {
		ports[i], routes[i] = freePort(), "nats://127.0.0.1:"+freePort()
	}
	running.folder = must(os.MkdirTemp("", "zmesh-bench-"))
	for i, port := range ports {
		running.start(exec.Command("nats-server",
			"--addr=127.0.0.1", "--port="+port, "--name=n"+port,
			"--jetstream", "--store_dir="+running.folder+"/"+port, "--cluster_name=bench",
			"--cluster="+routes[i], "--routes="+strings.Join(routes[:], ",")))
	}
	connect := func(port string) *nats.Conn {
		return retry(func() (*nats.Conn, error) { return nats.Connect("127.0.0.1:" + port) })
	}
	sender := connect(ports[0])
	fmt.Printf("NATS %s, nats.go %s\n", sender.ConnectedServerVersion(), nats.Version)
	streams := must(jetstream.New(sender, jetstream.WithDefaultTimeout(time.Second)))
	n := natsSystem{sender, connect(ports[1]), streams}
	n.createQueue("ready")
	return n
}

func (n natsSystem) subscribe(topic string, onMessage func()) {
	must(n.receiver.Subscribe(topic, func(*nats.Msg) { onMessage() }))
	// When a later subscription works, the sender's server knows this subscription, too.
	n.serve(topic + "-ready")
}

func (n natsSystem) publish(topic string) { check(n.sender.Publish(topic, payload)) }

func (n natsSystem) serve(service string) {
	must(n.receiver.QueueSubscribe(service, "workers", func(it *nats.Msg) { it.Respond(it.Data) }))
	retry(func() (*nats.Msg, error) { return n.sender.Request(service, nil, time.Second) })
}

func (n natsSystem) call(service string) { must(n.sender.Request(service, payload, time.Minute)) }

func (n natsSystem) createQueue(queue string) {
	config := jetstream.StreamConfig{
		Name:      queue,
		Retention: jetstream.WorkQueuePolicy,
		Storage:   jetstream.MemoryStorage,
		Replicas:  2,
	}
	retry(func() (jetstream.Stream, error) { return n.streams.CreateStream(ctx, config) })
	retry(func() (*jetstream.PubAck, error) { return n.streams.Publish(ctx, queue, payload) })
}

func (n natsSystem) push(queue string) func() {
	future := must(n.streams.PublishAsync(queue, payload))
	return func() {
		select {
		case <-future.Ok():
		case err := <-future.Err():
			panic(err)
		}
	}
}

func freePort() string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	return fmt.Sprint(listener.Addr().(*net.TCPAddr).Port)
}

func retry[T any](attempt func() (T, error)) T {
	for begin := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if value, err := attempt(); err == nil || time.Since(begin) > 30*time.Second {
			return must(value, err)
		}
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
