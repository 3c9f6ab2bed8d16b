// On Windows, any write can wait, so the writing goroutine makes all of them.

//go:build !unix

package zmesh

import "net"

type directWriter struct{}

func newDirectWriter(net.Conn) *directWriter { return nil }

func (*directWriter) write([]byte) int { return 0 }
