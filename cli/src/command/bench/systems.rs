//! The server and the client of each system, because a comparison depends on both.

use std::fmt;
use std::net::SocketAddr;

use serde_json::{Value, json};
use zmesh_node::report::current::Node;

use super::plan::Path;
use super::{nats, route};
use crate::output::printable;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The name, server and client of each path.
#[derive(Default)]
pub(super) struct Systems(Vec<[String; 3]>);

impl Systems {
    /// Asks the servers for their versions.
    pub(super) fn of<'a>(paths: impl IntoIterator<Item = &'a Path>) -> Self {
        let system = |path: &Path| match path {
            Path::Direct => [path.to_string(), "no server".into(), libzmq()],
            Path::Mesh { from, .. } => [path.to_string(), node(from), libzmq()],
            Path::Rust { from, .. } => [
                path.to_string(),
                node(from),
                format!("zmesh-client {VERSION}"),
            ],
            Path::Bare { from, .. } => [path.to_string(), node(from), minimal()],
            Path::Nats { from, .. } => {
                let version = nats::version(*from).unwrap_or("of an unknown version".into());
                [
                    path.to_string(),
                    format!("nats-server {version}"),
                    minimal(),
                ]
            }
        };
        Self(paths.into_iter().map(system).collect())
    }

    pub(super) fn with_proxy(mut self) -> Self {
        self.0.push(["proxy".into(), "zmq_proxy".into(), libzmq()]);
        self
    }

    pub(super) fn json(&self) -> Value {
        self.0
            .iter()
            .map(|[path, server, client]| json!({"path": path, "server": server, "client": client}))
            .collect()
    }
}

/// One line for each system.
impl fmt::Display for Systems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|[path, server, client]| {
            writeln!(f, "{path}: {}, with {client}", printable(server))
        })
    }
}

fn minimal() -> String {
    format!("the minimal client of zmesh bench {VERSION}")
}

fn libzmq() -> String {
    let (major, minor, patch) = zmq::version();
    format!("libzmq {major}.{minor}.{patch}")
}

fn node(address: &SocketAddr) -> String {
    let node = route::ask::<Node>(address, "node", &[]);
    node.map_or("an unknown server".into(), |node| {
        format!("zmesh {}", node.version)
    })
}
