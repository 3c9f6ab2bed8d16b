//! Settings for unchanged ZeroMQ programs.

use super::{ADDRESSES, Setting};
use crate::settings::{endpoints, tunnels};

pub(super) const ENDPOINT: Setting = Setting {
    name: endpoints::NAME,
    value_name: "KEY=VALUE,…",
    help: "Address to bind or connect to for an unchanged ZeroMQ program; repeatable",
    details: "An endpoint is an extra address that a node binds or connects to, in order to \
              exchange messages with an [unchanged ZeroMQ program](from-plain-zeromq.md).",
    heading: ADDRESSES,
    repeated: true,
    apply: |s, given| endpoints::read(given).map(|all| s.endpoints = all),
    show: |s| Some(endpoints::show(&s.endpoints)),
};

pub(super) const TUNNEL: Setting = Setting {
    name: tunnels::NAME,
    value_name: "KEY=VALUE,…",
    help: "End of a tunnel for whole connections: name, and bind or connect; repeatable",
    details: "A [tunnel](tunnels.md) carries the connections between two programs from one node to \
              another, byte for byte. Each of the two nodes needs a `[[tunnel]]` section for its \
              end of the tunnel. If the settings of a tunnel have not changed, its connections \
              stay open during a reload.",
    heading: ADDRESSES,
    repeated: true,
    apply: |s, given| tunnels::read(given).map(|all| s.tunnels = all),
    show: |s| Some(tunnels::show(&s.tunnels)),
};
