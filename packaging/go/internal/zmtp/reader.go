// Finds the messages and commands in a stream of bytes.

package zmtp

import "io"

const (
	// The buffer begins small, because most connections are quiet.
	firstBufferBytes = 4 << 10
	busyBufferBytes  = 128 << 10
	// A larger buffer is released when its message is complete.
	keptBufferBytes = 4 << 20
	maxCommandBytes = 64 << 10
)

// Widest is above the highest limits that a node can have, with room for envelopes and encryption.
var Widest = Limits{Bytes: 1<<30 + 64<<20, Frames: 1<<20 + 64}

// An Item is a message, or a command with the two frames name and data.
type Item struct {
	Frames    [][]byte
	IsCommand bool
}

// A Reader parses a stream in place. Its memory grows only with the bytes that have arrived, never
// with a length that the peer claims.
type Reader struct {
	source io.Reader
	cipher *Cipher
	limits Limits

	// Invariant: start <= next <= len(buffer). The incomplete message begins at start, and the
	// first incomplete frame at next.
	buffer      []byte
	start, next int
	// The frames of the incomplete message, relative to start.
	spans []span

	frames [][]byte
	items  []Item
}

type span struct{ from, to int }

// NewReader reads the stream after its handshake. The cipher is nil without encryption.
func NewReader(source io.Reader, cipher *Cipher, limits Limits) *Reader {
	buffer := make([]byte, 0, firstBufferBytes)
	return &Reader{source: source, cipher: cipher, limits: limits, buffer: buffer}
}

// Read reads once, and returns the items that are now complete, also together with an error.
// They are valid until the next call. An error is final.
func (r *Reader) Read() ([]Item, error) {
	r.makeRoom()
	count, readErr := r.source.Read(r.buffer[len(r.buffer):cap(r.buffer)])
	r.buffer = r.buffer[:len(r.buffer)+count]
	r.frames, r.items = r.frames[:0], r.items[:0]
	if err := r.scan(); err != nil {
		return r.items, err
	}
	return r.items, readErr
}

func (r *Reader) makeRoom() {
	rest, size := r.buffer[r.start:], cap(r.buffer)
	switch {
	case len(rest) == size && size > r.limits.Bytes/2:
		size = r.limits.Bytes + firstBufferBytes
	case len(rest) == size, len(r.buffer) == size && size < busyBufferBytes:
		size *= 2
	case size > keptBufferBytes && len(rest) < busyBufferBytes:
		size = busyBufferBytes
	}
	if size != cap(r.buffer) {
		r.buffer, r.frames, r.items = append(make([]byte, 0, size), rest...), nil, nil
	} else if r.start > 0 {
		r.buffer = append(r.buffer[:0], rest...)
	}
	r.start, r.next = 0, r.next-r.start
}

func (r *Reader) scan() error {
	for {
		header, length := parseHeader(r.buffer[r.next:])
		if header == 0 {
			return nil
		}
		flags, from := r.buffer[r.next], r.next+header
		room := r.limits.Bytes - (from - r.start)
		switch {
		case flags > flagMore|flagLong|flagCommand:
			return malformed("a frame has unknown flags")
		case room < 0 || length > uint64(room) || len(r.spans) >= r.limits.Frames:
			return malformed("a message is over the limits")
		case int(length) > len(r.buffer)-from:
			return nil
		}
		r.next = from + int(length)
		if r.cipher != nil {
			var err error
			if flags, err = r.cipher.open(r.buffer[from:r.next]); err != nil {
				return err
			}
			from += boxOverhead
		}
		if flags&flagCommand == 0 {
			r.addFrame(from, flags&flagMore != 0)
		} else if err := r.addCommand(r.buffer[from:r.next]); err != nil {
			return err
		}
		// A command can arrive between two frames of a message.
		if len(r.spans) == 0 {
			r.start = r.next
		}
	}
}

func (r *Reader) addFrame(from int, hasMore bool) {
	if hasMore {
		r.spans = append(r.spans, span{from - r.start, r.next - r.start})
		return
	}
	first := len(r.frames)
	for _, it := range r.spans {
		r.frames = append(r.frames, r.buffer[r.start+it.from:r.start+it.to])
	}
	r.frames, r.spans = append(r.frames, r.buffer[from:r.next]), r.spans[:0]
	r.items = append(r.items, Item{Frames: r.frames[first:]})
}

func (r *Reader) addCommand(body []byte) error {
	name, data, ok := cutName(body)
	if !ok || len(body) > maxCommandBytes {
		return malformed("a command has no name, or is too large")
	}
	r.frames = append(r.frames, name, data)
	r.items = append(r.items, Item{Frames: r.frames[len(r.frames)-2:], IsCommand: true})
	return nil
}
