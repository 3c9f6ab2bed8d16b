// The greeting, and the handshakes of NULL and CURVE.

package zmtp

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/crypto/nacl/box"
)

const maxHandshakeBytes = 16 << 10

// A KeyError says why the keys of the two sides probably do not match. A node gives no reason.
type KeyError string

func (e KeyError) Error() string { return string(e) }

// A Refusal is the reason in the peer's ERROR command.
type Refusal string

func (e Refusal) Error() string { return string(e) }

// Keys are the client's key pair, and the public key of the server.
type Keys struct{ Public, Secret, Server [32]byte }

// A Session is the result of a handshake.
type Session struct {
	// Properties are those of the peer, with names in lower case.
	Properties map[string]string
	// The ciphers are nil without encryption.
	Sending, Receiving *Cipher
}

type handshake struct {
	Session
	stream io.ReadWriter
	// The likely reason if the peer closes the connection at this step.
	suspicion KeyError
}

// Handshake opens a connection, which is encrypted unless keys is nil. It reads no byte beyond the
// handshake.
func Handshake(stream io.ReadWriter, properties map[string]string, keys *Keys) (Session, error) {
	h := handshake{stream: stream}
	var metadata []byte
	for name, value := range properties {
		metadata = append(append(metadata, byte(len(name))), name...)
		metadata = append(binary.BigEndian.AppendUint32(metadata, uint32(len(value))), value...)
	}
	var err error
	if keys == nil {
		metadata, err = h.null(metadata)
	} else {
		metadata, err = h.curve(metadata, keys)
	}
	if err == nil {
		h.Properties, err = parseProperties(metadata)
	}
	return h.Session, err
}

func (h *handshake) null(metadata []byte) ([]byte, error) {
	if err := h.greet("NULL", "its mesh has a key, which this client needs, too"); err != nil {
		return nil, err
	}
	return h.exchange("READY", metadata, "READY")
}

func (h *handshake) curve(metadata []byte, keys *Keys) ([]byte, error) {
	if err := h.greet("CURVE", "it uses no key"); err != nil {
		return nil, err
	}
	public, secret, err := box.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	first, second := []byte{7: 1}, []byte{7: 2}

	h.suspicion = "its public key differs from the server key of this client"
	hello := join([]byte{1, 0}, make([]byte, 72), public[:], first)
	hello = box.Seal(hello, make([]byte, 64), nonce("CurveZMQHELLO---", first),
		&keys.Server, secret)
	welcome, err := h.exchange("HELLO", hello, "WELCOME")
	if err != nil {
		return nil, err
	} else if len(welcome) != 16+box.Overhead+32+96 {
		return nil, malformed("WELCOME has the wrong size")
	}
	welcome, ok := box.Open(nil, welcome[16:], nonce("WELCOME-", welcome), &keys.Server, secret)
	if !ok {
		return nil, h.suspicion
	}
	transient, cookie := (*[32]byte)(welcome), welcome[32:]

	h.suspicion = "it does not accept the key of this client"
	vouch, vouched := make([]byte, 16), join(public[:], keys.Server[:])
	if _, err := rand.Read(vouch); err != nil {
		return nil, err
	}
	vouch = box.Seal(vouch, vouched, nonce("VOUCH---", vouch), transient, &keys.Secret)
	var key [32]byte
	box.Precompute(&key, transient, secret)
	initiate := box.SealAfterPrecomputation(join(cookie, second),
		join(keys.Public[:], vouch, metadata), nonce("CurveZMQINITIATE", second), &key)
	ready, err := h.exchange("INITIATE", initiate, "READY")
	if err != nil {
		return nil, err
	} else if len(ready) < 8 {
		return nil, malformed("READY is too short")
	}
	metadata, ok = box.OpenAfterPrecomputation(nil, ready[8:],
		nonce("CurveZMQREADY---", ready), &key)
	if !ok {
		return nil, malformed("READY was changed")
	}
	h.Sending = &Cipher{key: key, prefix: "CurveZMQMESSAGEC", count: 2}
	h.Receiving = &Cipher{key: key, prefix: "CurveZMQMESSAGES"}
	h.Receiving.count = binary.BigEndian.Uint64(ready)
	return metadata, nil
}

// greeting has a 1 in its signature, because only then does a node send PINGs.
func greeting(mechanism string) []byte {
	data := []byte{0: 0xFF, 8: 1, 9: 0x7F, 10: 3, 11: 1, 63: 0}
	copy(data[12:], mechanism)
	return data
}

func (h *handshake) greet(mechanism string, suspicion KeyError) error {
	own, other := greeting(mechanism), make([]byte, 64)
	if _, err := h.stream.Write(own); err != nil {
		return err
	}
	if err := h.read(other[:11]); err != nil {
		return err
	} else if other[0] != 0xFF || other[9]&1 == 0 || other[10] < 3 {
		return malformed("this is not the client port of a node")
	}
	// A node that is full or leaving closes before it greets.
	h.suspicion = suspicion
	if err := h.read(other[11:]); err != nil {
		return err
	} else if !bytes.Equal(own[12:32], other[12:32]) {
		return suspicion
	}
	return nil
}

// exchange sends a command, and returns the data of the expected answer.
func (h *handshake) exchange(name string, data []byte, expected string) ([]byte, error) {
	if _, err := h.stream.Write(AppendCommand(nil, name, data)); err != nil {
		return nil, h.explain(err)
	}
	header := make([]byte, 9)
	err := h.read(header[:2])
	if err == nil && header[0]&flagLong != 0 {
		err = h.read(header[2:])
	}
	if err != nil {
		return nil, err
	}
	_, length := parseHeader(header)
	if header[0]&flagCommand == 0 || length > maxHandshakeBytes {
		return nil, malformed("expected " + expected)
	}
	body := make([]byte, length)
	if err := h.read(body); err != nil {
		return nil, err
	}
	switch answer, data, _ := cutName(body); string(answer) {
	case expected:
		return data, nil
	case "ERROR":
		reason, _, _ := cutName(data)
		return nil, Refusal(reason)
	default:
		return nil, malformed(fmt.Sprintf("expected %s, not %q", expected, answer))
	}
}

func (h *handshake) read(into []byte) error {
	_, err := io.ReadFull(h.stream, into)
	return h.explain(err)
}

func (h *handshake) explain(err error) error {
	if err == nil || h.suspicion == "" || errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return h.suspicion
}

func parseProperties(data []byte) (map[string]string, error) {
	properties := map[string]string{}
	for len(data) > 0 {
		name, rest, _ := cutName(data)
		if len(rest) < 4 || binary.BigEndian.Uint32(rest) > uint32(len(rest)-4) {
			return nil, malformed("a property is cut off")
		}
		end := 4 + binary.BigEndian.Uint32(rest)
		properties[strings.ToLower(string(name))], data = string(rest[4:end]), rest[end:]
	}
	return properties, nil
}

func join(parts ...[]byte) []byte { return bytes.Join(parts, nil) }
