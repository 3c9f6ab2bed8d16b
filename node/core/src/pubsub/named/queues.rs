//! What the queues of named clients do in addition to others, see [`super`].

use super::progress::Progress;
use crate::mesh::{ClientId, Instance, Time};
use crate::pubsub::Stats;
use crate::pubsub::interest::prefixes::SetId;
use crate::pubsub::subscribers::clients::Clients;
use crate::pubsub::subscribers::lane::LaneId;

impl Clients {
    /// Names a client, and begins to note its progress. Returns `false` if it has a name already.
    pub(crate) fn set_name(&mut self, id: ClientId, name: &[u8]) -> bool {
        let client = self.clients.get_mut(&id);
        let Some(client) = client.filter(|it| it.progress.is_none()) else {
            return false;
        };
        client.progress = Some(Box::new(Progress::new(name)));
        self.named.insert(id);
        true
    }

    /// The client becomes an ordinary one.
    pub(crate) fn remove_name(&mut self, id: ClientId) {
        self.named.remove(&id);
        if let Some(client) = self.clients.get_mut(&id) {
            client.progress = None;
        }
    }

    /// Another node delivers all messages that this one still has.
    pub(crate) fn hand_over(&mut self, id: ClientId) {
        if let Some(progress) = self.progress_mut(id) {
            (progress.is_active, progress.is_over) = (false, true);
        }
    }

    /// The announced name of a client.
    pub(crate) fn name_of(&self, id: ClientId) -> Option<&[u8]> {
        let progress = self.clients.get(&id)?.progress.as_ref()?;
        progress.name.as_deref()
    }

    /// Whether a client gets messages of this node itself, which are not delivered by another one.
    pub(crate) fn takes_own(&mut self, id: ClientId) -> bool {
        self.record = None;
        self.progress_mut(id)
            .is_none_or(|progress| progress.is_active)
    }

    /// Whether a named client is in a set of matches.
    pub(crate) fn has_named(&self, set: SetId) -> bool {
        if self.named.is_empty() {
            return false;
        }
        let (ids, _) = self.wanted_by(set);
        if ids.len() < self.named.len() {
            return ids.iter().any(|id| self.named.contains(&ClientId(*id)));
        }
        let mut named = self.named.iter();
        named.any(|id| ids.binary_search(&id.0).is_ok())
    }

    /// Sets whether this node delivers a client's messages. Returns whether it begins to.
    pub(crate) fn set_active(&mut self, id: ClientId, is_active: bool) -> bool {
        let progress = self.progress_mut(id);
        progress.is_some_and(|it| !std::mem::replace(&mut it.is_active, is_active) && is_active)
    }

    /// A client of this node alone has connected to another one, which does not have the messages
    /// that wait here. If it `had` connected before, it has them.
    pub(crate) fn handle_other_node(&mut self, id: ClientId, had: bool) {
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        if let Some(progress) = &mut client.progress {
            if had {
                progress.alone_until = 0;
            } else if progress.is_active && !client.queue.is_empty() {
                progress.alone_until = client.queue.last() + 1;
            }
        }
    }

    /// Whether this node must deliver a client's next messages, because no other node has them.
    pub(crate) fn is_only_here(&self, id: ClientId) -> bool {
        let client = self.clients.get(&id);
        client.is_some_and(|client| {
            let progress = client.progress.as_ref();
            progress.is_some_and(|it| it.is_only_here(client.queue.first()))
        })
    }

    /// If a client's queue is empty and its host has acked everything: the version of the positions
    /// that it has received.
    pub(crate) fn has_delivered_all(&self, id: ClientId) -> Option<u64> {
        let client = self.clients.get(&id)?;
        let progress = client.progress.as_ref().filter(|it| it.has_acked_all())?;
        client.queue.is_empty().then(|| progress.received.version())
    }

    /// For how long a client's host has acked nothing although it should.
    pub(crate) fn stuck_for(&self, id: ClientId, now: Time) -> Time {
        let progress = self.progress(id);
        progress.map_or(Time::ZERO, |progress| progress.stuck_for(now))
    }

    /// A client's host has acked all segments up to this one. Returns whether other nodes want to
    /// know.
    pub(crate) fn handle_acked(&mut self, id: ClientId, number: u64, now: Time) -> bool {
        let Some(client) = self.clients.get_mut(&id) else {
            return false;
        };
        let before = client.progress.as_ref().map(|it| it.received.version());
        // The next positions must not hide dropped values from the other nodes.
        client.report_missed();
        let Some(progress) = &mut client.progress else {
            return false;
        };
        progress.handle_acked(number, now);
        progress.confirm_read(client.queue.first());
        Some(progress.received.version()) != before
    }

    /// Whether this node does not deliver a client's messages, or not yet.
    pub(crate) fn stands_by(&self, id: ClientId) -> bool {
        let progress = self.progress(id);
        progress.is_some_and(|it| !it.is_active)
    }

    /// Whether another node has the right to deliver a client's messages.
    pub(crate) fn is_elsewhere(&self, id: ClientId) -> bool {
        let progress = self.progress(id);
        progress.is_some_and(|it| it.is_elsewhere)
    }

    /// All kept messages of a subscription are in a client's queue.
    pub(crate) fn note_read(&mut self, id: ClientId, prefix: &[u8]) {
        if let Some(client) = self.clients.get_mut(&id)
            && let Some(progress) = &mut client.progress
        {
            progress.note_read(prefix, client.queue.end());
            progress.confirm_read(client.queue.first());
        }
    }

    /// Removes the messages from the beginning of a client's queue that another node has delivered.
    /// Returns the lanes for which publishers no longer need to wait.
    pub(crate) fn release(&mut self, id: ClientId, stats: &mut Stats, now: Time) -> Vec<LaneId> {
        let mut freed = Vec::new();
        let Some(client) = self.clients.get_mut(&id) else {
            return freed;
        };
        let Some(progress) = &mut client.progress else {
            return freed;
        };
        while let Some(first) = client.queue.first()
            && (progress.is_over || progress.is_received(first))
            && let Some(popped) = client.queue.pop()
        {
            client.read_at = now;
            let (messages, bytes) = popped.what.size();
            stats.deliver_elsewhere(messages, bytes);
            freed.extend(popped.freed.then_some(popped.lane));
        }
        freed
    }

    /// Forgets what is no longer needed to compare with other nodes, see [`Progress::forget_old`].
    pub(crate) fn forget_old(&mut self, is_here: impl Fn(Instance) -> bool) {
        for id in self.named.clone() {
            if let Some(progress) = self.progress_mut(id) {
                progress.forget_old(&is_here);
            }
        }
    }

    /// Ignores messages that the client received under another number.
    pub(crate) fn skip(&mut self, set: SetId) {
        if self.has_named(set) {
            let ids = self.wanted_by(set).0.to_vec();
            for id in ids.into_iter().map(ClientId) {
                let record = self.record;
                if let Some(progress) = self.progress_mut(id) {
                    progress.admit(record, 1);
                    progress.skip();
                }
            }
        }
    }

    /// What is known about a client with a name.
    pub(crate) fn progress(&self, id: ClientId) -> Option<&Progress> {
        self.clients.get(&id)?.progress.as_deref()
    }

    /// The state of a client with a name, to change it.
    pub(crate) fn progress_mut(&mut self, id: ClientId) -> Option<&mut Progress> {
        self.clients.get_mut(&id)?.progress.as_deref_mut()
    }
}
