// CURVE keys, and their files.

package zmesh

import (
	"crypto/rand"
	"encoding/binary"
	"math"
	"os"
	"strings"

	"golang.org/x/crypto/curve25519"

	"zmesh/internal/zmtp"
)

// The digits of Z85 (ZeroMQ RFC 32).
const z85 = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#"

// A keySource is a key as text, the path of its file, or neither.
type keySource struct{ text, file string }

// loadKeys returns nil for a client without encryption.
func loadKeys(own, server keySource) (keys *zmtp.Keys, err error) {
	var none keySource
	if own == none && server == none {
		return nil, nil
	}
	keys = new(zmtp.Keys)
	if own == none {
		_, err = rand.Read(keys.Secret[:])
	} else {
		keys.Secret, err = own.load("secret-key")
	}
	if err != nil {
		return nil, err
	}
	curve25519.ScalarBaseMult(&keys.Public, &keys.Secret)
	keys.Server = keys.Public
	if server != none {
		keys.Server, err = server.load("public-key")
	}
	return keys, err
}

func (s keySource) load(field string) (key [32]byte, err error) {
	if s.file == "" {
		if key, ok := decodeKey(s.text); ok {
			return key, nil
		}
		return key, newError(ErrBadOption,
			"a %s has the 40 characters that `zmesh key` writes", field)
	}
	content, err := os.ReadFile(s.file)
	if err != nil {
		failure := newError(ErrBadOption, "cannot read the key file: %v", err)
		failure.cause = err
		return key, failure
	}
	for line := range strings.SplitSeq(strings.TrimPrefix(string(content), "\ufeff"), "\n") {
		name, value, _ := strings.Cut(line, "=")
		key, ok := decodeKey(strings.Trim(value, " \t\r\"'"))
		if ok && strings.TrimSpace(name) == field {
			return key, nil
		}
	}
	return key, newError(ErrBadOption,
		"the key file %s has no valid %s: `zmesh key NAME` writes such files", s.file, field)
}

func decodeKey(text string) (key [32]byte, ok bool) {
	if len(text) != 40 {
		return key, false
	}
	for word := range 8 {
		var number uint64
		for _, digit := range []byte(text[5*word:][:5]) {
			value := strings.IndexByte(z85, digit)
			if number = 85*number + uint64(value); value < 0 || number > math.MaxUint32 {
				return key, false
			}
		}
		binary.BigEndian.PutUint32(key[4*word:], uint32(number))
	}
	return key, true
}
