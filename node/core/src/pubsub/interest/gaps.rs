//! Tells group members that their group has missed messages, although they stayed connected.
//!
//! That happens when their node is cut off for so long that the majority of nodes ends the group.
//! Those nodes then make an announcement, called a mark, that the group has missed messages.

use std::collections::{BTreeMap, BTreeSet};

use super::absent::mark;
use super::expired::announcement;
use super::prefixes::PrefixIndex;
use crate::mesh::{Awake, ClientId};
use crate::pubsub::timers::MISSED_MARK_LINGERS_FOR;

const MISSED: &[u8] = b"$zmesh.announced missed ";

/// The announcement that a group has missed messages normally outlasts the warning to the operator
/// for a while. With more such announcements than this, it ends at once with the warning.
const MOST_MARKS: usize = 2000;

pub(super) fn missed_mark(name: &[u8]) -> Vec<u8> {
    mark(MISSED, name)
}

/// Tracks which groups have missed messages, and which members know that.
///
/// Invariant: this node announces the mark of each group in `marked`.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// The groups that this node announces as having missed messages, each with the time at which
    /// that announcement ends. `None` while the operator is still warned about the group.
    marked: BTreeMap<Vec<u8>, Option<Awake>>,
    /// The group members that need no further notice of missed messages, each with its group.
    told: BTreeSet<(ClientId, Vec<u8>)>,
    /// The version of the subscriptions that `told` is from.
    seen: u64,
}

impl Gaps {
    /// Marks a group as having missed messages. Returns whether the mark is new.
    pub(super) fn mark(&mut self, name: &[u8]) -> bool {
        self.marked.insert(name.into(), None).is_none()
    }

    /// Removes and returns the groups that need no longer be announced as having missed messages.
    /// `warns` returns whether a group's warning still stands.
    pub(super) fn take_ended(&mut self, warns: impl Fn(&[u8]) -> bool, now: Awake) -> Vec<Vec<u8>> {
        let (is_full, mut ended) = (self.marked.len() > MOST_MARKS, Vec::new());
        self.marked.retain(|name, until| {
            let stays = warns(name)
                || !is_full && now < *until.get_or_insert(now + MISSED_MARK_LINGERS_FOR);
            ended.extend((!stays).then(|| name.clone()));
            stays
        });
        ended
    }

    /// A member joins. Returns whether it is the first since its group has missed messages.
    pub(super) fn note_join(&mut self, nodes: &PrefixIndex, client: ClientId, name: &[u8]) -> bool {
        let marking = nodes.ids_of(&missed_mark(name));
        if !marking.is_empty() {
            self.told.insert((client, name.into()));
        }
        announcement(name).is_some_and(|it| nodes.ids_of(&it).iter().any(|id| marking.contains(id)))
    }

    pub(super) fn note_gone(&mut self, client: ClientId, name: &[u8]) {
        self.told.remove(&(client, name.into()));
    }

    /// Returns the members that have yet to learn that their group has missed messages since they
    /// joined.
    pub(super) fn take_untold(
        &mut self,
        nodes: &PrefixIndex,
        members: &BTreeMap<Vec<u8>, BTreeSet<ClientId>>,
    ) -> Vec<(ClientId, Vec<u8>)> {
        if std::mem::replace(&mut self.seen, nodes.changes()) == self.seen {
            return Vec::new();
        }
        let marks = nodes.beginning_with(MISSED);
        let marked = members
            .iter()
            .filter(|it| !marks.is_empty() && marks.binary_search(&missed_mark(it.0)).is_ok());
        let all = marked.flat_map(|(name, clients)| clients.iter().map(|it| (*it, name.clone())));
        let before = std::mem::replace(&mut self.told, all.collect());
        self.told.difference(&before).cloned().collect()
    }
}
