//! The streams of changes between owners and replicas. An owner publishes a message when its
//! replica has acked it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::PartitionSet;
use super::context::Context;
use super::message::Message;
use crate::forward::{Instance, Time};

/// If a replica acks nothing for this long, its stream begins again.
const TIMEOUT: Time = Time::from_secs(5);

/// A replica that does not even take messages for this long is cut off from this node. Publishers
/// cannot wait for it.
const CUT_OFF: Time = Time::from_secs(10);

/// What is replicated to other nodes, and from them.
#[derive(Debug, Default)]
pub(super) struct Replication {
    /// The number of the last stream.
    last: u64,
    sending: BTreeMap<Instance, Sending>,
    receiving: BTreeMap<Instance, Receiving>,
    /// Owners that an ack is due for.
    unacked: BTreeSet<Instance>,
}

#[derive(Debug)]
struct Sending {
    stream: u64,
    /// How many changes were acked.
    acked: u64,
    /// The partition of each unacked change, and its last number after the change.
    unacked: VecDeque<(u16, u64)>,
    /// When the replica last acked something or had everything, or the link took a message.
    progress_at: Time,
}

#[derive(Debug, Default)]
struct Receiving {
    stream: u64,
    count: u64,
}

impl Replication {
    /// A session to a node begins, so the stream to it begins again.
    pub(super) fn begin(&mut self, context: &mut Context, to: Instance) {
        self.last += 1;
        let stream = self.last;
        let sending = Sending {
            stream,
            acked: 0,
            unacked: VecDeque::new(),
            progress_at: context.now,
        };
        self.sending.insert(to, sending);
        context.send(to, Message::Begin { stream });
        if self.receiving.contains_key(&to) {
            self.schedule_ack(context, to);
        }
    }

    /// Forgets nodes that have gone. An owner may consider this node alive although this node does
    /// not, so its stream can continue.
    pub(super) fn retain_live(&mut self, context: &mut Context) {
        let is_live = |node: &Instance| context.live.contains(node);
        self.sending.retain(|node, _| is_live(node));
        self.unacked.retain(is_live);
        self.receiving.retain(|node, _| !context.has_gone(*node));
    }

    /// Replicas that have everything on their way, but have not acked anything for a while, because
    /// a message was lost with a session.
    pub(super) fn stalled(&self, context: &Context) -> Vec<Instance> {
        let is_stalled = |(node, it): &(&Instance, &Sending)| {
            let is_late = context.now.saturating_sub(it.progress_at) >= TIMEOUT;
            is_late && !it.unacked.is_empty() && !context.is_sending(**node)
        };
        let stalled = self.sending.iter().filter(is_stalled);
        stalled.map(|(node, _)| *node).collect()
    }

    /// Replicas that take nothing.
    pub(super) fn unreachable(&self, now: Time) -> Vec<Instance> {
        let is_cut_off = |it: &Sending| now.saturating_sub(it.progress_at) >= CUT_OFF;
        let waiting = self.sending.iter().filter(|(_, it)| !it.unacked.is_empty());
        let cut_off = waiting.filter(|(_, it)| is_cut_off(it));
        cut_off.map(|(node, _)| *node).collect()
    }

    /// The link to a replica has taken a message.
    pub(super) fn note_taken(&mut self, to: Instance, now: Time) {
        if let Some(sending) = self.sending.get_mut(&to) {
            sending.progress_at = now;
        }
    }

    /// A change was sent to a replica.
    pub(super) fn note_sent(&mut self, to: Instance, (partition, last): (u16, u64), now: Time) {
        if let Some(sending) = self.sending.get_mut(&to) {
            if sending.unacked.is_empty() {
                sending.progress_at = now;
            }
            sending.unacked.push_back((partition, last));
        }
    }

    /// A replica has stored a number of changes. Returns the partitions that they were for.
    pub(super) fn handle_ack(
        &mut self,
        from: Instance,
        (stream, count): (u64, u64),
        now: Time,
    ) -> Vec<(u16, u64)> {
        let Some(sending) = self.sending.get_mut(&from).filter(|it| it.stream == stream) else {
            return Vec::new();
        };
        let new = count.saturating_sub(sending.acked) as usize;
        let new = new.min(sending.unacked.len());
        sending.acked += new as u64;
        sending.progress_at = now;
        sending.unacked.drain(..new).collect()
    }

    /// An owner begins a new stream.
    pub(super) fn handle_begin(&mut self, from: Instance, stream: u64) {
        self.receiving.insert(from, Receiving { stream, count: 0 });
    }

    /// Changes from an owner are stored, or refused.
    pub(super) fn note_stored(&mut self, context: &mut Context, from: Instance, count: usize) {
        self.receiving.entry(from).or_default().count += count as u64;
        self.schedule_ack(context, from);
    }

    fn schedule_ack(&mut self, context: &mut Context, to: Instance) {
        if self.unacked.insert(to) {
            context.outputs.push_back(super::Output::Link(to));
        }
    }

    /// The ack for an owner, if one is due. One ack replaces all earlier ones.
    pub(super) fn take_ack(&mut self, to: Instance) -> Option<Message> {
        if !self.unacked.remove(&to) {
            return None;
        }
        let Receiving { stream, count } = *self.receiving.get(&to)?;
        Some(Message::Replicated { stream, count })
    }

    /// The partitions with changes that a replica does not have yet.
    pub(super) fn unacked(&self) -> PartitionSet {
        let unacked = self.sending.values().flat_map(|it| &it.unacked);
        unacked.map(|(partition, _)| *partition).collect()
    }

    /// Whether replicas have everything.
    pub(super) fn is_complete(&self) -> bool {
        self.sending.values().all(|it| it.unacked.is_empty())
    }
}
