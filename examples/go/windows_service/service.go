// Talks to the service manager of Windows. The package golang.org/x/sys/windows/svc can replace
// this file, which needs only the standard library.

//go:build windows

package main

import (
	"context"
	"fmt"
	"log"
	"syscall"
	"time"
	"unsafe"
)

// The constants of winsvc.h and winerror.h.
const (
	ownProcess                    = 0x10
	stopped, stopPending, running = 1, 3, 4
	controlStop, controlShutdown  = 1, 5
	acceptStop, acceptShutdown    = 1, 4
	errorOfService                = 1066
)

// status is a SERVICE_STATUS.
type status struct{ kind, state, accepts, exitCode, ownExitCode, checkPoint, waitHint uint32 }

var (
	advapi          = syscall.NewLazyDLL("advapi32.dll")
	startDispatcher = advapi.NewProc("StartServiceCtrlDispatcherW")
	registerHandler = advapi.NewProc("RegisterServiceCtrlHandlerW")
	setStatus       = advapi.NewProc("SetServiceStatus")
)

// runService runs a function as a service, and cancels its context when Windows stops the service.
func runService(run func(context.Context) error) error {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	onControl := syscall.NewCallback(func(control uintptr) uintptr {
		if code := uint32(control); code == controlStop || code == controlShutdown {
			stop()
		}
		return 0
	})
	// The first argument of a service is its name.
	onStart := syscall.NewCallback(func(_ uintptr, name *uintptr) uintptr {
		handle, _, err := registerHandler.Call(*name, onControl)
		if handle == 0 {
			log.Fatal(err)
		}
		supervise(ctx, run, func(it status) {
			it.kind = ownProcess
			setStatus.Call(handle, uintptr(unsafe.Pointer(&it)))
		})
		return 0
	})
	table := [2]struct {
		name *uint16
		main uintptr
	}{{new(uint16), onStart}}
	if ok, _, err := startDispatcher.Call(uintptr(unsafe.Pointer(&table))); uint32(ok) == 0 {
		return fmt.Errorf("start the worker with sc.exe, or with -console: %w", err)
	}
	return nil
}

func supervise(ctx context.Context, run func(context.Context) error, report func(status)) {
	ended := make(chan error)
	go func() { ended <- run(ctx) }()
	report(status{state: running, accepts: acceptStop | acceptShutdown})
	stopping := ctx.Done()
	var progress <-chan time.Time
	for step := uint32(1); ; step++ {
		select {
		case <-stopping:
			log.Print("finishing the running jobs")
			stopping, progress = nil, time.Tick(time.Second)
		case <-progress:
		case err := <-ended:
			if err != nil {
				log.Print(err)
				report(status{state: stopped, exitCode: errorOfService, ownExitCode: 1})
			} else {
				log.Print("stopped")
				report(status{state: stopped})
			}
			return
		}
		// Without progress, Windows takes a stopping service for hung.
		report(status{state: stopPending, checkPoint: step, waitHint: 5000})
	}
}
