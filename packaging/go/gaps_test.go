// Tests which confirmations end a gap.

package zmesh

import "testing"

func TestOnlyAConfirmationThatWasAskedForAfterTheCauseEndsAGap(t *testing.T) {
	for cause, set := range map[string]func(*Client, *conn, bool){
		"silence": func(_ *Client, c *conn, lasts bool) {
			if c.quietTicks = 0; lasts {
				c.quietTicks = silentTicks
			}
		},
		"outage": func(client *Client, _ *conn, lasts bool) {
			if lasts {
				client.health.report(nil, statusAt("node", stateUnreachable))
			} else {
				client.health.report(nil, statusAt("node", stateReady))
			}
		},
	} {
		client, _ := New("unused", WithEventHandler(nil))
		defer client.Close()
		in, c := client.newInbox([]string{"a"}, "", false), new(conn)
		in.addFeeds("SUB", 1)
		f := in.feeds[0]
		f.current, f.conns = c, []*conn{c}
		confirm := func(gaps uint64) {
			t.Helper()
			if f.handleMessage(c, Text("$zmesh.ready", "a")); in.gaps.count != gaps {
				t.Fatalf("%s: got %d gaps instead of %d", cause, in.gaps.count, gaps)
			}
		}
		confirm(0)
		set(client, c, true)
		f.handleTick()
		confirm(0)
		set(client, c, false)
		confirm(0)
		f.handleTick()
		confirm(1)
		f.handleTick()
		confirm(1)
	}
}
