// Runs the Windows service under Wine: `make test-go-windows`.

//go:build wine

package examples

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"zmesh"
	"zmesh/zmeshtest"
)

// startWine returns the drive C: of a new Windows system, and a function that runs a command there.
func startWine(t *testing.T) (drive string, run func(...string)) {
	folder := t.TempDir()
	t.Setenv("WINEPREFIX", folder)
	t.Setenv("WINEDEBUG", "-all")
	// Without this, Wine asks to install .NET and a browser.
	t.Setenv("WINEDLLOVERRIDES", "mscoree=;mshtml=")
	const wine, server = "/usr/lib/wine/wine64", "/usr/lib/wine/wineserver"
	run = func(command ...string) { t.Helper(); check(t, exec.Command(wine, command...).Run()) }
	t.Cleanup(func() { exec.Command(server, "-k").Run(); exec.Command(server, "-w").Run() })
	run("wineboot", "--init")
	check(t, exec.Command(server, "-w").Run())
	// Newer versions of Go take their random numbers from a library that Wine 8 lacks.
	check(t, exec.Command("x86_64-w64-mingw32-gcc-posix", "-shared",
		"../../packaging/windows/random.c",
		"-o", folder+"/drive_c/windows/system32/bcryptprimitives.dll", "-ladvapi32").Run())
	// Without a program of a user, Wine shuts down.
	shell := exec.Command(wine, "cmd")
	input, _ := shell.StdinPipe()
	check(t, shell.Start())
	t.Cleanup(func() { input.Close(); shell.Wait() })
	return filepath.Join(folder, "drive_c"), run
}

func TestTheWindowsServiceHasAKeyAndFinishesItsJobAtAStop(t *testing.T) {
	drive, run := startWine(t)
	build(t, "windows_service", drive+"/worker.exe", "CGO_ENABLED=0", "GOOS=windows")
	check(t, os.Mkdir(drive+"/clients", 0o700))
	for _, name := range []string{"/mesh", "/clients/worker"} {
		check(t, zmeshtest.Command("key", drive+name).Run())
	}
	key := drive + "/mesh.key_secret"
	mesh := zmeshtest.Start(t, 2, "--key="+key, "--clients="+drive+"/clients",
		"--service=price:deadline=1m")
	client, ctx := mesh.Client(zmesh.WithKeyFile(key)), context.Background()
	begun, release := make(chan bool, 1), make(chan bool, 1)
	defer close(release)
	go client.Serve(ctx, "price", 1, func(context.Context, zmesh.Body) (zmesh.Body, error) {
		begun <- true
		<-release
		return zmesh.Text("42"), nil
	})
	log := func() string { text, _ := os.ReadFile(drive + "/worker.exe.log"); return string(text) }
	defer func() { t.Log(log()) }()
	id, err := client.PushTracked(ctx, "invoices", zmesh.PushOptions{}, []byte("order-17"))
	check(t, err)

	run("sc", "create", "invoices", "binPath=", `C:\worker.exe -nodes `+mesh.Addresses()+
		` -key C:\clients\worker.key_secret -server-key C:\mesh.key`)
	run("sc", "start", "invoices")
	until(t, "the job", func() bool { return len(begun) > 0 })
	run("sc", "stop", "invoices")
	until(t, "the stop", func() bool { return strings.Contains(log(), "finishing") })
	release <- true
	until(t, "the end", func() bool { return strings.Contains(log(), "stopped") })
	until(t, "the ack", func() bool {
		state, _ := client.Cancel(ctx, "invoices", id)
		return state == zmesh.TaskFinished && strings.Contains(log(), "order-17 costs 42")
	})
}

func until(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for begin := time.Now(); !condition(); time.Sleep(50 * time.Millisecond) {
		if time.Since(begin) > time.Minute {
			t.Fatal("waited in vain for", what)
		}
	}
}
