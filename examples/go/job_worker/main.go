// Downloads the URLs in the queue "downloads". Its jobs can take any time, and go on when nodes
// fail. After SIGTERM or Ctrl-C, it gives them a minute to finish, and exits. Run a mesh
// (`zmesh dev`), then:
//
//	go run ./job_worker [HOST:PORT ...]
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"zmesh"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := zmesh.New(strings.Join(os.Args[1:], ","))
	if err != nil {
		log.Fatal(err)
	}
	result := make(chan error, 1)
	go func() {
		result <- client.Work(ctx, "downloads", 4, download)
		stop()
	}()
	<-ctx.Done()

	// The mesh gives the jobs that take longer to another worker.
	grace, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := client.Shutdown(grace); err != nil {
		log.Fatal(err)
	}
	if err := <-result; err != nil {
		log.Fatal(err)
	}
}

// Put your job here. After a fault, it can run twice.
func download(ctx context.Context, task zmesh.Task) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, task.Body.String(), nil)
	if err != nil {
		return zmesh.Reject(err) // a further attempt would not help
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		return fmt.Errorf("status %d", response.StatusCode)
	}
	size, err := io.Copy(io.Discard, response.Body)
	if err == nil {
		fmt.Printf("%s %s: %d bytes\n", task.ID, task.Body, size)
	}
	return err
}
