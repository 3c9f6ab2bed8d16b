//! Settings of an edge.

use super::{Setting, Shown, text};

const EDGE: &str = "Edge";

pub(super) const UPLINK: Setting = Setting {
    name: "uplink",
    value_name: "HOST:PORT",
    help: "Client address of a hub's node: makes this mesh an edge of that hub; repeatable",
    heading: EDGE,
    repeated: true,
    apply: |s, given| given.addresses().map(|it| s.node.uplink.addresses = it),
    show: |s| Some(Shown::List(s.node.uplink.addresses.clone())),
};

pub(super) const KEY: Setting = Setting {
    name: "uplink-key",
    value_name: "FILE",
    help: "Secret key of this edge, as a client of the hub",
    heading: EDGE,
    repeated: false,
    apply: |s, given| given.path().map(|it| s.key_files.uplink = Some(it)),
    show: |s| text(&s.key_files.uplink.as_ref()?.to_string_lossy()),
};

pub(super) const SERVER_KEY: Setting = Setting {
    name: "uplink-server-key",
    value_name: "FILE",
    help: "Public key of the hub: encrypts the uplink",
    heading: EDGE,
    repeated: false,
    apply: |s, given| given.path().map(|it| s.key_files.hub = Some(it)),
    show: |s| text(&s.key_files.hub.as_ref()?.to_string_lossy()),
};

pub(super) const LOCAL: Setting = Setting {
    name: "local",
    value_name: "PREFIX",
    help: "Topics, services and queues that stay at this edge; repeatable",
    heading: EDGE,
    repeated: true,
    apply: |s, given| given.prefixes().map(|it| s.node.uplink.local = it),
    show: |s| Some(Shown::List(s.node.uplink.local.clone())),
};
