//! Clients that use HTTP or WebSocket.

mod access;
pub(crate) mod browser;
mod chat;
mod follow;
mod http;
mod limits;
mod openapi;
mod operators;
mod proxy;
mod tls;
mod websocket;

use std::path::PathBuf;

use chaos_tests::live::Node;
use chaos_tests::live::web::{Call, Response};

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// A request for a path of the API, such as `GET values`.
fn call(node: &Node, line: &str) -> Call {
    Call::new(&node.client, &line.replacen(' ', " /api/v1/", 1))
}

/// Sends a POST request, which must succeed. Returns the body of the response.
pub(crate) fn post(node: &Node, path: &str, body: impl Into<Vec<u8>>) -> String {
    let (status, text) = call(node, &format!("POST {path}")).body(body).send().text();
    assert_eq!(status, 200, "{path}: {text}");
    text
}

/// An event stream that is ready.
fn subscribe(node: &Node, query: &str) -> Response {
    let mut stream = call(node, &format!("GET subscribe?{query}")).send();
    assert!(stream.status == 200, "{:?}", stream.text());
    stream.until_ready();
    stream
}
