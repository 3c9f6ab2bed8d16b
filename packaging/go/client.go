// The client, and its start.

package zmesh

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"sync"
	"sync/atomic"
	"time"

	"zmesh/internal/zmtp"
)

// A Client uses a mesh, and fails over between its nodes. One client is enough for a program.
type Client struct {
	addresses []address
	keys      *zmtp.Keys
	name      string
	program   map[string]string
	timeout   time.Duration
	// Whether subscriptions, watchers and followers outlast a refusal of the keys.
	waitsForKeys bool
	// The index of the address that was found last. New links begin there.
	preferred atomic.Int32
	random    [8]byte
	ids       atomic.Uint64

	// Each kind of operation has its own connection, so that a large or throttled operation delays
	// no other kind. A connection opens at its first use.
	calls, acks, gets, reads *lane
	publisher                *publisher

	health     *health
	events     chan *news
	eventsDone chan struct{}

	// The calls of Serve and Work that have not returned, and the goroutines of their handlers.
	workers, runners tally
	abortedJobs      atomic.Int64
	// The first context ends when Shutdown begins, the second when it gives up on handlers.
	working, patience            context.Context
	stopWorkers, abandonHandlers context.CancelFunc

	// The context ends when Close begins. The mutex orders this with new goroutines.
	ctx        context.Context
	cancel     context.CancelFunc
	mu         sync.Mutex
	goroutines sync.WaitGroup
	closing    sync.Once
	closeErr   error
}

// Connect returns a client as soon as one of its nodes answers. The context limits only this wait.
//
// Nodes are addresses with commas between them: HOST:PORT, HOST for port 5555, or ipc://PATH. All
// hosts of a name are tried. An empty string stands for the variable ZMESH_NODE, or [DefaultNode].
func Connect(ctx context.Context, nodes string, options ...Option) (*Client, error) {
	c, err := New(nodes, options...)
	if err != nil {
		return nil, err
	}
	link := c.calls.link
	link.Lock()
	link.start()
	err = link.await(ctx, link.isConnected)
	link.Unlock()
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// New is like [Connect], but does not wait. Use it in a program that may start before its nodes.
func New(nodes string, options ...Option) (*Client, error) {
	o := defaultOptions()
	for _, option := range options {
		option(&o)
	}
	c := &Client{name: o.name, program: describe(o.name), timeout: o.timeout}
	_, err := rand.Read(c.random[:])
	if err != nil {
		return nil, err
	}
	if c.name == "" {
		c.name = hex.EncodeToString(c.random[:])
	}
	if len(c.name) > maxNameBytes || c.name[0] == 0 {
		return nil, newError(ErrBadOption, "a name has at most 200 bytes, and no zero byte first")
	}
	if c.timeout <= 0 {
		return nil, newError(ErrBadOption, "the timeout must be positive, not %v", c.timeout)
	}
	if o.publishBuffer < 0 {
		return nil, newError(ErrBadOption, "the publish buffer cannot be %d bytes", o.publishBuffer)
	}
	if c.addresses, err = parseAddresses(nodes); err != nil {
		return nil, err
	}
	if c.keys, err = loadKeys(o.key, o.serverKey); err != nil {
		return nil, err
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.working, c.stopWorkers = context.WithCancel(context.Background())
	c.patience, c.abandonHandlers = context.WithCancel(context.Background())
	c.health = newHealth(c)
	c.calls, c.acks = newLane(c, callLane), newLane(c, ackLane)
	c.gets, c.reads = newLane(c, getLane), newLane(c, readLane)
	c.waitsForKeys, c.reads.waitsForKeys = o.waitsForKeys, o.waitsForKeys
	c.publisher = newPublisher(c, o.publishBuffer)
	c.events, c.eventsDone = make(chan *news, maxWaitingEvents), make(chan struct{})
	go c.deliverEvents(o.onEvent, o.chosenLogger())
	return c, nil
}

// Node returns the address of the node that gets the client's calls, or "" while none answers.
func (c *Client) Node() string {
	link := c.calls.link
	link.Lock()
	defer link.Unlock()
	if link.start(); !link.isConnected() {
		return ""
	}
	return link.current.node
}

// spawnUnlessClosed starts a goroutine that Close waits for.
func (c *Client) spawnUnlessClosed(run func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return false
	}
	c.spawn(run)
	return true
}

// spawn is for links that have not ended: Close is still waiting for their first goroutine.
func (c *Client) spawn(run func()) {
	c.goroutines.Go(func() {
		run()
	})
}

// limit applies the client's timeout to a context without a deadline.
func (c *Client) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.timeout)
}

// newID returns an id that no other client uses, not even an earlier client of the same name.
func (c *Client) newID() string {
	var id [16]byte
	binary.BigEndian.PutUint64(id[copy(id[:], c.random[:]):], c.ids.Add(1))
	var text [32]byte
	hex.Encode(text[:], id[:])
	return string(text[:])
}
