// The start of a subscription.

package zmesh

import (
	"context"
	"net"
	"time"
)

const (
	// A node closes the connection after a longer prefix.
	maxPrefixBytes = 4096
	// Of the hosts of a single name, one delivers, and two stand by.
	maxHosts = 3
	// How long a ready subscription waits for nodes that neither answer nor refuse.
	standbyTime = time.Second
)

func subscribeTo(prefix string) []string     { return []string{"\x01" + prefix} }
func unsubscribeFrom(prefix string) []string { return []string{"\x00" + prefix} }

func (c *Client) subscribe(ctx context.Context, prefixes []string, isWatcher bool) (*inbox, error) {
	if len(prefixes) == 0 {
		return nil, newError(ErrBadRequest, `a subscription needs a prefix: "" matches all topics`)
	}
	for _, prefix := range prefixes {
		if len(prefix) > maxPrefixBytes {
			const text = "a prefix has at most 4096 bytes, not %d"
			return nil, newError(ErrBadRequest, text, len(prefix))
		}
	}
	ctx, cancel := c.limit(ctx)
	defer cancel()
	if links := c.countNodes(ctx); links > 1 && !claimsOf(prefixes).areAllSystem() {
		in := c.newInbox(prefixes, "$zmesh.client."+c.name+"."+c.newID(), isWatcher)
		err := in.open(ctx, "SUB", links)
		// A program that lists one address needs no permission for a name.
		if err == nil || !in.isNameDenied || len(c.addresses) > 1 {
			return in, err
		}
	}
	in := c.newInbox(prefixes, "", isWatcher)
	return in, in.open(ctx, "SUB", 1)
}

func (c *Client) countNodes(ctx context.Context) int {
	if len(c.addresses) > 1 || c.addresses[0].path != "" {
		return len(c.addresses)
	}
	// A host can have an address of each family. The link reports a name that is unknown.
	hosts, _ := net.DefaultResolver.LookupIP(ctx, "ip4", c.addresses[0].host)
	if len(hosts) == 0 {
		hosts, _ = net.DefaultResolver.LookupIP(ctx, "ip6", c.addresses[0].host)
	}
	return clamp(len(hosts), 1, maxHosts)
}

func (c *Client) newInbox(prefixes []string, name string, isWatcher bool) *inbox {
	in := &inbox{client: c, prefixes: distinct(prefixes), claims: claimsOf(prefixes), name: name}
	var topics []string
	if name != "" {
		topics = append(topics, name, "$zmesh.term")
	}
	if isWatcher {
		topics = append(topics, "$zmesh.current")
		in.reconciler = newReconciler(name != "", in.add)
	}
	topics = append(topics, "$zmesh.denied", "$zmesh.ready", "$zmesh.dropped")
	for _, it := range in.claims {
		if topics = append(topics, it.prefix); !isSystem(it.prefix) {
			in.permitted = it.prefix
		}
	}
	for _, topic := range topics {
		in.greeting = append(in.greeting, subscribeTo(topic))
	}
	return in
}

// open starts the links, and waits until the subscription is ready.
func (in *inbox) open(ctx context.Context, socketType string, links int) error {
	ctx, cancel := in.client.limit(ctx)
	defer cancel()
	in.addFeeds(socketType, links)
	in.Lock()
	defer in.Unlock()
	for _, f := range in.feeds {
		f.start()
	}
	err := in.until(ctx, func() bool { return in.isReady || in.failure() != nil })
	if err != nil {
		err = in.feeds[0].explain(err)
	} else {
		err = in.failure()
	}
	if err != nil {
		in.end(err)
		return err
	}
	// A node that hangs gets the subscription when it continues.
	standby, cancel := context.WithTimeout(ctx, standbyTime)
	defer cancel()
	for _, f := range in.feeds {
		in.until(standby, func() bool { return f == in.source || f.failure != nil || f.isKnown() })
	}
	return nil
}

func (in *inbox) addFeeds(socketType string, count int) {
	for i := range count {
		f := &feed{inbox: in, parting: map[*conn]bool{}}
		f.link = newLink(in.client.ctx, in.client, socketType, f)
		f.guard, f.waitsForKeys = &in.guard, in.client.waitsForKeys
		if all := in.client.addresses; count > 1 {
			f.dialer.addresses = []address{all[i%len(all)]}
			// A node answers this property with its instance.
			f.dialer.properties["X-Endpoint"] = ""
		}
		for _, other := range in.feeds {
			other.dialer.rivals = append(other.dialer.rivals, f.link)
			f.dialer.rivals = append(f.dialer.rivals, other.link)
		}
		in.feeds = append(in.feeds, f)
	}
}
