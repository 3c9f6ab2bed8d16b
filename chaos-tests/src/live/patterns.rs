//! A light load of every pattern at every node, which records the outcome of each operation.

mod clients;
mod names;
mod operations;

use super::Node;
use super::network::Network;
use super::wait;
use clients::Clients;
use operations::Operations;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

pub use names::{FLAGS, owned_by};
pub use operations::{Check, Summary};

/// Running clients. They end when this is dropped.
pub struct Patterns {
    operations: Arc<Mutex<Operations>>,
}

impl Patterns {
    /// Starts clients at the first `hosts` nodes, and waits until they are ready. Each of `nodes`
    /// owns some of the names in use. Further nodes get only a subscriber, which is not checked.
    pub fn start(network: &Network, nodes: &[Node], hosts: usize) -> Self {
        let names = nodes.iter().map(|it| names::Names::find(it, hosts));
        let (names, endpoints) = (names.collect(), nodes.iter().map(Node::endpoint).collect());
        let connect = || Clients::connect(endpoints, names, hosts);
        let mut clients = network.watcher().namespace.inside(connect);
        let operations = Arc::new(Mutex::new(Operations::new(hosts)));
        let shared = Arc::downgrade(&operations);
        thread::spawn(move || {
            while let Some(operations) = shared.upgrade() {
                clients.wait();
                clients.turn(&mut operations.lock().expect("no check panics"));
            }
        });
        Self { operations }
    }

    /// Stops using a node. Nothing is expected of its clients any more.
    pub fn abandon(&self, host: usize) {
        self.operations().abandon(host);
    }

    /// Waits until this many more operations have begun.
    pub fn flow(&self, count: usize) {
        let wanted = self.operations().count() + count;
        wait::until_true("more operations", || self.operations().count() >= wanted);
    }

    /// Checks the operations that have begun since the last check. The load continues while it
    /// waits for them to end.
    pub fn check(&self, check: Check) -> Summary {
        let end = self.operations().count();
        // The summary lists those that are still open.
        wait::comes_true(|| self.operations().have_ended(end));
        self.operations().summarize(end, check)
    }

    fn operations(&self) -> MutexGuard<'_, Operations> {
        self.operations.lock().expect("the clients are running")
    }
}
