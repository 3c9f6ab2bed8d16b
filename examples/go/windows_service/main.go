//go:build windows

// A worker that runs as a Windows service, and finishes its jobs when the service stops. It appends
// its log to the file beside the program. docs/go.md says how to install it. To build it:
//
//	CGO_ENABLED=0 GOOS=windows go build -o worker.exe ./windows_service
package main

import (
	"context"
	"flag"
	"io"
	"log"
	"os"
	"os/signal"

	"zmesh"
)

var (
	nodes     = flag.String("nodes", "", "the addresses of the nodes, with commas between them")
	key       = flag.String("key", "", "the full path of this worker's secret key")
	serverKey = flag.String("server-key", "", "the full path of the mesh's public key")
)

func work(ctx context.Context) error {
	client, err := zmesh.New(*nodes, zmesh.WithKeyFile(*key), zmesh.WithServerKeyFile(*serverKey))
	if err != nil {
		return err
	}
	// The program ends without Close, which would wait for a job that ignores its time limit.
	// Put your job here. This job asks a service for the price of an order.
	return client.Work(ctx, "invoices", 4, func(ctx context.Context, task zmesh.Task) error {
		price, err := client.Call(ctx, "price", task.Body...)
		if err == nil {
			log.Printf("%s costs %s", task.Body, price)
		}
		return err
	})
}

func main() {
	isConsole := flag.Bool("console", false, "run in this window until Ctrl-C, not as a service")
	if flag.Parse(); *isConsole {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
		defer stop()
		check(work(ctx))
		return
	}
	program, err := os.Executable()
	check(err)
	file, err := os.OpenFile(program+".log", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	check(err)
	log.SetOutput(io.MultiWriter(file, os.Stderr))
	check(runService(work))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
