//! Starting, reloading and stopping a node.

use std::time::Duration;

use zmesh_node::{Config, Fatal, Node, Reload, ReloadHandle, StartError, StopHandle, start};

use crate::any;

fn node() {
    let _: fn(&Node) -> &str = Node::name;
    let _: fn(&Node) -> &str = Node::client;
    let _: fn(&Node) -> u16 = Node::client_port;
    let _: fn(&Node) -> &str = Node::gossip;
    let _: fn(&Node) -> &str = Node::link;
    let _: fn(&Node) -> Result<bool, Fatal> = Node::wait_ready;
    let _: fn(&Node) -> Option<Duration> = Node::wait_draining;
    let _: fn(&Node) -> StopHandle = Node::stop_handle;
    let _: fn(&Node) -> ReloadHandle = Node::reload_handle;
    let _: fn(Node) -> Result<(), Fatal> = Node::wait;
    let _: fn(&Node, fn(&str)) = Node::follow_drain;
}

fn reload() {
    match any() {
        Reload::Changed {
            config: _,
            changes: _,
        }
        | Reload::Unchanged
        | Reload::Refused(_) => {}
    }
}

fn reload_handle() {
    let _: fn(&ReloadHandle, Reload) = ReloadHandle::reload;
}

fn start_error() {
    match any() {
        StartError::Config(_)
        | StartError::Bind {
            what: _,
            address: _,
            error: _,
            remedy: _,
        }
        | StartError::Folder(_)
        | StartError::Gossip(_)
        | StartError::System(_)
        | StartError::Metrics(_) => {}
    }
}

fn stop_handle() {
    let _: fn(&StopHandle) = StopHandle::stop;
}

fn others() {
    let _: fn(Config, fn() -> u64) -> Result<Node, StartError> = start;
}
