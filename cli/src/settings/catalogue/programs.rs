//! Settings for unchanged ZeroMQ programs.

use super::{ADDRESSES, Setting};
use crate::settings::{endpoints, tunnels};

pub(super) const ENDPOINT: Setting = Setting {
    name: endpoints::NAME,
    value_name: "KEY=VALUE,…",
    help: "Address to bind or connect to for an unchanged ZeroMQ program; repeatable",
    heading: ADDRESSES,
    repeated: true,
    apply: |s, given| endpoints::read(given).map(|all| s.endpoints = all),
    show: |s| Some(endpoints::show(&s.endpoints)),
};

pub(super) const TUNNEL: Setting = Setting {
    name: tunnels::NAME,
    value_name: "KEY=VALUE,…",
    help: "End of a tunnel for whole connections: name, and bind or connect; repeatable",
    heading: ADDRESSES,
    repeated: true,
    apply: |s, given| tunnels::read(given).map(|all| s.tunnels = all),
    show: |s| Some(tunnels::show(&s.tunnels)),
};
