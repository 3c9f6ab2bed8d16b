// Tests a client that takes its settings from the environment, while its node restarts.

package main

import (
	"context"
	"testing"

	"zmesh"
	"zmesh/zmeshtest"
)

func TestAPriceSurvivesADeployment(t *testing.T) {
	mesh := zmeshtest.StartWith(t, 3, zmeshtest.Options{Init: true}, "--topic=STOCK.=keep=1")
	t.Setenv("ZMESH_NODE", mesh.Nodes[0].Address)
	t.Setenv("ZMESH_SERVER_KEY", mesh.ServerKey)
	t.Setenv("ZMESH_KEY", "")
	ctx := context.Background()
	client, err := zmesh.Connect(ctx, "")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	if _, err := client.Publish(ctx, "STOCK.AAPL", []byte("187.32")); err != nil {
		t.Fatal(err)
	}
	for _, node := range mesh.Nodes {
		node.Restart()
	}
	if price, err := client.Value(ctx, "STOCK.AAPL"); err != nil || price.String() != "187.32" {
		t.Fatal(price, err)
	}
}
