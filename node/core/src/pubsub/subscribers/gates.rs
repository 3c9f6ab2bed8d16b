//! Moves a subscription from a leaving node to another node, without losing or duplicating a
//! message.
//!
//! For a moment, both nodes have a client with the subscription. A gate is a filter in front of
//! such a client's queue. At first, the gate at the new node holds all messages back. The leaving
//! node waits for the messages that were published before the new node subscribed. Then it shuts
//! its gate, and reports up to which sequence numbers it has delivered. The new node's gate then
//! lets all later messages through.

use std::collections::BTreeMap;

use super::queue::Segment;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Time};
use crate::pubsub::timers::GATE_SKIPS_FOR;
use crate::wire::edges::{Passed, Source};
use crate::wire::{Header, MessageSeq, StreamId};

/// The most bytes of messages that this node holds back for one client whose subscription is moving
/// here from another node. All such clients together have a budget, too.
const MAX_HELD: usize = 16 << 20;

/// The estimated memory overhead of one segment that is held back, in addition to the bytes of its
/// messages.
const SEGMENT_BYTES: usize = 128;

/// A leaving node tracks the last delivered sequence number for each combination of origin, stream
/// and publisher, so that another node can continue its subscriptions there. With more combinations
/// than this, it gives up, and the subscriptions cannot move.
pub(crate) const MAX_SOURCES: usize = 1 << 16;

/// The gates of the clients whose subscriptions move between nodes. A gate holds back or skips
/// messages before they enter the client's queue, so that the two nodes do not deliver the same
/// message.
///
/// Invariant: `held` is the sum of the bytes that all gates hold back. Last values pass every gate.
#[derive(Debug, Default)]
pub(crate) struct Gates {
    all: BTreeMap<u32, Gate>,
    held: usize,
    /// The sequence number of the last message that this node has delivered to its subscribers, for
    /// each origin, stream and publisher. `None` while no client moves away.
    passed: Option<BTreeMap<Source, MessageSeq>>,
    /// The source and the last sequence number of the record that is being put into the
    /// subscribers' queues.
    current: Passed,
}

#[derive(Debug)]
enum Gate {
    /// The client is moving here, and its messages are held back.
    Holding {
        segments: Vec<(Passed, Segment)>,
        bytes: usize,
    },
    /// The client has moved here. The gate skips what the former node has delivered.
    Open {
        passed: BTreeMap<Source, MessageSeq>,
        until: Time,
    },
    Shut,
}

impl Gates {
    pub(crate) fn is_any(&self) -> bool {
        !self.all.is_empty()
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.held
    }

    /// Begins to track up to which sequence numbers this leaving node has delivered messages. Call
    /// this before any client is told to move to another node, which needs these numbers to skip
    /// duplicates.
    pub(crate) fn begin_counting(&mut self) {
        self.passed.get_or_insert_default();
    }

    pub(crate) fn is_counting(&self) -> bool {
        self.passed.is_some()
    }

    /// Ends what [`Self::begin_counting`] has begun, at a node that stays.
    pub(crate) fn end_counting(&mut self) {
        self.passed = None;
    }

    /// Notes the source and the sequence number of the record that is about to be queued for
    /// subscribers. For a client that moves between nodes, they decide which node delivers the
    /// record.
    pub(super) fn note_record(&mut self, origin: Instance, header: Header) {
        // In the stream that an origin sends directly, track the sequence numbers of each publisher
        // separately. On a slow link, one publisher's messages can overtake another's, so a single
        // number would not tell what was delivered.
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
            let last = passed.entry(source).or_default();
            *last = header.last().max(*last);
        }
    }

    /// Whether `segment` may enter a client's queue now. Always true unless the client is moving
    /// between nodes. For such a client, the segment is skipped if the other node delivers it, and
    /// held back while that is still unknown.
    pub(super) fn admits(&mut self, client: u32, segment: &Segment, budget: usize) -> bool {
        let bytes = SEGMENT_BYTES + segment.bytes.len();
        match self.all.get_mut(&client) {
            None => return true,
            Some(Gate::Open { passed, .. }) => return is_new(passed, self.current),
            Some(Gate::Holding {
                segments,
                bytes: held,
            }) if *held < MAX_HELD && self.held < budget => {
                segments.push((self.current, segment.clone()));
                *held += bytes;
                self.held += bytes;
            }
            Some(Gate::Holding { .. }) => self.set(client, Some(Gate::Shut)),
            Some(Gate::Shut) => {}
        }
        false
    }

    /// Holds back the published messages for a client that is moving here from another node, until
    /// [`Self::open`] is called. Last values are not held back.
    pub(crate) fn hold(&mut self, client: ClientId) {
        let gate = Gate::Holding {
            segments: Vec::new(),
            bytes: 0,
        };
        self.set(client.0, Some(gate));
    }

    /// Stops queuing messages for a client that moves to another node. Returns the sequence number
    /// of the last message that this node has delivered from each stream, so that the new node can
    /// continue there. Returns `None` if these numbers were not all tracked.
    pub(crate) fn shut(&mut self, client: ClientId) -> Option<Vec<Passed>> {
        self.set(client.0, Some(Gate::Shut));
        let passed = self.passed.as_ref().filter(|it| it.len() <= MAX_SOURCES)?;
        Some(
            passed
                .iter()
                .map(|(source, last)| (*source, *last))
                .collect(),
        )
    }

    /// Stops holding messages back for a client that has moved here from another node. `passed` has
    /// the sequence numbers up to which the former node has delivered. Returns the held-back
    /// messages after these numbers, or `None` if some were lost because there were too many.
    pub(crate) fn open(
        &mut self,
        client: ClientId,
        passed: Vec<Passed>,
        now: Time,
    ) -> Option<Vec<Segment>> {
        let Some(Gate::Holding { segments, .. }) = self.all.get_mut(&client.0) else {
            return None;
        };
        let passed = BTreeMap::from_iter(passed);
        let new = segments
            .drain(..)
            .filter(|(record, _)| is_new(&passed, *record))
            .map(|(_, segment)| segment)
            .collect();
        let until = now + GATE_SKIPS_FOR;
        self.set(client.0, Some(Gate::Open { passed, until }));
        Some(new)
    }

    pub(crate) fn forget(&mut self, client: ClientId) {
        self.set(client.0, None);
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.all.retain(|_, gate| match gate {
            Gate::Open { until, .. } => now < *until,
            Gate::Holding { .. } | Gate::Shut => true,
        });
    }

    fn set(&mut self, client: u32, gate: Option<Gate>) {
        if let Some(Gate::Holding { bytes, .. }) = self.all.remove(&client) {
            self.held -= bytes;
        }
        if let Some(gate) = gate {
            self.all.insert(client, gate);
        }
        invariant("no bytes are held without a gate", || {
            self.is_any() || self.held == 0
        });
    }
}

fn is_new(passed: &BTreeMap<Source, MessageSeq>, (source, number): Passed) -> bool {
    passed.get(&source) < Some(&number)
}
