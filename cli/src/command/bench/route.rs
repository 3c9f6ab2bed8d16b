//! The nodes on the path of a run's messages, which the report shows.

use std::net::SocketAddr;

use serde::de::DeserializeOwned;
use zmesh_node::report::current::{Explain, Node};

use super::plan::{Path, Plan};
use crate::http;
use crate::http::Answer;
use crate::output::printable;

/// The path, such as `node1 → node2, node3`, or `node1 → node2 (owner of bench) → node3` if the
/// topic has one order for all publishers. `None` if no node answers over HTTP, as with the
/// addresses of a zmq_proxy.
pub(super) fn describe(plan: &Plan) -> Option<String> {
    let Path::Mesh { from, to } = &plan.path else {
        return None;
    };
    let topic = plan.topics[0].as_str();
    let explain: Explain = ask(from, "explain", &[("topic", topic)])?;
    let from: Node = ask(from, "node", &[])?;
    let name = |node| Some(ask::<Node>(node, "node", &[])?.name);
    let to: Vec<String> = to.iter().map(name).collect::<Option<_>>()?;
    let is_ordered = explain.nodes.iter().any(|node| node.order == "topic");
    let owner = if is_ordered {
        format!(" → {} (owner of {topic})", printable(&explain.owner))
    } else {
        String::new()
    };
    Some(format!("{}{owner} → {}", from.name, to.join(", ")))
}

pub(super) fn ask<T: DeserializeOwned>(
    node: &SocketAddr,
    path: &str,
    query: &[(&str, &str)],
) -> Option<T> {
    match http::get(&node.to_string().parse().ok()?, path, query) {
        Ok(Answer::Body(body)) => serde_json::from_str(&body).ok(),
        Ok(Answer::Refused(_)) | Err(_) => None,
    }
}
