// Runs the examples against real nodes.

package examples

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"zmesh/zmeshtest"
)

type program struct {
	*exec.Cmd
	t      *testing.T
	input  io.WriteCloser
	output *bufio.Scanner
}

func build(t *testing.T, folder, file string, variables ...string) {
	t.Helper()
	command := exec.Command("go", "build", "-buildvcs=false", "-o", file, "./"+folder)
	command.Env = append(os.Environ(), variables...)
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
}

func start(t *testing.T, mesh *zmeshtest.Mesh, folder string) program {
	file := filepath.Join(t.TempDir(), folder)
	build(t, folder, file)
	command := exec.Command(file)
	command.Env, command.Stderr = []string{"ZMESH_NODE=" + mesh.Addresses()}, os.Stderr
	input, _ := command.StdinPipe()
	output, _ := command.StdoutPipe()
	check(t, command.Start())
	t.Cleanup(func() { command.Process.Kill(); command.Wait() })
	return program{command, t, input, bufio.NewScanner(output)}
}

func (p program) expect(part string) {
	p.t.Helper()
	if p.output.Scan(); !strings.Contains(p.output.Text(), part) {
		p.t.Fatalf("%s has printed %q instead of %q", p.Path, p.output.Text(), part)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTheTourPrintsAPriceAndAReply(t *testing.T) {
	tour := start(t, zmeshtest.Start(t, 1), "tour")
	tour.expect("STOCK.AAPL 187.32")
	tour.expect("HELLO")
	check(t, tour.Wait())
}

func TestRatesAndJobsGoOnAfterACrash(t *testing.T) {
	begun, release := make(chan bool, 2), make(chan bool)
	site := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		begun <- true
		<-release
	}))
	mesh := zmeshtest.Start(t, 2)
	worker, pusher := start(t, mesh, "job_worker"), start(t, mesh, "acked_pusher")
	subscriber := start(t, mesh, "subscriber")
	start(t, mesh, "publisher")
	subscriber.expect("FOREX.EURUSD 1")
	io.WriteString(pusher.input, site.URL)
	pusher.input.Close()
	check(t, pusher.Wait())
	<-begun
	mesh.Nodes[0].Kill()
	check(t, worker.Process.Signal(os.Interrupt))
	for range 20 {
		subscriber.expect("FOREX.EURUSD 1")
	}
	close(release)
	worker.expect(site.URL + ": 0 bytes")
	check(t, worker.Wait())
	site.Close()
}

func TestAllGoCodeOfTheManualIsCompiled(t *testing.T) {
	read := func(pattern string) (text string) {
		paths, _ := filepath.Glob(pattern)
		for _, path := range paths {
			content, err := os.ReadFile(path)
			check(t, err)
			text += strings.ReplaceAll(string(content), "\t", "")
		}
		return text
	}
	code := read("*/*.go") + read("../../packaging/go/example_test.go")
	blocks := strings.Split(read("../../docs/*.md"), "```go\n")[1:]
	if len(blocks) == 0 {
		t.Fatal("the manual was not found")
	}
	for _, block := range blocks {
		if block, _, _ = strings.Cut(block, "```"); !strings.Contains(code, block) {
			t.Errorf("no example has this code:\n%s", block)
		}
	}
}
