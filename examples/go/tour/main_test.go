// Tests the handler of this program with real nodes.

package main

import (
	"context"
	"testing"

	"zmesh"
	"zmesh/zmeshtest"
)

func TestUpperSurvivesACrash(t *testing.T) {
	mesh := zmeshtest.Start(t, 3)
	client, ctx := mesh.Client(), context.Background()
	go client.Serve(ctx, "upper", 1, upper)
	call := func() {
		reply, err := client.CallWith(ctx, "upper", zmesh.CallOptions{Retry: true}, []byte("hello"))
		if err != nil || reply.String() != "HELLO" {
			t.Fatal(reply, err)
		}
	}

	call()
	mesh.Nodes[0].Kill()
	call()
}
