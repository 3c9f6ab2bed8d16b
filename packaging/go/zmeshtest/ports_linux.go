// The reservation of a node's ports.

package zmeshtest

import "syscall"

// A reservation has sockets that do not listen. Only Linux lets a node listen beside them.
type reservation struct{ sockets []int }

// take returns a free port, or 0 if it fails.
func (r *reservation) take() int {
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	r.sockets = append(r.sockets, socket)
	if syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) != nil ||
		syscall.Bind(socket, &syscall.SockaddrInet4{}) != nil {
		return 0
	}
	address, err := syscall.Getsockname(socket)
	if err != nil {
		return 0
	}
	return address.(*syscall.SockaddrInet4).Port
}

func (r *reservation) release() {
	for _, socket := range r.sockets {
		syscall.Close(socket)
	}
	r.sockets = nil
}
