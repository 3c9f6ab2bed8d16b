//! The streams of changes between owners and replicas. An owner publishes a message when its
//! replica has acked it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::context::Context;
use crate::mesh::{Instance, Time};
use crate::wire::PartitionSet;
use crate::wire::values::Message;

/// If a replica acks nothing for this long, its stream begins again.
const TIMEOUT: Time = Time::from_secs(5);

/// A record or a copy that was sent to a replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub(super) partition: u16,
    /// The last number of the log after the change.
    pub(super) last: u64,
    /// The copy that it is, or that it continues. See [`Replica::copy`].
    pub(super) copy: u64,
}

/// The replica of a partition, as its owner sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replica {
    pub(super) node: Instance,
    /// The number of the last copy that was sent. An ack also counts refused changes, but each
    /// refusal arrives first and leads to a new copy. So only the acks since that copy are valid.
    pub(super) copy: u64,
    /// Whether it has acked that copy.
    pub(super) is_complete: bool,
}

/// What is replicated to other nodes, and from them.
#[derive(Debug, Default)]
pub(super) struct Replication {
    /// The number of the last stream or copy.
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
    unacked: VecDeque<Change>,
    /// When the replica last acked something or had everything, or the link took a message.
    progress_at: Time,
}

#[derive(Debug, Default)]
struct Receiving {
    stream: u64,
    count: u64,
    /// Partitions with refused changes, and without a copy since.
    refused: BTreeSet<u16>,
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
        if let Some(receiving) = self.receiving.get(&to) {
            receiving.repeat_refusals(context, to);
            self.schedule_ack(context, to);
        }
    }

    /// Numbers a copy that is about to be sent to a replica.
    pub(super) fn begin_copy(&mut self, context: &mut Context, node: Instance) -> Replica {
        if !self.sending.contains_key(&node) {
            self.begin(context, node);
        }
        self.last += 1;
        Replica {
            node,
            copy: self.last,
            is_complete: false,
        }
    }

    /// Forgets nodes that have gone. An owner may consider this node alive although this node does
    /// not, so its stream can continue.
    pub(super) fn retain_live(&mut self, context: &mut Context) {
        let is_live = |node: &Instance| context.live.contains(node);
        self.sending.retain(|node, _| is_live(node));
        self.unacked.retain(is_live);
        self.receiving.retain(|node, _| !context.has_gone(*node));
        for (node, receiving) in &self.receiving {
            if !context.live.contains(node) {
                receiving.repeat_refusals(context, *node);
            }
        }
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

    /// The link to a replica has taken a message.
    pub(super) fn note_taken(&mut self, to: Instance, now: Time) {
        if let Some(sending) = self.sending.get_mut(&to) {
            sending.progress_at = now;
        }
    }

    /// A change was sent to a replica.
    pub(super) fn note_sent(&mut self, to: Instance, change: Change, now: Time) {
        if let Some(sending) = self.sending.get_mut(&to) {
            if sending.unacked.is_empty() {
                sending.progress_at = now;
            }
            sending.unacked.push_back(change);
        }
    }

    /// A replica has stored a number of changes. Returns the new ones.
    pub(super) fn handle_ack(
        &mut self,
        from: Instance,
        stream: u64,
        count: u64,
        now: Time,
    ) -> Vec<Change> {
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
        let receiving = Receiving {
            stream,
            ..Receiving::default()
        };
        self.receiving.insert(from, receiving);
    }

    /// Notes whether this node has refused an owner's last change of a partition.
    pub(super) fn set_refused(&mut self, from: Instance, partition: u16, is_refused: bool) {
        let refused = &mut self.receiving.entry(from).or_default().refused;
        match is_refused {
            true => refused.insert(partition),
            false => refused.remove(&partition),
        };
    }

    /// Changes from an owner are stored, or refused.
    pub(super) fn note_stored(&mut self, context: &mut Context, from: Instance, count: usize) {
        self.receiving.entry(from).or_default().count += count as u64;
        self.schedule_ack(context, from);
    }

    fn schedule_ack(&mut self, context: &mut Context, to: Instance) {
        if self.unacked.insert(to) {
            context.outputs.push_back(crate::output::Output::Link(to));
        }
    }

    /// The ack for an owner, if one is due. One ack replaces all earlier ones.
    pub(super) fn take_ack(&mut self, to: Instance) -> Option<Message> {
        if !self.unacked.remove(&to) {
            return None;
        }
        let Receiving { stream, count, .. } = *self.receiving.get(&to)?;
        Some(Message::Replicated { stream, count })
    }

    /// The partitions with changes that a replica does not have yet.
    pub(super) fn unacked(&self) -> PartitionSet {
        let unacked = self.sending.values().flat_map(|it| &it.unacked);
        unacked.map(|it| it.partition).collect()
    }

    /// Whether replicas have everything.
    pub(super) fn is_complete(&self) -> bool {
        self.sending.values().all(|it| it.unacked.is_empty())
    }
}

impl Receiving {
    /// Messages for the owner were dropped. Its next ack must not overtake the refusals among them.
    fn repeat_refusals(&self, context: &mut Context, owner: Instance) {
        for partition in &self.refused {
            context.reply(owner, Message::Incomplete(*partition));
        }
    }
}
