//! The crate `zmesh-client` with real nodes.

mod faults;
mod manual;
mod operations;
mod proxies;
mod subscriptions;

use chaos_tests::live::Node;
use chaos_tests::live::wait::TIMEOUT;
use zmesh_client::Options;

fn options(nodes: &[Node]) -> Options {
    Options::new(Vec::from_iter(nodes.iter().map(|it| it.client.as_str())).join(","))
}

/// Fails instead of waiting for ever.
async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(2 * TIMEOUT, future).await.expect(what)
}
