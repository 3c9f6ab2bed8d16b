//! Moves a subscription from a node that leaves to another one, without a loss or a duplicate.
//!
//! For a moment, both nodes have a client with the subscription. A gate is a filter in front of a
//! client's queue. The gate at the new node holds all messages back. The leaving node waits for the
//! messages that only it gets, shuts the gate of its client, and tells which records it has passed.
//! The new gate then opens for all others.

use std::collections::BTreeMap;

use super::queue::Segment;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Time};
use crate::pubsub::timers::GATE_SKIPS_FOR;
use crate::wire::edges::{Passed, Source};
use crate::wire::{Header, MessageSeq, StreamId};

/// The most bytes that may be held back for one moving client. `MAX_ALL_HELD` limits the sum.
const MAX_HELD: usize = 16 << 20;
const MAX_ALL_HELD: usize = 256 << 20;

/// The memory of a segment, without its bytes.
const SEGMENT_BYTES: usize = 128;

/// A leaving node tracks the last sequence number of at most this many combinations of origin,
/// partition and publisher. With more, its subscriptions cannot move to another node.
pub(crate) const MAX_SOURCES: usize = 1 << 16;

/// The filters in front of the queues of clients that move between nodes.
///
/// Invariant: `held` is the sum of the bytes that all gates hold. Last values pass every gate.
#[derive(Debug, Default)]
pub(crate) struct Gates {
    all: BTreeMap<u32, Gate>,
    held: usize,
    /// At a leaving node: the last delivered sequence number for each origin, partition and
    /// publisher.
    passed: Option<BTreeMap<Source, MessageSeq>>,
    /// The record that is being delivered.
    current: Passed,
}

#[derive(Debug)]
enum Gate {
    Holding(Vec<(Passed, Segment)>, usize),
    Open(BTreeMap<Source, MessageSeq>, Time),
    Shut,
}

impl Gates {
    pub(crate) fn is_any(&self) -> bool {
        !self.all.is_empty()
    }

    /// Begins to track the sequence numbers up to which this leaving node has delivered. Call it
    /// before a client of this node can subscribe at its next node.
    pub(crate) fn begin_counting(&mut self) {
        self.passed.get_or_insert_default();
    }

    /// The next messages belong to this record.
    pub(super) fn note_record(&mut self, origin: Instance, header: Header) {
        // Track topics without one order separately for each publisher, because on a slow link the
        // messages of one publisher can overtake those of another.
        let publisher = match header.stream {
            StreamId::DIRECT => header.connection(),
            _ => 0,
        };
        let source = Source {
            origin: origin.0,
            stream: header.stream,
            publisher,
        };
        self.current = (source, header.last());
        if let Some(passed) = self.passed.as_mut().filter(|it| it.len() <= MAX_SOURCES) {
            let last = passed.entry(self.current.0).or_default();
            *last = header.last().max(*last);
        }
    }

    /// Whether these messages of the current record go into a client's queue now.
    pub(super) fn admits(&mut self, client: u32, segment: &Segment) -> bool {
        let bytes = SEGMENT_BYTES + segment.bytes.len();
        match self.all.get_mut(&client) {
            None => return true,
            Some(Gate::Open(passed, _)) => return is_new(passed, self.current),
            Some(Gate::Holding(segments, held)) if *held < MAX_HELD && self.held < MAX_ALL_HELD => {
                segments.push((self.current, segment.clone()));
                (*held, self.held) = (*held + bytes, self.held + bytes);
            }
            Some(Gate::Holding(..)) => self.set(client, Some(Gate::Shut)),
            Some(Gate::Shut) => {}
        }
        false
    }

    pub(crate) fn hold(&mut self, client: ClientId) {
        self.set(client.0, Some(Gate::Holding(Vec::new(), 0)));
    }

    /// Stops queuing messages for a client that moves to another node. Returns the sequence numbers
    /// up to which this node has delivered, if they are known, so that the new node can continue
    /// there.
    pub(crate) fn shut(&mut self, client: ClientId) -> Option<Vec<Passed>> {
        self.set(client.0, Some(Gate::Shut));
        let passed = self.passed.as_ref().filter(|it| it.len() <= MAX_SOURCES)?;
        Some(passed.iter().map(|it| (*it.0, *it.1)).collect())
    }

    /// Stops holding messages back for a client that has moved here. Returns those that its former
    /// node has not delivered according to `passed`, or `None` if there were too many to hold.
    pub(crate) fn open(
        &mut self,
        client: ClientId,
        passed: Vec<Passed>,
        now: Time,
    ) -> Option<Vec<Segment>> {
        let Some(Gate::Holding(segments, _)) = self.all.get_mut(&client.0) else {
            return None;
        };
        let passed = BTreeMap::from_iter(passed);
        let new = segments.drain(..).filter(|it| is_new(&passed, it.0));
        let new = new.map(|it| it.1).collect();
        self.set(client.0, Some(Gate::Open(passed, now + GATE_SKIPS_FOR)));
        Some(new)
    }

    pub(crate) fn forget(&mut self, client: ClientId) {
        self.set(client.0, None);
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.all
            .retain(|_, it| !matches!(it, Gate::Open(_, until) if *until <= now));
    }

    fn set(&mut self, client: u32, gate: Option<Gate>) {
        if let Some(Gate::Holding(_, held)) = self.all.remove(&client) {
            self.held -= held;
        }
        self.all.extend(gate.map(|it| (client, it)));
        invariant("no bytes are held without a gate", || {
            self.is_any() || self.held == 0
        });
    }
}

fn is_new(passed: &BTreeMap<Source, MessageSeq>, (source, number): Passed) -> bool {
    passed.get(&source) < Some(&number)
}
