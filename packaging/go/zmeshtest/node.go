// The process of one node.

package zmeshtest

import (
	"bufio"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	// A node is killed if it is not ready after this time.
	startTime = time.Minute

	missingProgram = "zmeshtest: %v: install zmesh, or set TEST_ZMESH to its path"
)

// The flag for the port of each address in a node's line `ready`.
var portFlags = map[string]string{
	"client": "--port", "gossip": "--gossip-port", "link": "--link-port",
}

// A Node is a running zmesh process.
type Node struct {
	// Address is the HOST:PORT for clients and HTTP.
	Address string
	// Process takes signals, such as SIGSTOP for a node that hangs. A restart replaces it.
	Process *os.Process

	t         testing.TB
	name      string
	flags     []string
	log       *os.File
	addresses map[string]string
	stdin     io.Closer
	ended     chan struct{}
	reserved  reservation
}

func newNode(t testing.TB, name, folder string, flags []string) *Node {
	t.Helper()
	log, err := os.Create(filepath.Join(folder, name+".log"))
	check(t, err)
	n := &Node{t: t, name: name, flags: flags, log: log}
	t.Cleanup(func() {
		if n.Process != nil {
			n.Kill()
		}
		n.reserved.release()
		if log.Close(); t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("log of %s:\n%s", name, text)
		}
	})
	return n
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

// Restart stops the node if it still runs, and starts it with the same ports and the same disk, if
// it has one. It returns when the node is ready. Call it in the goroutine of the test.
func (n *Node) Restart() {
	n.t.Helper()
	n.Stop()
	var ports []string
	for name, flag := range portFlags {
		if _, port, _ := net.SplitHostPort(n.addresses[name]); !hasFlag(n.flags, flag) {
			ports = append(ports, flag+"="+port)
		}
	}
	n.start(ports...)
}

// reservePorts returns the flags for free ports, which no other test gets while the node restarts.
func (n *Node) reservePorts() (ports []string) {
	for _, flag := range portFlags {
		port := n.reserved.take()
		if port == 0 || hasFlag(n.flags, flag) {
			return []string{"--port=0"}
		}
		ports = append(ports, flag+"="+strconv.Itoa(port))
	}
	return ports
}

func (n *Node) start(ports ...string) {
	t := n.t
	t.Helper()
	// With --stop-with-stdin, the node also ends if the test's process is killed.
	command := Command("node", "--bind=127.0.0.1", "--stop-with-stdin")
	command.Args, command.Stderr = append(append(command.Args, ports...), n.flags...), n.log
	stdin, err := command.StdinPipe()
	check(t, err)
	stdout, err := command.StdoutPipe()
	check(t, err)
	if err := command.Start(); err != nil {
		t.Fatalf(missingProgram, err)
	}
	ended := make(chan struct{})
	n.Process, n.stdin, n.ended = command.Process, stdin, ended
	go func() {
		command.Wait()
		close(ended)
	}()

	defer time.AfterFunc(startTime, func() { command.Process.Kill() }).Stop()
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	if !strings.HasPrefix(line, "ready ") {
		t.Fatalf("zmeshtest: %s has not started: see its log below", n.name)
	}
	n.addresses = map[string]string{}
	for field := range strings.FieldsSeq(line) {
		if name, address, _ := strings.Cut(field, "="); portFlags[name] != "" {
			n.addresses[name] = address
		}
	}
}
