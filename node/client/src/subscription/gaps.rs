//! Detects gaps: the periods in which no node had a subscription.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use zmesh_handshake::printable;

use crate::Event;
use crate::link::Nodes;

/// Which connections of a subscription work. Its links share this with its reader.
#[derive(Debug)]
pub(super) struct Coverage {
    connections: Mutex<Connections>,
    nodes: Arc<Nodes>,
}

#[derive(Debug, Default)]
struct Connections {
    /// The working connections, as pairs of link index and connection number.
    working: BTreeSet<(usize, u64)>,
    /// How often the last working connection has failed, or the nodes were cut off from the mesh.
    interruptions: u64,
    /// How many of the client's cuts from the mesh are already counted.
    cuts: u64,
    /// The start of the gap that is not reported yet.
    gap_since: Option<Instant>,
}

impl Connections {
    fn interrupt(&mut self) {
        self.interruptions += 1;
        self.gap_since.get_or_insert_with(Instant::now);
    }
}

impl Coverage {
    pub(super) fn new(nodes: &Arc<Nodes>) -> Self {
        // If the client is cut off right now, that cut counts for the new subscription too.
        let is_cut_off = nodes.health.is_cut_off();
        let connections = Mutex::new(Connections {
            cuts: nodes.health.cuts() - u64::from(is_cut_off),
            ..Connections::default()
        });
        let nodes = Arc::clone(nodes);
        Self { connections, nodes }
    }

    pub(super) fn set_working(&self, link: usize, connection: u64, works: bool) {
        let mut connections = self.lock();
        if works {
            connections.working.insert((link, connection));
        } else if connections.working.remove(&(link, connection)) && connections.working.is_empty()
        {
            connections.interrupt();
        }
    }

    /// Whether a gap waits for a new confirmation.
    pub(super) fn awaits_confirmation(&self) -> bool {
        self.lock().gap_since.is_some() && !self.nodes.health.is_cut_off()
    }

    fn lock(&self) -> MutexGuard<'_, Connections> {
        let mut connections = self
            .connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let cuts = self.nodes.health.cuts();
        if connections.cuts != cuts {
            connections.cuts = cuts;
            connections.interrupt();
        }
        connections
    }
}

/// Reports a gap only when every node knows the subscription again. A program that reloads its
/// data earlier could miss a message.
#[derive(Debug)]
pub(super) struct Gaps {
    coverage: Arc<Coverage>,
    /// The interruptions that the reader knows of.
    interruptions: u64,
    count: u64,
}

impl Gaps {
    pub(super) fn new(coverage: Arc<Coverage>) -> Self {
        Self {
            coverage,
            interruptions: 0,
            count: 0,
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Whether there was an interruption since the last call, which voids all earlier
    /// confirmations.
    pub(super) fn take_interruption(&mut self) -> bool {
        let interruptions = self.coverage.lock().interruptions;
        std::mem::replace(&mut self.interruptions, interruptions) != interruptions
    }

    /// Whether this connection still works, so that its notices are current.
    pub(super) fn is_working(&self, link: usize, connection: u64) -> bool {
        self.coverage.lock().working.contains(&(link, connection))
    }

    /// Called when every node knows the subscription. Returns the start of the gap that this ends,
    /// if any.
    pub(super) fn end(&self) -> Option<Instant> {
        let is_cut_off = self.coverage.nodes.health.is_cut_off();
        let mut connections = self.coverage.lock();
        let is_confirmed = connections.interruptions == self.interruptions && !is_cut_off;
        if is_confirmed {
            connections.gap_since.take()
        } else {
            None
        }
    }

    pub(super) fn report(&mut self, since: Instant, prefixes: &[Vec<u8>]) {
        self.count += 1;
        let nodes = &self.coverage.nodes;
        if !nodes.health.has_restarted_since(since) {
            let prefixes: Vec<_> = prefixes.iter().map(|it| printable(it)).collect();
            let text = "a subscription was interrupted, and may have missed messages";
            tracing::warn!(?prefixes, "{text}");
        }
        for prefix in prefixes.iter().cloned() {
            nodes.observer.emit(Event::Gap { prefix });
        }
    }
}
