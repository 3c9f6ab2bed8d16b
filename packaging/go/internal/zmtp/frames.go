// Package zmtp is the client's side of ZMTP 3.1 (ZeroMQ RFC 37), with the mechanisms NULL and
// CURVE (RFC 26).
package zmtp

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// The flags in the header of a frame.
const (
	flagMore    = 1
	flagLong    = 2
	flagCommand = 4
)

// ErrMalformed is wrapped by each error about the bytes of the peer.
var ErrMalformed = errors.New("invalid ZMTP")

func malformed(what string) error {
	return fmt.Errorf("%w: %s", ErrMalformed, what)
}

// Limits are the maximum size of a message with its headers, and the maximum number of its frames.
type Limits struct{ Bytes, Frames int }

// AppendMessage appends a message with the frames of head, and then those of body.
func AppendMessage(out []byte, head []string, body [][]byte) []byte {
	left := len(head) + len(body)
	for _, frame := range head {
		left--
		out = append(appendHeader(out, moreIf(left > 0), len(frame)), frame...)
	}
	for _, frame := range body {
		left--
		out = append(appendHeader(out, moreIf(left > 0), len(frame)), frame...)
	}
	return out
}

// AppendLeadingFrame appends a frame that becomes the first of the next message.
func AppendLeadingFrame(out, frame []byte) []byte {
	return append(appendHeader(out, flagMore, len(frame)), frame...)
}

// Size returns the number of bytes that AppendMessage appends.
func Size(head []string, body [][]byte) (size int) {
	for _, frame := range head {
		size += frameSize(len(frame))
	}
	for _, frame := range body {
		size += frameSize(len(frame))
	}
	return size
}

// AppendCommand appends a command, such as PING.
func AppendCommand(out []byte, name string, data []byte) []byte {
	out = append(appendHeader(out, flagCommand, 1+len(name)+len(data)), byte(len(name)))
	return append(append(out, name...), data...)
}

func moreIf(hasMore bool) byte {
	if hasMore {
		return flagMore
	}
	return 0
}

func frameSize(length int) int {
	if length > 255 {
		return 9 + length
	}
	return 2 + length
}

func appendHeader(out []byte, flags byte, length int) []byte {
	if length > 255 {
		return binary.BigEndian.AppendUint64(append(out, flags|flagLong), uint64(length))
	}
	return append(out, flags, byte(length))
}

// parseHeader returns the size of the header, which is 0 if it is incomplete, and that of the body.
func parseHeader(data []byte) (header int, length uint64) {
	switch {
	case len(data) >= 2 && data[0]&flagLong == 0:
		return 2, uint64(data[1])
	case len(data) >= 9:
		return 9, binary.BigEndian.Uint64(data[1:])
	}
	return 0, 0
}

// cutName splits data after a name that begins with its length.
func cutName(data []byte) (name, rest []byte, ok bool) {
	if len(data) == 0 || int(data[0]) >= len(data) {
		return nil, nil, false
	}
	end := 1 + int(data[0])
	return data[1:end], data[end:], true
}
