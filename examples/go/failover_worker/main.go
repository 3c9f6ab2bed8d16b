// Serves "risk" at two nodes, and continues when one of them dies. Run a mesh (`zmesh dev`), then:
//
//	go run ./failover_worker [tcp://127.0.0.1:5565 tcp://127.0.0.1:5575]
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	zmq "github.com/pebbe/zmq4"
)

func main() {
	nodes := os.Args[1:]
	if len(nodes) == 0 {
		nodes = []string{"tcp://127.0.0.1:5565", "tcp://127.0.0.1:5575"}
	}
	socket, err := zmq.NewSocket(zmq.DEALER)
	check(err)
	check(socket.SetImmediate(true))               // queues nothing for a disconnected node
	check(socket.SetHeartbeatIvl(2 * time.Second)) // detects a lost host
	for _, node := range nodes {
		check(socket.Connect(node))
	}
	poller := zmq.NewPoller()
	poller.Add(socket, zmq.POLLIN)
	var registered time.Time
	for {
		if time.Since(registered) >= time.Second {
			// Register every second, because a node may have restarted. ZeroMQ alternates
			// between nodes.
			for range nodes {
				_, err := socket.SendMessage("$zmesh.serve", "risk", "10")
				check(err)
			}
			registered = time.Now()
		}
		ready, err := poller.Poll(time.Second)
		check(err)
		if len(ready) == 0 {
			continue
		}
		message, err := socket.RecvMessage(0)
		check(err)
		if message[0] == "$zmesh.error" {
			log.Printf("%s: %s", message[1], message[2])
			continue
		}
		_, err = socket.SendMessage(message[0], assess(message[1:]))
		check(err)
	}
}

func assess(order []string) string {
	amount, err := strconv.ParseUint(order[len(order)-1], 10, 32)
	if len(order) != 2 || err != nil {
		return "an order is [stock, amount]"
	}
	fmt.Println(order[0], amount)
	if amount > 1000 {
		return "too much"
	}
	return "ok"
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
