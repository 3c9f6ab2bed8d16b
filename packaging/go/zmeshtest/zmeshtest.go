// Package zmeshtest starts real nodes for a test, and ends them after it.
//
//	func TestThumbnails(t *testing.T) {
//		client := zmeshtest.Start(t, 1).Client()
//		...
//	}
//
// It runs the program that the variable TEST_ZMESH names, or else zmesh from the PATH.
package zmeshtest

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"zmesh"
)

// A Mesh is the nodes of one test. They use free ports of 127.0.0.1, so tests can run in parallel.
type Mesh struct {
	Nodes []*Node
	// ServerKey is the file of the public key with [Options.Init], and empty otherwise.
	ServerKey string

	t testing.TB
}

// Options make a mesh more like a real one.
type Options struct {
	// Disks gives each node a temporary data-dir, which outlasts [Node.Restart].
	Disks bool
	// Init gives the nodes disks and the other settings that `zmesh init` writes: a key, retries
	// of failed tasks, and min-copies = 2 for three or more nodes. It excludes the flag --config.
	Init bool
}

// Start returns when so many nodes are ready. Each gets these flags of `zmesh node`, such as
// "--config=rules.toml". If the test fails, it shows their logs.
func Start(t testing.TB, nodes int, flags ...string) *Mesh {
	t.Helper()
	return StartWith(t, nodes, Options{}, flags...)
}

// StartWith is like [Start], with options.
func StartWith(t testing.TB, nodes int, options Options, flags ...string) *Mesh {
	t.Helper()
	if nodes < 1 {
		t.Fatalf("zmeshtest: a mesh needs at least one node, not %d", nodes)
	}
	// Another test can get the ports of a stopped node, and must not join this mesh.
	cluster := make([]byte, 8)
	_, err := rand.Read(cluster)
	check(t, err)
	m, folder := &Mesh{t: t}, t.TempDir()
	shared := append([]string{fmt.Sprintf("--cluster=test-%x", cluster)}, flags...)
	if options.Init {
		if hasFlag(flags, "--config") {
			t.Fatalf("zmeshtest: with Init, the nodes have a file already: use other flags")
		}
		shared = append(shared, "--config="+initialize(t, filepath.Join(folder, "mesh"), nodes))
		m.ServerKey = filepath.Join(folder, "mesh", "mesh.key")
	}
	for number := 1; number <= nodes; number++ {
		name := fmt.Sprint("node", number)
		own := []string{"--name=" + name}
		if options.Init || options.Disks {
			own = append(own, "--data-dir="+filepath.Join(folder, name))
		}
		m.add(newNode(t, name, folder, append(own, shared...)))
	}
	return m
}

func (m *Mesh) add(node *Node) {
	m.t.Helper()
	for _, earlier := range m.Nodes {
		node.flags = append(node.flags, "--seed="+earlier.addresses["gossip"])
	}
	node.start(node.reservePorts()...)
	node.Address = node.addresses["client"]
	// After a restart, a node must find the later ones, too.
	for _, earlier := range m.Nodes {
		earlier.flags = append(earlier.flags, "--seed="+node.addresses["gossip"])
	}
	m.Nodes = append(m.Nodes, node)
}

// The settings of `zmesh init` that describe its hosts. Flags replace them.
var ofHosts = regexp.MustCompile(`(?m)^(bind|port|advertise|seed|data-dir) = .*\n`)

// initialize runs `zmesh init`, which refuses loopback addresses. It returns a file for all nodes.
func initialize(t testing.TB, folder string, nodes int) string {
	t.Helper()
	command := Command("init", "--out="+folder)
	for number := 1; number <= nodes; number++ {
		command.Args = append(command.Args, fmt.Sprintf("node%d.invalid", number))
	}
	if output, err := command.CombinedOutput(); command.Process == nil {
		t.Fatalf(missingProgram, err)
	} else if err != nil {
		t.Fatalf("zmeshtest: `zmesh init` has failed: %s", output)
	}
	file := filepath.Join(folder, "node1.invalid.toml")
	settings, err := os.ReadFile(file)
	check(t, err)
	check(t, os.WriteFile(file, ofHosts.ReplaceAll(settings, nil), 0o600))
	return file
}

func hasFlag(flags []string, name string) bool {
	for _, flag := range flags {
		if flag == name || strings.HasPrefix(flag, name+"=") {
			return true
		}
	}
	return false
}

// Addresses lists all nodes, for [zmesh.Connect] or the variable ZMESH_NODE.
func (m *Mesh) Addresses() string {
	var addresses []string
	for _, node := range m.Nodes {
		addresses = append(addresses, node.Address)
	}
	return strings.Join(addresses, ",")
}

// Client connects a client, which begins at the first node and is closed after the test.
// It ignores the keys in the environment, and its events go to the log of the test.
func (m *Mesh) Client(options ...zmesh.Option) *zmesh.Client {
	m.t.Helper()
	defaults := []zmesh.Option{
		zmesh.WithKeyFile(""),
		zmesh.WithServerKeyFile(m.ServerKey),
		zmesh.WithEventHandler(func(event zmesh.Event) { m.t.Log(event) }),
	}
	options = append(defaults, options...)
	client, err := zmesh.Connect(context.Background(), m.Addresses(), options...)
	check(m.t, err)
	m.t.Cleanup(func() { client.Close() })
	return client
}

// Command returns a command of the zmesh program, such as `zmesh key NAME`. It gets none of the
// variables that begin with ZMESH_, because they could lead it to a real mesh.
func Command(arguments ...string) *exec.Cmd {
	program := os.Getenv("TEST_ZMESH")
	if program == "" {
		program = "zmesh"
	}
	command := exec.Command(program, arguments...)
	command.Env = []string{}
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "ZMESH_") {
			command.Env = append(command.Env, variable)
		}
	}
	return command
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("zmeshtest: %v", err)
	}
}
