//! The crate `zmesh-client` with real nodes.

mod faults;
mod manual;
mod operations;
mod proxies;
mod subscriptions;

use chaos_tests::live::Node;
use chaos_tests::live::wait::{POLL, TIMEOUT};
use zmesh_client::Options;

fn options(nodes: &[Node]) -> Options {
    Options::new(Vec::from_iter(nodes.iter().map(|it| it.client.as_str())).join(","))
}

/// Fails instead of waiting for ever.
async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(2 * TIMEOUT, future).await.expect(what)
}

/// Waits until all these nodes have a named subscriber, and returns the one that delivers.
///
/// A subscription does not wait for a slow standby node. So its connection may be unfinished, and
/// this wait must let the runtime go on.
async fn delivering(nodes: &[Node]) -> usize {
    let named = |node: &Node| node.clients().into_iter().find(|it| it.name.is_some());
    soon("a node that delivers", async {
        loop {
            let all: Option<Vec<_>> = nodes.iter().map(named).collect();
            if let Some(index) = all.and_then(|all| all.iter().position(|it| it.delivers)) {
                return index;
            }
            tokio::time::sleep(POLL).await;
        }
    })
    .await
}
