// Sends requests to "risk", and continues when one of its two nodes dies. Run `failover_worker`,
// then:
//
//	go run ./failover_request [tcp://127.0.0.1:5555 tcp://127.0.0.1:5565]
package main

import (
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	zmq "github.com/pebbe/zmq4"
)

func main() {
	nodes := os.Args[1:]
	if len(nodes) == 0 {
		nodes = []string{"tcp://127.0.0.1:5555", "tcp://127.0.0.1:5565"}
	}
	socket, err := zmq.NewSocket(zmq.REQ)
	check(err)
	check(socket.SetImmediate(true))               // queues nothing for a disconnected node
	check(socket.SetReqRelaxed(1))                 // can send the next request without a reply,
	check(socket.SetReqCorrelate(1))               // and then ignores a late one
	check(socket.SetHeartbeatIvl(2 * time.Second)) // detects a lost host
	for _, node := range nodes {
		check(socket.Connect(node))
	}
	poller := zmq.NewPoller()
	poller.Add(socket, zmq.POLLIN)
	for {
		_, err := socket.SendMessage("risk", "AAPL", "100")
		check(err)
		// A live node answers within 5 s, at least with an error.
		ready, err := poller.Poll(6 * time.Second)
		check(err)
		if len(ready) == 0 {
			fmt.Println("no answer")
			continue
		}
		answer, err := socket.RecvMessage(0)
		check(err)
		fmt.Println(strings.Join(answer, " "))
		time.Sleep(100 * time.Millisecond)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
