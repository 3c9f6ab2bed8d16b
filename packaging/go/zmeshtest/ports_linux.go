// The ports of a node that has ended.

package zmeshtest

import (
	"net/netip"
	"sync"
	"syscall"
)

// A reservation keeps ports from other tests, with sockets that do not listen. So connections are
// refused, and the node can bind the ports again.
type reservation struct {
	once    sync.Once
	sockets []int
}

// take ignores failures, because only a restart needs the ports, and reports their loss.
func (r *reservation) take(addresses map[string]string) {
	r.once.Do(func() {
		for _, text := range addresses {
			address, err := netip.ParseAddrPort(text)
			if err != nil || !address.Addr().Is4() {
				continue
			}
			const kind = syscall.SOCK_STREAM | syscall.SOCK_CLOEXEC
			socket, err := syscall.Socket(syscall.AF_INET, kind, 0)
			if err != nil {
				continue
			}
			r.sockets = append(r.sockets, socket)
			syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
			local := syscall.SockaddrInet4{Port: int(address.Port()), Addr: address.Addr().As4()}
			syscall.Bind(socket, &local)
		}
	})
}

func (r *reservation) release() {
	for _, socket := range r.sockets {
		syscall.Close(socket)
	}
}
