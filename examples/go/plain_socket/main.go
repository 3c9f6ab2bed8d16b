// Uses a plain ZeroMQ socket instead of the library, and so needs cgo and libzmq. It receives each
// rate from two nodes and prints it once. Run `publisher`, and then in this folder:
//
//	go run . [tcp://127.0.0.1:5565 tcp://127.0.0.1:5575]
package main

import (
	"fmt"
	"log"
	"os"

	zmq "github.com/pebbe/zmq4"
)

func main() {
	nodes := os.Args[1:]
	if len(nodes) == 0 {
		nodes = []string{"tcp://127.0.0.1:5565", "tcp://127.0.0.1:5575"}
	}
	socket, err := zmq.NewSocket(zmq.SUB)
	check(err)
	// The kernel detects a lost host, after 5 s.
	check(socket.SetTcpKeepalive(1))
	check(socket.SetTcpKeepaliveIdle(2))
	check(socket.SetTcpKeepaliveIntvl(1))
	check(socket.SetTcpKeepaliveCnt(3))
	for _, node := range nodes {
		check(socket.Connect(node))
	}
	check(socket.SetSubscribe("FOREX."))
	// The ids of the last 100,000 messages.
	seen, oldestFirst := map[string]bool{}, []string{}
	for {
		message, err := socket.RecvMessage(0)
		check(err)
		if len(message) != 3 || seen[message[2]] {
			continue
		}
		seen[message[2]] = true
		oldestFirst = append(oldestFirst, message[2])
		if len(oldestFirst) > 100_000 {
			delete(seen, oldestFirst[0])
			oldestFirst = oldestFirst[1:]
		}
		fmt.Println(message[0], message[1])
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
