//! Tells a group's clients that the group has missed messages, although they stayed connected.
//!
//! That happens when their node is cut off for so long that the other nodes let the group expire.
//! Those nodes then announce a reserved prefix, called a mark, which says that the group has missed
//! messages.

use std::collections::{BTreeMap, BTreeSet};

use super::absent::mark;
use super::expired::announcement;
use super::prefixes::PrefixIndex;
use crate::mesh::{Awake, ClientId};
use crate::pubsub::timers::MISSED_MARK_LINGERS_FOR;

const MISSED: &[u8] = b"$zmesh.announced missed ";

/// A node tells its peers which groups have missed messages. It normally goes on doing so for a
/// while after the operator's warning about a group has ended. If it announces more groups than
/// this, it skips that extra time.
const MAX_MARKS: usize = 2000;

pub(super) fn missed_mark(name: &[u8]) -> Vec<u8> {
    mark(MISSED, name)
}

/// Tracks which groups have missed messages, and which of their clients have been told so.
///
/// Invariant: for each group in `marked`, this node announces to its peers that the group has
/// missed messages.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// The groups that this node announces to its peers as having missed messages, each with the
    /// time at which it stops doing so. That time is `None` while the operator is still warned that
    /// the group has expired.
    marked: BTreeMap<Vec<u8>, Option<Awake>>,
    /// The clients that need not be told that their group has missed messages, each with the
    /// group's name. They were told already, or joined after the loss.
    notified: BTreeSet<(ClientId, Vec<u8>)>,
    /// The version of the index of all nodes' subscriptions when this node last looked for clients
    /// to tell about missed messages.
    reviewed_version: u64,
}

impl Gaps {
    /// Notes that a group has missed messages. Returns `true` if that is new, so that the caller
    /// must announce it to the peers.
    pub(super) fn mark(&mut self, name: &[u8]) -> bool {
        self.marked.insert(name.into(), None).is_none()
    }

    /// Removes and returns the groups that this node can stop announcing to its peers as having
    /// missed messages. `warns` returns whether the operator is still warned about a group, in
    /// which case the group stays.
    pub(super) fn take_ended(&mut self, warns: impl Fn(&[u8]) -> bool, now: Awake) -> Vec<Vec<u8>> {
        let is_full = self.marked.len() > MAX_MARKS;
        let mut ended = Vec::new();
        self.marked.retain(|name, until| {
            if warns(name) {
                return true;
            }
            let stays = !is_full && now < *until.get_or_insert(now + MISSED_MARK_LINGERS_FOR);
            if !stays {
                ended.push(name.clone());
            }
            stays
        });
        ended
    }

    /// Notes that a client joins the group `name`, and so needs no notice of messages that the
    /// group missed earlier. Returns whether the group has missed messages and has had no client
    /// since.
    pub(super) fn note_join(&mut self, nodes: &PrefixIndex, client: ClientId, name: &[u8]) -> bool {
        let marking = nodes.ids_of(&missed_mark(name));
        if !marking.is_empty() {
            self.notified.insert((client, name.into()));
        }
        announcement(name).is_some_and(|it| nodes.ids_of(&it).iter().any(|id| marking.contains(id)))
    }

    pub(super) fn note_gone(&mut self, client: ClientId, name: &[u8]) {
        self.notified.remove(&(client, name.into()));
    }

    /// Returns the clients that must be told that their group has missed messages since they
    /// joined, each with the group's name. They then count as told. `members` lists each group's
    /// clients at this node.
    pub(super) fn take_unnotified(
        &mut self,
        nodes: &PrefixIndex,
        members: &BTreeMap<Vec<u8>, BTreeSet<ClientId>>,
    ) -> Vec<(ClientId, Vec<u8>)> {
        if self.reviewed_version == nodes.changes() {
            return Vec::new();
        }
        self.reviewed_version = nodes.changes();
        let marks = nodes.beginning_with(MISSED);
        let all = members
            .iter()
            .filter(|(name, _)| {
                !marks.is_empty() && marks.binary_search(&missed_mark(name)).is_ok()
            })
            .flat_map(|(name, clients)| clients.iter().map(|it| (*it, name.clone())));
        let before = std::mem::replace(&mut self.notified, all.collect());
        self.notified.difference(&before).cloned().collect()
    }
}
