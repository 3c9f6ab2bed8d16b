//! Settings of an edge, and of its hub.

use std::time::Duration;

use super::{Setting, Shown, text, units};

const EDGE: &str = "Edge";

pub(super) const UPLINK: Setting = Setting {
    name: "uplink",
    value_name: "HOST:PORT",
    help: "Client address or wss:// URL of a hub's node: makes this mesh an edge; repeatable",
    details: "See [edges](edges.md).",
    heading: EDGE,
    repeated: true,
    apply: |s, given| given.hub_addresses().map(|it| s.node.uplink.addresses = it),
    show: |s| Some(Shown::List(s.node.uplink.addresses.clone())),
};

pub(super) const KEY: Setting = Setting {
    name: "uplink-key",
    value_name: "FILE",
    help: "Secret key of this edge, as a client of the hub",
    details: "You must also set `uplink-server-key`.",
    heading: EDGE,
    repeated: false,
    apply: |s, given| given.path().map(|it| s.key_files.uplink = Some(it)),
    show: |s| text(&s.key_files.uplink.as_ref()?.to_string_lossy()),
};

pub(super) const SERVER_KEY: Setting = Setting {
    name: "uplink-server-key",
    value_name: "FILE",
    help: "Public key of the hub: encrypts the uplink",
    details: "",
    heading: EDGE,
    repeated: false,
    apply: |s, given| given.path().map(|it| s.key_files.hub = Some(it)),
    show: |s| text(&s.key_files.hub.as_ref()?.to_string_lossy()),
};

pub(super) const PROXY: Setting = Setting {
    name: "uplink-proxy",
    value_name: "URL",
    help: "HTTP proxy for the uplink: http://HOST:PORT, or with USER@ before the host",
    details: "Variables such as `HTTPS_PROXY` are ignored. See [firewalls](firewalls.md).",
    heading: EDGE,
    repeated: false,
    apply: |s, given| {
        let url = Some(given.text()?).filter(|it| !it.is_empty());
        s.node.uplink.proxy = url.map(|it| it.parse()).transpose()?;
        Ok(())
    },
    show: |s| text(&s.node.uplink.proxy.as_ref()?.to_string()),
};

pub(super) const PROXY_PASSWORD: Setting = Setting {
    name: "uplink-proxy-password-file",
    value_name: "FILE",
    help: "File whose first line is the password of the proxy's user",
    details: "",
    heading: EDGE,
    repeated: false,
    apply: |s, given| given.path().map(|it| s.key_files.proxy_password = Some(it)),
    show: |s| text(&s.key_files.proxy_password.as_ref()?.to_string_lossy()),
};

pub(super) const CA: Setting = Setting {
    name: "uplink-ca",
    value_name: "FILE",
    help: "Certificates (PEM) to trust for a wss:// uplink, instead of the system's roots",
    details: "",
    heading: EDGE,
    repeated: false,
    apply: |s, given| given.path().map(|it| s.key_files.uplink_ca = Some(it)),
    show: |s| text(&s.key_files.uplink_ca.as_ref()?.to_string_lossy()),
};

pub(super) const PING: Setting = Setting {
    name: "uplink-ping",
    value_name: "DURATION",
    help: "Time between pings on an idle uplink; the edge reconnects after three missed pings",
    details: "",
    heading: EDGE,
    repeated: false,
    apply: |s, given| {
        let every = given.duration(Duration::from_secs(1)..=Duration::from_secs(3600))?;
        // Printed settings must read back as equal ones.
        if every != s.node.uplink.ping_every() {
            s.node.uplink.ping = Some(every);
        }
        Ok(())
    },
    show: |s| text(&units::show_duration(s.node.uplink.ping_every())),
};

pub(super) const LOCAL: Setting = Setting {
    name: "local",
    value_name: "PREFIX",
    help: "Topics, services and queues that stay at this edge; repeatable",
    details: "Names that begin with one of these prefixes are not shared with the hub.",
    heading: EDGE,
    repeated: true,
    apply: |s, given| given.prefixes().map(|it| s.node.uplink.local = it),
    show: |s| Some(Shown::List(s.node.uplink.local.clone())),
};

pub(super) const WARN_AFTER: Setting = Setting {
    name: "edge-warn-after",
    value_name: "DURATION",
    help: "At a hub: time without contact after which an offline edge raises an alert",
    details: "",
    heading: EDGE,
    repeated: false,
    apply: |s, given| {
        // A hub forgets an edge after a week.
        let time = given.duration(Duration::from_secs(1)..=Duration::from_secs(6 * 24 * 3600));
        time.map(|it| s.node.edge_warn_after = it)
    },
    show: |s| text(&units::show_duration(s.node.edge_warn_after)),
};

const OVERFLOWS: [(&str, bool); 2] = [("pass", false), ("refuse", true)];

pub(super) const OVERFLOW: Setting = Setting {
    name: "uplink-overflow",
    value_name: "CHOICE",
    help: "What a full outbox does with acked messages: pass (without storing them) or refuse",
    details: "The [outbox](edges.md#acked-messages) stores an edge's acked messages until the hub \
              has them. With `pass`, a message that does not fit is still acked, and is lost if \
              the edge stays offline. With `refuse`, the publisher gets `busy`.",
    heading: EDGE,
    repeated: false,
    apply: |s, given| {
        given
            .choice(&OVERFLOWS)
            .map(|it| s.node.uplink.refuses_overflow = it)
    },
    show: |s| {
        let refuses = s.node.uplink.refuses_overflow;
        text(if refuses { "refuse" } else { "pass" })
    },
};
