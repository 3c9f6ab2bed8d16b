//! Messages that wait for the links to other nodes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::wire::services::{Direct, Message};

/// With this many waiting messages, a link is slow, and further messages are copied out of their
/// buffers.
const COPY_AFTER: usize = 64;

#[derive(Debug, Default)]
struct Link {
    /// The messages, and since when they have waited.
    waiting: VecDeque<(Time, Message)>,
    bytes: usize,
    /// A registration was dropped, because the link was full. All registrations are sent when
    /// nothing else waits.
    registrations_due: bool,
    /// The nodes whose requests without a deadline have crossed this link. They must be told if the
    /// session ends.
    requesters: BTreeSet<Instance>,
}

/// A queue for each node.
#[derive(Debug, Default)]
pub(super) struct Links {
    links: BTreeMap<Instance, Link>,
}

impl Links {
    /// Bytes that wait for a node.
    pub(super) fn bytes(&self, peer: Instance) -> usize {
        self.links.get(&peer).map_or(0, |link| link.bytes)
    }

    /// Whether nothing waits for any node.
    pub(super) fn are_empty(&self) -> bool {
        self.links.values().all(|link| link.waiting.is_empty())
    }

    pub(super) fn is_empty(&self, peer: Instance) -> bool {
        let link = self.links.get(&peer);
        link.is_none_or(|link| link.waiting.is_empty())
    }

    pub(super) fn push(&mut self, peer: Instance, message: Message, now: Time) {
        let link = self.links.entry(peer).or_default();
        let message = match link.waiting.len() < COPY_AFTER {
            true => message,
            false => message.compact(),
        };
        link.bytes += message.cost();
        link.waiting.push_back((now, message));
    }

    /// The next message for a node. A request's wait here counts towards its deadline, so that no
    /// worker runs a request whose client has already got a timeout.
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

    /// A node has gone. Returns the waiting messages, like [`Links::pop`].
    pub(super) fn forget(&mut self, peer: Instance, now: Time) -> Vec<Message> {
        let waiting = std::iter::from_fn(|| self.pop(peer, now)).collect();
        self.links.remove(&peer);
        for link in self.links.values_mut() {
            link.requesters.remove(&peer);
        }
        waiting
    }

    /// The nodes whose requests without a deadline were sent to a peer since the last call.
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

    /// Whether all registrations must be sent to a node again. Clears the flag, so the caller must
    /// send them.
    pub(super) fn take_due_registrations(&mut self, peer: Instance) -> bool {
        let link = self.links.get_mut(&peer);
        link.is_some_and(|link| std::mem::take(&mut link.registrations_due))
    }
}
