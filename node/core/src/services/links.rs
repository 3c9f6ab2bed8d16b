//! Messages that wait for the links to other nodes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::wire::services::{Direct, Message};

/// Once this many messages wait for a link, new messages are copied out of the read buffers in
/// which they arrived. So a slow link does not keep those large buffers in memory.
const COPY_AFTER: usize = 64;

#[derive(Debug, Default)]
struct Link {
    /// The messages that wait to be sent to the peer, each with the time at which it was queued.
    waiting: VecDeque<(Time, Message)>,
    bytes: usize,
    /// Whether a worker's registration was dropped because the link was full. The registrations of
    /// all workers are then resent, once no other message waits for the link.
    registrations_due: bool,
    /// The requesters' nodes of the requests without a deadline that were sent over this link. If
    /// the session ends, these nodes must be told that their requests may be lost.
    requesters: BTreeSet<Instance>,
}

/// The outgoing request/reply messages, in one queue for each peer.
#[derive(Debug, Default)]
pub(super) struct Links {
    links: BTreeMap<Instance, Link>,
}

impl Links {
    /// The total size of the messages that wait to be sent to `peer`.
    pub(super) fn bytes(&self, peer: Instance) -> usize {
        self.links.get(&peer).map_or(0, |link| link.bytes)
    }

    /// Whether no message waits to be sent to any peer.
    pub(super) fn are_empty(&self) -> bool {
        self.links.values().all(|link| link.waiting.is_empty())
    }

    pub(super) fn is_empty(&self, peer: Instance) -> bool {
        let link = self.links.get(&peer);
        link.is_none_or(|link| link.waiting.is_empty())
    }

    pub(super) fn push(&mut self, peer: Instance, message: Message, now: Time) {
        let link = self.links.entry(peer).or_default();
        let message = if link.waiting.len() < COPY_AFTER {
            message
        } else {
            message.compact()
        };
        link.bytes += message.cost();
        link.waiting.push_back((now, message));
    }

    /// Takes the next message to send to `peer`. The time that a request has waited here is
    /// subtracted from its remaining time, so that no worker runs a request whose client has
    /// already got a timeout.
    pub(super) fn pop(&mut self, peer: Instance, now: Time) -> Option<Message> {
        let link = self.links.get_mut(&peer)?;
        loop {
            let (since, mut message) = link.waiting.pop_front()?;
            link.bytes -= message.cost();
            invariant("only waiting messages take room on a link", || {
                link.waiting.is_empty() == (link.bytes == 0)
            });

            let waited = now.saturating_sub(since);
            match &mut message {
                Message::Ask { patience, .. }
                | Message::AskBy { patience, .. }
                | Message::Direct(Direct { patience, .. })
                    if patience.0 <= waited =>
                {
                    continue;
                }
                Message::Ask { id, patience, .. }
                | Message::Work { id, patience, .. }
                | Message::AskBy { id, patience, .. }
                | Message::WorkBy { id, patience, .. }
                | Message::Direct(Direct { id, patience, .. })
                | Message::WorkFor { id, patience, .. } => {
                    patience.0 = patience.0.saturating_sub(waited);
                    if patience.is_endless() {
                        link.requesters.insert(Instance(id.requester));
                    }
                }
                _ => {}
            }

            return Some(message);
        }
    }

    /// Removes the queue for a peer that has gone, and returns its unsent messages. As in
    /// [`Links::pop`], the wait of each request is subtracted from its remaining time.
    pub(super) fn forget(&mut self, peer: Instance, now: Time) -> Vec<Message> {
        let waiting = std::iter::from_fn(|| self.pop(peer, now)).collect();
        self.links.remove(&peer);
        for link in self.links.values_mut() {
            link.requesters.remove(&peer);
        }
        waiting
    }

    /// Takes the requesters' nodes of all requests without a deadline that this node has sent to
    /// `peer` since the last call.
    pub(super) fn take_requesters(&mut self, peer: Instance) -> BTreeSet<Instance> {
        let link = self.links.get_mut(&peer);
        link.map(|it| std::mem::take(&mut it.requesters))
            .unwrap_or_default()
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = Instance> {
        self.links.keys().copied()
    }

    /// Removes the messages for `peer` that `is_old` selects, because they are replaced or
    /// rerouted.
    pub(super) fn remove(&mut self, peer: Instance, mut is_old: impl FnMut(&Message) -> bool) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.waiting.retain(|(_, message)| !is_old(message));
            link.bytes = link.waiting.iter().map(|(_, it)| it.cost()).sum();
        }
    }

    pub(super) fn schedule_registrations(&mut self, peer: Instance) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.registrations_due = true;
        }
    }

    /// Whether the registrations of this node's workers must be resent to `peer`, because one was
    /// dropped while the link was full. Returns `true` only once, so the caller must send them.
    pub(super) fn take_due_registrations(&mut self, peer: Instance) -> bool {
        let link = self.links.get_mut(&peer);
        link.is_some_and(|link| std::mem::take(&mut link.registrations_due))
    }
}
