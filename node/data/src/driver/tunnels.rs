//! Passes the core's outputs about tunnels to the tasks of their connections.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use tokio::sync::Notify;
use zmesh_core::core::Tunnels;
use zmesh_core::mesh::Time;
use zmesh_core::output::TunnelId;

use super::Driver;

/// Invariant: each tunnel connection of the core either waits in `dials`, or has a task that
/// eventually removes it from the core.
#[derive(Debug, Default)]
pub struct TunnelTasks {
    wakers: RefCell<BTreeMap<TunnelId, Rc<Notify>>>,
    dials: RefCell<VecDeque<Dial>>,
    /// The fingerprints of the connections that this node has dialed.
    dialed: RefCell<BTreeMap<TunnelId, String>>,
    ahead_bytes: Cell<usize>,
    busy_until: Cell<Time>,
    dial_due: Notify,
    read_bytes: Cell<u64>,
    written_bytes: Cell<u64>,
}

/// A connection of a tunnel that this node must dial.
#[derive(Debug)]
pub(crate) struct Dial {
    pub(crate) id: TunnelId,
    /// The name of the tunnel.
    pub(crate) name: String,
    /// The fingerprint of the client.
    pub(crate) client: String,
}

impl TunnelTasks {
    pub(crate) fn register(&self, id: TunnelId) -> Rc<Notify> {
        Rc::clone(self.wakers.borrow_mut().entry(id).or_default())
    }

    pub(crate) fn unregister(&self, id: TunnelId) {
        self.wakers.borrow_mut().remove(&id);
        self.dialed.borrow_mut().remove(&id);
    }

    pub(crate) fn note_dialed(&self, id: TunnelId, fingerprint: String) {
        self.dialed.borrow_mut().insert(id, fingerprint);
    }

    pub(crate) fn has_dialed(&self, fingerprint: &str) -> bool {
        self.dialed.borrow().values().any(|it| it == fingerprint)
    }

    /// The memory that connections use for reading ahead.
    pub(crate) fn ahead_bytes(&self) -> &Cell<usize> {
        &self.ahead_bytes
    }

    /// Until when some connection counts as busy. A leaving node keeps its other connections open
    /// until then.
    pub(crate) fn busy_until(&self) -> &Cell<Time> {
        &self.busy_until
    }

    /// Waits for the next connection that this node must dial.
    pub(crate) async fn next_dial(&self) -> Dial {
        loop {
            if let Some(dial) = self.dials.borrow_mut().pop_front() {
                return dial;
            }
            self.dial_due.notified().await;
        }
    }

    pub(crate) fn count(&self, read: usize, written: usize) {
        self.read_bytes.update(|bytes| bytes + read as u64);
        self.written_bytes.update(|bytes| bytes + written as u64);
    }

    /// The bytes that were read from programs, and written to them.
    pub fn bytes(&self) -> [u64; 2] {
        [self.read_bytes.get(), self.written_bytes.get()]
    }

    pub fn connections(&self) -> usize {
        self.wakers.borrow().len()
    }

    pub(super) fn wake(&self, id: TunnelId) {
        if let Some(waker) = self.wakers.borrow().get(&id) {
            waker.notify_one();
        }
    }

    pub(super) fn dial(&self, id: TunnelId, name: String, client: String) {
        self.dials.borrow_mut().push_back(Dial { id, name, client });
        self.dial_due.notify_one();
    }
}

impl Driver {
    /// Lets `input` pass inputs to the core's tunnels, and then acts on the outputs.
    pub(crate) fn tunnel<T>(&self, input: impl FnOnce(&mut Tunnels<'_>) -> T) -> T {
        self.input(|core, now| input(&mut core.tunnels(now)))
    }
}
