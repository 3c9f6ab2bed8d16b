// Publishes rates with an ack, and loses none when a node dies. Run a mesh (`zmesh dev`), then:
//
//	go run ./publisher [127.0.0.1:5555 127.0.0.1:5565]
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"zmesh"
)

func main() {
	ctx := context.Background()
	client, err := zmesh.Connect(ctx, strings.Join(os.Args[1:], ","))
	for rate := 10800; err == nil; rate++ {
		// The second frame is an id, for subscribers with a plain socket at two nodes.
		body := zmesh.Text(fmt.Sprint(rate), fmt.Sprint(time.Now().UnixNano()))
		_, err = client.Publish(ctx, "FOREX.EURUSD", body...)
		time.Sleep(100 * time.Millisecond)
	}
	log.Fatal(err)
}
