// Messages and their frames.

package zmesh

import (
	"bytes"
	"strconv"
	"strings"
)

// A Body is the frames of a message. Most bodies have one frame. A received body belongs to the
// program, which can keep or change it.
type Body [][]byte

// Text returns a body with one frame for each string.
func Text(frames ...string) Body {
	body := make(Body, len(frames))
	for i, frame := range frames {
		body[i] = []byte(frame)
	}
	return body
}

// Frame returns the frame at this index, or nil if there is none.
func (b Body) Frame(index int) []byte {
	if index < 0 || index >= len(b) {
		return nil
	}
	return b[index]
}

// String returns the frames with spaces between them.
func (b Body) String() string { return string(bytes.Join(b, []byte(" "))) }

func (b Body) has(index int, text string) bool { return string(b.Frame(index)) == text }

func (b Body) from(index int) Body {
	if index > len(b) {
		return nil
	}
	return b[index:]
}

// number returns 0 unless the frame is a decimal number.
func (b Body) number(index int) uint64 {
	if number, err := strconv.ParseUint(string(b.Frame(index)), 10, 64); err == nil {
		return number
	}
	return 0
}

func (b Body) size() (size int) {
	for _, frame := range b {
		size += len(frame)
	}
	return size
}

// memory estimates the cost of storing the body, so that empty frames count towards limits, too.
func (b Body) memory() int { return 64 + 24*len(b) + b.size() }

func (b Body) clone() Body { return b.copyTo(make(Body, len(b)), make([]byte, b.size())) }

func (b Body) copyTo(frames Body, data []byte) Body {
	for i, frame := range b {
		length := copy(data, frame)
		frames[i], data = data[:length:length], data[length:]
	}
	return frames[:len(b):len(b)]
}

var emptyBody = Body{nil}

// orEmpty gives a body at least one frame, so that no topic is read as "topic value".
func orEmpty(body Body) Body {
	if len(body) == 0 {
		return emptyBody
	}
	return body
}

// A Message is a published message.
type Message struct {
	Topic string
	Body  Body
}

// parseValue copies a last value. A message of one frame has its value after the first space.
func parseValue(message Body) Message {
	topic, value, ok := bytes.Cut(message.Frame(0), []byte(" "))
	if ok && len(message) == 1 {
		return Message{string(topic), Body{value}.clone()}
	}
	return Message{string(message.Frame(0)), message.from(1).clone()}
}

// A slab copies small bodies into shared blocks, which saves two allocations for each. The blocks
// are small, because a body that the program keeps also keeps its neighbours.
type slab struct {
	frames Body
	data   []byte
}

const (
	slabFrames = 16
	slabBytes  = 2048
)

func (s *slab) clone(body Body) Body {
	size := body.size()
	if size > slabBytes/8 || len(body) > slabFrames/4 {
		return body.clone()
	}
	if len(s.frames) < len(body) {
		s.frames = make(Body, slabFrames)
	}
	if len(s.data) <= size {
		s.data = make([]byte, slabBytes)
	}
	body = body.copyTo(s.frames, s.data)
	s.frames, s.data = s.frames[len(body):], s.data[size:]
	return body
}

// checkTopic refuses a topic whose messages a node would drop silently.
func checkTopic(topic string) error {
	if !strings.HasPrefix(topic, "$") {
		return nil
	}
	for _, prefix := range []string{"$zmesh.", "$group.", "$client."} {
		if strings.HasPrefix(topic, prefix) {
			return newError(ErrBadRequest,
				"topics that begin with %s are reserved: choose another", prefix)
		}
	}
	return nil
}
