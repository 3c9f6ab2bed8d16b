// Encrypts and decrypts the frames after a CURVE handshake.

package zmtp

import (
	"encoding/binary"

	"golang.org/x/crypto/nacl/secretbox"
)

const (
	boxName = "\x07MESSAGE"
	// The name, the counter of the nonce, the tag and the flags precede the body of a frame.
	boxOverhead = len(boxName) + 8 + secretbox.Overhead + 1
	// In a box, the flag for a command has another value than in a header.
	boxedCommand = 2
)

// A Cipher has the key and the last nonce of one direction of a connection.
type Cipher struct {
	key     [32]byte
	prefix  string
	count   uint64
	scratch []byte
}

// Seal encrypts whole frames, and appends them to out.
func (c *Cipher) Seal(out, frames []byte) []byte {
	for len(frames) > 0 {
		header, length := parseHeader(frames)
		flags, end := frames[0]&flagMore, header+int(length)
		if frames[0]&flagCommand != 0 {
			flags |= boxedCommand
		}
		c.count++
		out = append(appendHeader(out, 0, boxOverhead+int(length)), boxName...)
		out = binary.BigEndian.AppendUint64(out, c.count)
		// The box package would grow its output by only the missing bytes, again for each frame.
		start := len(out)
		out = append(out, make([]byte, secretbox.Overhead+1+int(length))...)
		plain := append(append(c.scratch[:0], flags), frames[header:end]...)
		secretbox.Seal(out[:start], plain, nonce(c.prefix, out[start-8:start]), &c.key)
		c.keep(plain)
		frames = frames[end:]
	}
	return out
}

// open decrypts a frame in place, so that its body begins at boxOverhead.
func (c *Cipher) open(frame []byte) (flags byte, err error) {
	if len(frame) < boxOverhead || string(frame[:8]) != boxName {
		return 0, malformed("a frame is not encrypted")
	}
	count := binary.BigEndian.Uint64(frame[8:])
	plain, ok := secretbox.Open(c.scratch[:0], frame[16:], nonce(c.prefix, frame[8:16]), &c.key)
	if !ok || count <= c.count {
		return 0, malformed("an encrypted frame was changed or repeated")
	}
	c.count = count
	copy(frame[boxOverhead:], plain[1:])
	c.keep(plain)
	if plain[0]&boxedCommand != 0 {
		return flagCommand, nil
	}
	return plain[0] & flagMore, nil
}

func (c *Cipher) keep(scratch []byte) {
	if cap(scratch) <= keptBufferBytes {
		c.scratch = scratch
	}
}

func nonce(prefix string, tail []byte) *[24]byte {
	var nonce [24]byte
	copy(nonce[copy(nonce[:], prefix):], tail)
	return &nonce
}
