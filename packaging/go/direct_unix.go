// Writes that never wait.

//go:build unix

package zmesh

import (
	"net"
	"syscall"
)

// A directWriter writes as much as its socket takes at once. Its fields save allocations.
type directWriter struct {
	raw     syscall.RawConn
	attempt func(descriptor uintptr) bool
	data    []byte
	written int
}

func newDirectWriter(socket net.Conn) *directWriter {
	w := new(directWriter)
	if socket, ok := socket.(syscall.Conn); ok {
		w.raw, _ = socket.SyscallConn()
	}
	w.attempt = func(descriptor uintptr) bool {
		w.written, _ = syscall.Write(int(descriptor), w.data)
		return true
	}
	return w
}

// write returns the number of written bytes. The ordinary write of the rest finds any error.
func (w *directWriter) write(data []byte) int {
	w.data = data
	if w.raw == nil || w.raw.Write(w.attempt) != nil || w.written < 0 {
		return 0
	}
	return w.written
}
