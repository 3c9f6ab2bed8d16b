// The examples of the reference and of docs/go.md.

package zmesh_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"zmesh"
)

var client *zmesh.Client

func sendMail(context.Context, string) error              { return nil }
func resize(context.Context, zmesh.Task) error            { return nil }
func lookUpPrice(context.Context, string) (string, error) { return "", nil }

func ExampleConnect() {
	client, err := zmesh.Connect(ctx, "10.0.0.5,10.0.0.6,10.0.0.7",
		zmesh.WithServerKeyFile("mesh.key"),
		zmesh.WithKeyFile("shop.key_secret"),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
}

func ExampleClient_Call() {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	reply, err := client.Call(ctx, "price", []byte("AAPL"))
	switch {
	case errors.Is(err, zmesh.ErrNoWorker):
		fmt.Println("the service is down")
	case err != nil:
		fmt.Println(err)
	default:
		fmt.Println(reply)
	}
}

func ExampleClient_PushAsync() {
	var pushes []zmesh.Pending
	for _, order := range []string{"order-17", "order-18"} {
		options := zmesh.PushOptions{IdempotencyKey: order}
		pushes = append(pushes, client.PushAsync(ctx, "invoices", options, []byte(order)))
	}
	for _, push := range pushes {
		if err := push.Wait(); err != nil {
			log.Fatal(err)
		}
	}
}

func ExampleClient_Cancel() {
	later := zmesh.PushOptions{Delay: time.Hour}
	id, err := client.PushTracked(ctx, "reminders", later, []byte("17"))
	if err != nil {
		log.Fatal(err)
	}
	if result, _ := client.Cancel(ctx, "reminders", id); result == zmesh.TaskCancelled {
		fmt.Println("no reminder will be sent")
	}
}

func ExampleClient_Work() {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := client.Work(ctx, "mails", 4, func(ctx context.Context, task zmesh.Task) error {
		var mail struct{ To string }
		if err := json.Unmarshal(task.Body.Frame(0), &mail); err != nil {
			return zmesh.Reject(err)
		}
		return sendMail(ctx, mail.To)
	})
	if err != nil {
		log.Fatal(err)
	}
}

func ExampleClient_ServeWith() {
	options := zmesh.ServeOptions{Concurrency: 10, CancelAtDeadline: true}
	handler := func(ctx context.Context, request zmesh.Body) (zmesh.Body, error) {
		price, err := lookUpPrice(ctx, request.String())
		return zmesh.Text(price), err
	}
	if err := client.ServeWith(ctx, "price", options, handler); err != nil {
		log.Fatal(err)
	}
}

func ExampleClient_Shutdown() {
	running, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	result := make(chan error, 1)
	go func() {
		result <- client.Work(running, "thumbs", 4, resize)
		stop()
	}()
	<-running.Done()

	grace, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	if err := client.Shutdown(grace); err != nil {
		log.Fatal(err)
	}
	if err := <-result; err != nil {
		log.Fatal(err)
	}
}

func ExampleClient_Status() {
	http.HandleFunc("/ready", func(response http.ResponseWriter, _ *http.Request) {
		if status := client.Status(); !status.Ready() {
			http.Error(response, status.Reason, http.StatusServiceUnavailable)
		}
	})
}

func ExampleClient_WorkGroup() {
	billing := zmesh.Group{Name: "billing", Prefixes: []string{"ORDER."}}
	err := client.WorkGroup(ctx, billing, 4, func(ctx context.Context, task zmesh.Task) error {
		fmt.Println(task.Topic, task.Body)
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}

func ExampleClient_Watch() {
	watcher, err := client.Watch(ctx, "STOCK.")
	if err != nil {
		log.Fatal(err)
	}
	defer watcher.Close()
	prices := map[string]string{}
	err = watcher.Each(ctx, func(change zmesh.Change) error {
		switch change.Kind {
		case zmesh.Updated:
			prices[change.Topic] = change.Value.String()
		case zmesh.Deleted:
			delete(prices, change.Topic)
		case zmesh.CaughtUp:
			fmt.Println("all prices:", prices)
		}
		return nil
	})
	log.Print(err)
}

func ExampleClient_Follow() {
	saved, err := os.ReadFile("cursor") // an empty cursor is zmesh.Oldest
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Fatal(err)
	}
	follower, err := client.Follow(ctx, "CHAT.lobby", zmesh.Cursor(saved))
	if err != nil {
		log.Fatal(err)
	}
	defer follower.Close()
	err = follower.Each(ctx, func(entry zmesh.Entry) error {
		if entry.Gap {
			fmt.Println("some messages may be missing")
		} else {
			fmt.Println(entry.Body)
		}
		if err := os.WriteFile("cursor.new", []byte(entry.Cursor), 0o600); err != nil {
			return err
		}
		return os.Rename("cursor.new", "cursor") // a kill never leaves half a cursor
	})
	log.Print(err)
}
