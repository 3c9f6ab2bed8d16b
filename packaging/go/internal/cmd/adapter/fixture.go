// The operation `fixture`, which uses zmeshtest outside a test.

package main

import (
	"context"
	"log"
	"os"
	"slices"
	"testing"

	"zmesh"
	"zmesh/zmeshtest"
)

// A test has the methods of testing.TB that zmeshtest calls.
type test struct {
	testing.TB
	cleanups  []func()
	hasFailed bool
}

func (t *test) Helper()                           {}
func (t *test) Failed() bool                      { return t.hasFailed }
func (t *test) Logf(format string, values ...any) { log.Printf(format, values...) }
func (t *test) Cleanup(cleanup func())            { t.cleanups = append(t.cleanups, cleanup) }

func (t *test) Fatalf(format string, values ...any) {
	t.hasFailed = true
	t.end()
	log.Fatalf(format, values...)
}

func (t *test) TempDir() string {
	folder, err := os.MkdirTemp("", "zmeshtest")
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(func() { os.RemoveAll(folder) })
	return folder
}

func (t *test) end() {
	for _, cleanup := range slices.Backward(t.cleanups) {
		cleanup()
	}
}

func passRestarts(ctx context.Context, queue string, body []byte) (taken string, err error) {
	t := new(test)
	defer t.end()
	mesh := zmeshtest.StartWith(t, 3, zmeshtest.Options{Init: true})
	keys := []zmesh.Option{zmesh.WithKeyFile(""), zmesh.WithServerKeyFile(mesh.ServerKey)}
	client, err := zmesh.Connect(ctx, mesh.Nodes[0].Address, keys...)
	if err != nil {
		return "", err
	}
	defer client.Close()
	if err := client.Push(ctx, queue, body); err != nil {
		return "", err
	}
	for _, node := range mesh.Nodes {
		node.Restart()
	}

	working, stop := context.WithCancel(ctx)
	defer stop()
	err = client.Work(working, queue, 1, func(_ context.Context, task zmesh.Task) error {
		taken = last(task.Body)
		stop()
		return nil
	})
	return taken, err
}
