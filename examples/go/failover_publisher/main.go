// Publishes rates through one node, and switches to the next one when that node dies. Run a mesh
// (`zmesh dev`), then:
//
//	go run ./failover_publisher [tcp://127.0.0.1:5555 tcp://127.0.0.1:5565]
package main

import (
	"fmt"
	"log"
	"os"
	"time"

	zmq "github.com/pebbe/zmq4"
)

func main() {
	nodes := os.Args[1:]
	if len(nodes) == 0 {
		nodes = []string{"tcp://127.0.0.1:5555", "tcp://127.0.0.1:5565"}
	}
	start, number := time.Now().UnixNano(), 0
	for turn := 0; ; turn++ {
		socket, err := zmq.NewSocket(zmq.XPUB) // a PUB socket that also receives
		check(err)
		check(socket.SetImmediate(true))               // a lost connection ends its subscription
		check(socket.SetHeartbeatIvl(2 * time.Second)) // detects a lost host
		check(socket.SetLinger(0))
		check(socket.Connect(nodes[turn%len(nodes)]))
		// It receives 1 when the node subscribes to all topics, and 0 when the connection is lost.
		connected := receive(socket, time.Second) == "\x01"
		for connected {
			id := fmt.Sprintf("%d-%d", start, number)
			_, err := socket.SendMessage("FOREX.EURUSD", 10800+number, id)
			check(err)
			number++
			connected = receive(socket, 100*time.Millisecond) != "\x00"
		}
		check(socket.Close())
	}
}

// receive returns the next frame, or "" after the timeout.
func receive(socket *zmq.Socket, timeout time.Duration) string {
	poller := zmq.NewPoller()
	poller.Add(socket, zmq.POLLIN)
	ready, err := poller.Poll(timeout)
	check(err)
	if len(ready) == 0 {
		return ""
	}
	frame, err := socket.Recv(0)
	check(err)
	return frame
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
