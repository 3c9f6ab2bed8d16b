// Prints rates, and misses none while one of its nodes runs. Run `publisher`, then:
//
//	go run ./subscriber [127.0.0.1:5565 127.0.0.1:5575]
package main

import (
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
	rates, err := client.Subscribe(ctx, "FOREX.")
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(rates.Each(ctx, func(rate zmesh.Message) error {
		_, err := fmt.Printf("%s %s\n", rate.Topic, rate.Body.Frame(0))
		return err
	}))
}
