// Pushes each line of its input into the queue "downloads", and loses none when nodes fail.
// It exits with 0 when all are acked. Run a mesh (`zmesh dev`) and job_worker, then:
//
//	echo http://127.0.0.1:5555/metrics | go run ./acked_pusher [HOST:PORT ...]
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"zmesh"
)

func main() {
	ctx := context.Background()
	client, err := zmesh.Connect(ctx, strings.Join(os.Args[1:], ","))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		if err := client.Push(ctx, "downloads", lines.Bytes()); err != nil {
			log.Fatal(err)
		}
		fmt.Println("acked", lines.Text())
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
}
