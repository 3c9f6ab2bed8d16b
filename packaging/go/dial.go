// Attempts to connect: names, TCP, the handshake, and the first notice of a node.

package zmesh

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sort"
	"strconv"
	"strings"
	"time"

	"zmesh/internal/zmtp"
)

// After this time without an answer, the next node is tried beside the earlier ones.
const headStart = 500 * time.Millisecond

var errTaken = newError(ErrTimeout, "another address leads to the same node")

// A dialer says how a link connects. It does not change after the link's start.
type dialer struct {
	addresses  []address
	keys       *zmtp.Keys
	properties map[string]string
	// The other links of a subscription, which share its lock and must have other nodes.
	rivals []*link
}

func (d *dialer) is(socketType string) bool { return d.properties["Socket-Type"] == socketType }

// isTaken needs the lock.
func (d *dialer) isTaken(c *conn) bool {
	for _, rival := range d.rivals {
		if rival.current != nil && c.instance != "" && rival.current.instance == c.instance {
			return true
		}
	}
	return false
}

// A target is one host of a listed address.
type target struct {
	index             int
	node              string
	network, endpoint string
}

// A round tries each host of each address once, and the last host of the link at the end.
type round struct {
	*dialer
	first    int
	last     target
	patience time.Duration
}

func (r round) run(ctx context.Context) (*conn, []*Error) {
	return race(ctx, len(r.addresses), func(ctx context.Context, turn int) (*conn, []*Error) {
		targets, err := r.resolve(ctx, (r.first+turn)%len(r.addresses))
		if err != nil {
			return nil, []*Error{newError(ErrTimeout, "%v", err)}
		}
		c, failures := race(ctx, len(targets), func(ctx context.Context, i int) (*conn, []*Error) {
			c, err := r.attempt(ctx, targets[i], len(r.addresses) > 1 || len(targets) > 1)
			return c, []*Error{err}
		})
		// A refusal says more than a host of the same name where nothing listens.
		for _, it := range failures {
			if !it.Is(ErrTimeout) {
				return c, []*Error{it}
			}
		}
		return c, failures
	})
}

func (r round) resolve(ctx context.Context, index int) ([]target, error) {
	listed := r.addresses[index]
	if listed.path != "" {
		return []target{{index, listed.String(), "unix", listed.path}}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.patience)
	defer cancel()
	hosts, err := net.DefaultResolver.LookupIPAddr(ctx, listed.host)
	var targets []target
	for _, host := range hosts {
		endpoint := net.JoinHostPort(host.String(), listed.port)
		targets = append(targets, target{index, listed.String(), "tcp", endpoint})
	}
	sort.SliceStable(targets, func(_, later int) bool { return targets[later] == r.last })
	return targets, err
}

// race begins the attempts in turn. It returns the first connection to a ready node, or else any
// connection, or else all errors.
func race(
	ctx context.Context, count int, attempt func(context.Context, int) (*conn, []*Error),
) (best *conn, failures []*Error) {
	type result struct {
		conn     *conn
		failures []*Error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	for begun, ended := 0, 0; ; {
		if begun < count && ctx.Err() == nil {
			go func(turn int) {
				c, failures := attempt(ctx, turn)
				results <- result{c, failures}
			}(begun)
			begun++
		} else if ended == begun {
			return best, failures
		}
		select {
		case <-time.After(headStart):
		case it := <-results:
			if ended++; it.conn == nil {
				failures = append(failures, it.failures...)
				continue
			}
			if best == nil || best.state != stateReady && it.conn.state == stateReady {
				best, it.conn = it.conn, best
			}
			if it.conn != nil {
				it.conn.close()
			}
			if best.state == stateReady {
				cancel()
			}
		}
	}
}

func (r round) attempt(ctx context.Context, to target, hasChoice bool) (*conn, *Error) {
	ctx, cancel := context.WithTimeout(ctx, r.patience)
	defer cancel()
	c, err := r.open(ctx, to)
	if err != nil {
		return nil, explainDial(to, err)
	}
	if c.hasChoice = hasChoice; r.is("XPUB") && hasChoice {
		dealer := dialer{keys: r.keys, properties: map[string]string{"Socket-Type": "DEALER"}}
		for _, name := range programProperties {
			dealer.properties[name] = r.properties[name]
		}
		if c.monitor, err = dealer.open(ctx, to); err != nil {
			c.close()
			return nil, explainDial(to, err)
		}
		c.state = c.monitor.state
	}
	if len(r.rivals) > 0 {
		r.rivals[0].Lock()
		defer r.rivals[0].Unlock()
		if r.isTaken(c) {
			c.close()
			return nil, errTaken
		}
	}
	return c, nil
}

func (d *dialer) open(ctx context.Context, to target) (*conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, to.network, to.endpoint)
	if err != nil {
		return nil, err
	}
	c := &conn{target: to, socket: socket, direct: newDirectWriter(socket), state: stateReady}
	done := make(chan error)
	go func() { done <- d.shakeHands(c) }()
	select {
	case err = <-done:
	case <-ctx.Done():
		socket.Close()
		<-done
		err = os.ErrDeadlineExceeded
	}
	if err != nil {
		socket.Close()
		return nil, err
	}
	return c, nil
}

func (d *dialer) shakeHands(c *conn) error {
	session, err := zmtp.Handshake(c.socket, d.properties, d.keys)
	if err != nil {
		return err
	}
	// Other nodes can have higher limits than this node, so its limits apply only to sending.
	c.reader = zmtp.NewReader(c.socket, session.Receiving, zmtp.Widest)
	c.cipher, c.instance, c.limits = session.Sending, session.Properties["x-instance"], zmtp.Widest
	if bytes, err := strconv.Atoi(session.Properties["x-max-message"]); err == nil {
		c.limits.Bytes = bytes
	}
	if frames, err := strconv.Atoi(session.Properties["x-max-frames"]); err == nil {
		c.limits.Frames = frames
	}
	for feature := range strings.FieldsSeq(session.Properties["x-features"]) {
		c.hasDeadlines = c.hasDeadlines || feature == "deadlines"
		c.hasSerial = c.hasSerial || feature == "serial"
	}
	if d.is("SUB") {
		return nil
	}
	c.batch = zmtp.AppendMessage(nil, []string{"$zmesh.notices"}, nil)
	if _, err := c.socket.Write(c.seal()); err != nil || d.is("XPUB") {
		return err
	}
	return c.readFirstNotice()
}

func (c *conn) readFirstNotice() error {
	for hasNotice := false; !hasNotice; {
		items, err := c.reader.Read()
		if err != nil {
			return err
		}
		for _, item := range items {
			if Body(item.Frames).has(0, "$zmesh.notice") {
				c.note(item.Frames)
				hasNotice = true
			} else if !item.IsCommand {
				return errors.New("it sends no notices: it is a proxy, or older than 0.2.1")
			}
		}
	}
	if c.state == stateClosed {
		return io.EOF
	}
	return nil
}

func explainDial(to target, err error) *Error {
	switch {
	case errors.As(err, new(zmtp.KeyError)):
		return newError(ErrWrongKey, "%s: %v. Check the keys with `zmesh doctor`", to.node, err)
	case errors.As(err, new(zmtp.Refusal)):
		return newError(ErrDenied, "%s: %v", to.node, err)
	case err == os.ErrDeadlineExceeded:
		return newError(ErrTimeout, "%s hangs, or is joining the mesh", to.node)
	case err == io.EOF:
		return newError(ErrTimeout, "%s is stopping, or has reached max-connections", to.node)
	}
	return newError(ErrTimeout, "%s: %v", to.node, err)
}
