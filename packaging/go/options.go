// The options of a client, and the forms of its addresses.

package zmesh

import (
	"log"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	// DefaultTimeout is half the time for which nodes recognize a resent message.
	DefaultTimeout = time.Minute
	// DefaultNode is the first node of `zmesh dev`.
	DefaultNode = "127.0.0.1:5555"

	// This leaves room for a suffix within the 255 bytes of a subscriber's name.
	maxNameBytes = 200
)

// An Option configures a client in [Connect] or [New].
type Option func(*options)

type options struct {
	key, serverKey        keySource
	name                  string
	timeout               time.Duration
	publishBuffer         int
	waitsForKeys          bool
	onEvent               func(Event)
	logger                *log.Logger
	hasHandler, hasLogger bool
}

func defaultOptions() options {
	o := options{timeout: DefaultTimeout}
	// A node reads the same variable, which can list several keys.
	o.key.file, _, _ = strings.Cut(os.Getenv("ZMESH_KEY"), ",")
	o.serverKey.file = os.Getenv("ZMESH_SERVER_KEY")
	if _, isKey := decodeKey(o.serverKey.file); isKey {
		if _, err := os.Stat(o.serverKey.file); err != nil {
			o.serverKey = keySource{text: o.serverKey.file}
		}
	}
	return o
}

// WithKeyFile names a secret key file: that of the mesh, or that of this client together with a
// server key. The default is the variable ZMESH_KEY. An empty path means no key.
func WithKeyFile(path string) Option {
	return func(o *options) { o.key = keySource{file: path} }
}

// WithKey is like [WithKeyFile], but takes the 40 characters of the secret key.
func WithKey(secret string) Option {
	return func(o *options) { o.key = keySource{text: secret} }
}

// WithServerKeyFile names the public key file of the mesh. The default is the variable
// ZMESH_SERVER_KEY. An empty path means no key.
func WithServerKeyFile(path string) Option {
	return func(o *options) { o.serverKey = keySource{file: path} }
}

// WithServerKey is like [WithServerKeyFile], but takes the 40 characters of the public key.
func WithServerKey(public string) Option {
	return func(o *options) { o.serverKey = keySource{text: public} }
}

// WithName sets the routing id, which is random by default. With a name, the ID of a message is
// still recognized after the program restarts.
func WithName(name string) Option {
	return func(o *options) { o.name = name }
}

// WithTimeout limits each operation whose context has no deadline, including its resends. An
// operation can end up to 250 ms later. Resends after more than 120 s can cause duplicates.
func WithTimeout(timeout time.Duration) Option {
	return func(o *options) { o.timeout = timeout }
}

// WithEventHandler passes all events to a function, one at a time. The function must not call
// [Client.Close], and misses events while 1024 are waiting. It replaces the log, unless the client
// also has [WithLogger]. A nil handler discards the events.
func WithEventHandler(handler func(Event)) Option {
	return func(o *options) { o.onEvent, o.hasHandler = handler, true }
}

// WithLogger says where the client logs its warnings, its outages and their ends. Nil discards
// them. The default is [log.Default], or nil with [WithEventHandler].
func WithLogger(logger *log.Logger) Option {
	return func(o *options) { o.logger, o.hasLogger = logger, true }
}

func (o *options) chosenLogger() *log.Logger {
	if o.hasLogger || o.hasHandler {
		return o.logger
	}
	return log.Default()
}

// WithPublishBuffer keeps [Client.PublishUnacked] from waiting. Messages that cannot be written at
// once wait in order in a buffer of this size. One that does not fit fails with [ErrBusy].
// The default is 0, for no buffer.
func WithPublishBuffer(bytes int) Option {
	return func(o *options) { o.publishBuffer = bytes }
}

// WithWaitForKeys lets running subscriptions, watchers and followers wait while the nodes refuse
// the client's keys, as workers do. By default, their Next and Each then return [ErrWrongKey].
func WithWaitForKeys() Option {
	return func(o *options) { o.waitsForKeys = true }
}

// An address is a host with a port, or the path of a Unix socket.
type address struct{ host, port, path string }

func (a address) String() string {
	if a.path != "" {
		return "ipc://" + a.path
	}
	return net.JoinHostPort(a.host, a.port)
}

func parseAddresses(list string) ([]address, error) {
	if list == "" {
		list = os.Getenv("ZMESH_NODE")
	}
	if list == "" {
		list = DefaultNode
	}
	var addresses []address
	seen := map[address]bool{}
	for text := range strings.SplitSeq(list, ",") {
		parsed, ok := parseAddress(strings.TrimSpace(text))
		if !ok {
			return nil, newError(ErrBadOption,
				"%q is no address of a node: write HOST or HOST:PORT", text)
		} else if !seen[parsed] {
			addresses, seen[parsed] = append(addresses, parsed), true
		}
	}
	return addresses, nil
}

var defaultPorts = map[string]string{"tcp": "5555", "http": "80", "https": "443"}

// parseAddress takes the same forms as the commands.
func parseAddress(text string) (address, bool) {
	scheme, rest, hasScheme := strings.Cut(text, "://")
	if !hasScheme {
		scheme, rest = "tcp", text
	} else if scheme == "ipc" {
		return address{path: rest}, rest != ""
	}
	rest = strings.TrimSuffix(rest, "/")
	host, port, err := net.SplitHostPort(rest)
	if err != nil {
		host, port = strings.Trim(rest, "[]"), defaultPorts[scheme]
	}
	_, portErr := strconv.ParseUint(port, 10, 16)
	_, ipErr := netip.ParseAddr(host)
	// A number alone is meant as a port.
	isName := strings.Trim(host, "0123456789") != "" && !strings.ContainsAny(host, "/: ")
	isValid := defaultPorts[scheme] != "" && portErr == nil && (ipErr == nil || isName)
	return address{host: host, port: port}, isValid
}
