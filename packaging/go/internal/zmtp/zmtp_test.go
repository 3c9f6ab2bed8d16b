// Tests the parser and the handshake with the bytes of a faulty node.

package zmtp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

var small = Limits{Bytes: 10_000, Frames: 8}

// readAll returns the items as text, and the error that has ended the stream.
func readAll(t *testing.T, source io.Reader, cipher *Cipher) (string, error) {
	var text strings.Builder
	for reader := NewReader(source, cipher, small); ; {
		items, err := reader.Read()
		for _, item := range items {
			fmt.Fprintf(&text, "%t%q", item.IsCommand, item.Frames)
		}
		if cap(reader.buffer) > 2*busyBufferBytes {
			t.Fatalf("the buffer has grown to %d bytes", cap(reader.buffer))
		} else if err != nil {
			return text.String(), err
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add(AppendMessage(nil, []string{"topic", "", strings.Repeat("x", 300)}, nil))
	f.Add([]byte("\x01\x01a\x04\x05\x04PONG\x00\x01b"))
	f.Add([]byte("\x02\xff\xff\xff\xff\xff\xff\xff\xff"))
	f.Add(new(Cipher).Seal(nil, []byte("\x01\x01a\x04\x05\x04PONG\x00\x01b")))
	f.Fuzz(func(t *testing.T, data []byte) {
		whole, err := readAll(t, bytes.NewReader(data), nil)
		split, splitErr := readAll(t, iotest.OneByteReader(bytes.NewReader(data)), nil)
		if whole != split || err.Error() != splitErr.Error() {
			t.Fatalf("at once: %s, %v; byte by byte: %s, %v", whole, err, split, splitErr)
		}
		readAll(t, bytes.NewReader(data), new(Cipher))
		// A faulty node has the key, too.
		command := append(appendHeader(nil, flagCommand, len(data)), data...)
		readAll(t, bytes.NewReader(new(Cipher).Seal(nil, command)), new(Cipher))
	})
}

func FuzzHandshake(f *testing.F) {
	f.Add(AppendCommand(greeting("NULL"), "READY", []byte("\x01a\x00\x00\x00\x01b")))
	f.Add(AppendCommand(greeting("NULL"), "ERROR", []byte("\x02no")))
	f.Add(AppendCommand(greeting("CURVE"), "WELCOME", make([]byte, 160)))
	f.Fuzz(func(t *testing.T, data []byte) {
		type stream struct {
			io.Reader
			io.Writer
		}
		Handshake(stream{bytes.NewReader(data), io.Discard}, nil, nil)
		keys := &Keys{Server: [32]byte{9}}
		if _, err := Handshake(stream{bytes.NewReader(data), io.Discard}, nil, keys); err == nil {
			t.Fatal("a server without the secret key was accepted")
		}
	})
}

func TestACommandCanInterruptAMessage(t *testing.T) {
	text, _ := readAll(t, strings.NewReader("\x01\x01a\x04\x05\x04PONG\x00\x01b"), nil)
	if text != `true["PONG" ""]false["a" "b"]` {
		t.Fatal(text)
	}
}

func TestAMessageWithoutAnEndIsAnError(t *testing.T) {
	for _, part := range []string{"\x01\x00", "\x04\x05\x04PONG", "\x03\x7f\xff\xff\xff"} {
		stream := strings.NewReader("\x01\x00" + strings.Repeat(part, 200_000))
		if _, err := readAll(t, stream, nil); !errors.Is(err, ErrMalformed) {
			t.Errorf("%q: %v", part, err)
		}
	}
}

func TestAClaimedLengthTakesNoMemory(t *testing.T) {
	reader := NewReader(bytes.NewReader(appendHeader(nil, 0, 1<<30)), nil, Widest)
	reader.Read()
	if _, err := reader.Read(); err != io.EOF || cap(reader.buffer) > firstBufferBytes {
		t.Fatal(err, cap(reader.buffer))
	}
}

func TestAChangedOrRepeatedBoxIsAnError(t *testing.T) {
	sealed := new(Cipher).Seal(nil, []byte("\x00\x01a\x00\x01b"))
	first, changed := sealed[:len(sealed)/2], join(sealed)
	changed[len(changed)-1]++
	for _, data := range [][]byte{join(first, first), changed} {
		text, err := readAll(t, bytes.NewReader(data), new(Cipher))
		if text != `false["a"]` || !errors.Is(err, ErrMalformed) {
			t.Error(text, err)
		}
	}
}
