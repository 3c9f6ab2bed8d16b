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
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"zmesh"
)

// A node is killed if it is not ready after this time.
const startTime = time.Minute

// A Mesh is the nodes of one test. They use free ports of 127.0.0.1, so tests can run in parallel.
type Mesh struct {
	Nodes []*Node
	t     testing.TB
}

// A Node is a running zmesh process.
type Node struct {
	// Address is the HOST:PORT for clients and HTTP.
	Address string
	// Process takes signals, such as SIGSTOP for a node that hangs.
	Process *os.Process

	gossip string
	stdin  io.Closer
	ended  chan struct{}
}

// Start returns when so many nodes are ready. Each gets these flags of `zmesh node`, such as
// "--config=rules.toml". If the test fails, it shows their logs.
func Start(t testing.TB, nodes int, flags ...string) *Mesh {
	t.Helper()
	if nodes < 1 {
		t.Fatalf("zmeshtest: a mesh needs at least one node, not %d", nodes)
	}
	// Another test can get the ports of a stopped node, and must not join this mesh.
	cluster := make([]byte, 8)
	_, err := rand.Read(cluster)
	check(t, err)
	m := &Mesh{t: t}
	flags = append([]string{fmt.Sprintf("--cluster=test-%x", cluster)}, flags...)
	for number := 1; number <= nodes; number++ {
		node := startNode(t, fmt.Sprint("node", number), flags)
		m.Nodes, flags = append(m.Nodes, node), append(flags, "--seed="+node.gossip)
	}
	return m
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
		zmesh.WithServerKeyFile(""),
		zmesh.WithEventHandler(func(event zmesh.Event) { m.t.Log(event) }),
	}
	options = append(defaults, options...)
	client, err := zmesh.Connect(context.Background(), m.Addresses(), options...)
	check(m.t, err)
	m.t.Cleanup(func() { client.Close() })
	return client
}

// Stop lets the node hand its data over, as in a deployment, and waits for its end.
func (n *Node) Stop() {
	n.stdin.Close()
	<-n.ended
}

// Kill ends the node at once, as in a crash.
func (n *Node) Kill() {
	n.Process.Kill()
	<-n.ended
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

func startNode(t testing.TB, name string, flags []string) *Node {
	t.Helper()
	// With --stop-with-stdin, the node also ends if the test's process is killed.
	command := Command("node", "--name="+name, "--bind=127.0.0.1", "--port=0", "--stop-with-stdin")
	log, err := os.Create(filepath.Join(t.TempDir(), name+".log"))
	check(t, err)
	defer log.Close()
	command.Args, command.Stderr = append(command.Args, flags...), log
	stdin, err := command.StdinPipe()
	check(t, err)
	stdout, err := command.StdoutPipe()
	check(t, err)
	if err := command.Start(); err != nil {
		t.Fatalf("zmeshtest: %v: install zmesh, or set TEST_ZMESH to its path", err)
	}
	node := &Node{Process: command.Process, stdin: stdin, ended: make(chan struct{})}
	go func() {
		command.Wait()
		close(node.ended)
	}()
	t.Cleanup(func() {
		if node.Kill(); t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("log of %s:\n%s", name, text)
		}
	})
	defer time.AfterFunc(startTime, node.Kill).Stop()
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	const ready = "ready name=%s client=%s gossip=%s"
	if _, err := fmt.Sscanf(line, ready, new(string), &node.Address, &node.gossip); err != nil {
		t.Fatalf("zmeshtest: %s has not started: see its log below", name)
	}
	return node
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("zmeshtest: %v", err)
	}
}
