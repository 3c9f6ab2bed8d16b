// Publishes, subscribes, serves, calls and pushes. Run a mesh (`zmesh dev`), then:
//
//	go run ./tour
package main

import (
	"context"
	"fmt"
	"log"
	"strings"
	"time"

	"zmesh"
)

func main() {
	ctx := context.Background()
	client, err := zmesh.Connect(ctx, "") // ZMESH_NODE, or 127.0.0.1:5555
	check(err)

	prices, err := client.Subscribe(ctx, "STOCK.")
	check(err)
	_, err = client.Publish(ctx, "STOCK.AAPL", []byte("187.32"))
	check(err)
	message, err := prices.Next(ctx)
	check(err)
	fmt.Println(message.Topic, message.Body)

	options := zmesh.ServeOptions{Concurrency: 10, CancelAtDeadline: true}
	go client.ServeWith(ctx, "upper", options, upper)
	reply, err := client.CallWith(ctx, "upper", zmesh.CallOptions{Retry: true}, []byte("hello"))
	check(err)
	fmt.Println(reply)

	check(client.Push(ctx, "thumbs", []byte("cat.jpg")))

	grace, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	check(client.Shutdown(grace)) // lets running handlers finish
}

func upper(ctx context.Context, request zmesh.Body) (zmesh.Body, error) {
	return zmesh.Text(strings.ToUpper(request.String())), nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
