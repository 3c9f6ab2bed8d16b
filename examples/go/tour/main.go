// Publishes, subscribes, serves, calls and pushes. Run a mesh (`zmesh dev`), then:
//
//	go run ./tour
package main

import (
	"context"
	"fmt"
	"log"
	"strings"

	"zmesh"
)

func main() {
	ctx := context.Background()
	client, err := zmesh.Connect(ctx, "") // ZMESH_NODE, or 127.0.0.1:5555
	check(err)
	defer client.Close()

	prices, err := client.Subscribe(ctx, "STOCK.")
	check(err)
	_, err = client.Publish(ctx, "STOCK.AAPL", []byte("187.32"))
	check(err)
	message, err := prices.Next(ctx)
	check(err)
	fmt.Println(message.Topic, message.Body)

	go client.Serve(ctx, "upper", 10, upper)
	reply, err := client.CallWith(ctx, "upper", zmesh.CallOptions{Retry: true}, []byte("hello"))
	check(err)
	fmt.Println(reply)

	check(client.Push(ctx, "thumbs", []byte("cat.jpg")))
}

func upper(ctx context.Context, request zmesh.Body) (zmesh.Body, error) {
	return zmesh.Text(strings.ToUpper(request.String())), nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
