//! Settings for unchanged ZeroMQ programs.

use super::{ADDRESSES, Setting};
use crate::settings::{endpoints, tunnels};

pub(super) const ENDPOINT: Setting = Setting {
    name: endpoints::NAME,
    value_name: "KEY=VALUE,…",
    help: "Address to bind or connect to for an unchanged ZeroMQ program; repeatable",
    details: "An `[[endpoint]]` section attaches an \
              [existing ZeroMQ program](from-plain-zeromq.md) to the mesh, without changes to its \
              code. If the program binds an address, the node connects to it. If the program \
              connects to an address, the node binds it.",
    heading: ADDRESSES,
    repeated: true,
    apply: |s, given| endpoints::read(given).map(|all| s.endpoints = all),
    show: |s| Some(endpoints::show(&s.endpoints)),
};

pub(super) const TUNNEL: Setting = Setting {
    name: tunnels::NAME,
    value_name: "KEY=VALUE,…",
    help: "End of a tunnel for whole connections: name, and bind or connect; repeatable",
    details: "A [tunnel](tunnels.md) connects two programs through two nodes, which forward the \
              bytes unchanged. Each of the two nodes needs a `[[tunnel]]` section for its end of \
              the tunnel. Changing a section interrupts that tunnel, but no other.",
    heading: ADDRESSES,
    repeated: true,
    apply: |s, given| tunnels::read(given).map(|all| s.tunnels = all),
    show: |s| Some(tunnels::show(&s.tunnels)),
};
