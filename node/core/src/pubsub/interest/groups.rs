//! Groups: subscribers that share the messages of a prefix. Each message goes to only one of a
//! group's clients in the whole mesh.
//!
//! Nodes announce groups to each other as reserved prefixes (`groups::name`). The origin of a
//! message pushes it into the work queue of each matching group. So only that queue's owner chooses
//! the client, and a client's failure is handled like that of a worker.

use std::collections::HashMap;

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::absent::Departure;
use super::prefixes::PrefixIndex;
use crate::names::groups::{GROUP, parts};
use crate::names::is_reserved;
use crate::output::Grouped;

/// An index of the subscriber groups of all nodes, which finds the groups that match a topic.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    /// The version of the index of all nodes' subscriptions from which this list of groups was
    /// built.
    index_version: u64,
    /// The names of the groups' work queues, in the form `$group.<group> <prefix>`. They are
    /// sorted. So the queues of one group are adjacent, and a prefix comes before the longer ones
    /// that begin with it.
    names: Vec<Bytes>,
    /// For each queue name in `names`, a number that identifies its group. A group with several
    /// prefixes has several queues, which share that number.
    groups: Vec<u32>,
    /// For each queue name in `names`, how its clients have left, or `None` if it still has one. It
    /// is only filled in for groups with several prefixes, to choose among their queues.
    departures: Vec<Option<Departure>>,
    /// Maps each topic prefix that a group subscribes to onto the position of the group's queue in
    /// `names`.
    index: PrefixIndex,
}

impl Groups {
    /// Rebuilds the list of groups if the subscriptions of any node have changed. Returns whether
    /// any group exists.
    #[inline]
    fn refresh(&mut self, nodes: &PrefixIndex) -> bool {
        if self.index_version != nodes.changes() {
            self.rebuild(nodes);
        }
        !self.names.is_empty()
    }

    #[cold]
    fn rebuild(&mut self, nodes: &PrefixIndex) {
        self.index_version = nodes.changes();
        let names = nodes.beginning_with(GROUP);
        if !names.iter().map(Vec::as_slice).eq(self.names.iter()) {
            self.set_names(names);
        }
        let mut names = self.names.iter();
        let departures = &mut self.departures;
        departures.clear();
        for group in self.groups.chunk_by(|one, next| one == next) {
            for name in names.by_ref().take(group.len()) {
                let has_several = group.len() > 1;
                departures.push(if has_several {
                    departure(nodes, name)
                } else {
                    None
                });
            }
        }
    }

    fn set_names(&mut self, names: Vec<Vec<u8>>) {
        *self = Self {
            index_version: self.index_version,
            ..Self::default()
        };
        let mut numbers = HashMap::new();
        for name in names {
            let Some((group, prefix)) = parts(&name) else {
                continue;
            };
            let next = numbers.len() as u32;
            let number = *numbers.entry(group.to_vec()).or_insert(next);
            self.index.insert(prefix, self.names.len() as u32);
            self.groups.push(number);
            self.names.push(name.into());
        }
    }

    /// The work queues of the groups that match a topic.
    pub(crate) fn queues_of(&mut self, nodes: &PrefixIndex, topic: &[u8]) -> Vec<Bytes> {
        if self.refresh(nodes) {
            self.matching(topic).cloned().collect()
        } else {
            Vec::new()
        }
    }

    /// The queues of the groups with several prefixes, and whether each has clients.
    pub(crate) fn presence<'a>(
        &'a mut self,
        nodes: &PrefixIndex,
    ) -> impl Iterator<Item = (&'a Bytes, bool)> + Clone + use<'a> {
        self.refresh(nodes);
        let by_group = self.groups.chunk_by(|one, next| one == next);
        let has_several = by_group.flat_map(|it| std::iter::repeat_n(it.len() > 1, it.len()));
        self.names
            .iter()
            .zip(&self.departures)
            .zip(has_several)
            .filter_map(|((name, departure), has_several)| {
                has_several.then_some((name, departure.is_none()))
            })
    }

    /// Matches published messages against the groups. Returns one entry for each message and each
    /// matching group, with the work queue into which the message must be pushed.
    pub(crate) fn match_messages(
        &mut self,
        nodes: &PrefixIndex,
        chunk: &Bytes,
        spans: &[Span],
    ) -> Vec<Grouped> {
        let mut grouped = Vec::new();
        if !self.refresh(nodes) {
            return grouped;
        }

        self.index.trim();
        for span in spans {
            let topic = span.topic(chunk);
            if !is_reserved(topic) {
                grouped.extend(self.matching(topic).map(|queue| Grouped {
                    queue: queue.clone(),
                    body: chunk.slice(span.range()),
                    receipt: None,
                    publisher: None,
                }));
            }
        }

        grouped
    }

    /// The work queues that get a message on `topic`, one for each matching group.
    ///
    /// A group has one queue per prefix, and the longest matching prefix wins. But a prefix whose
    /// clients have unsubscribed is skipped if another matching prefix of the group still has
    /// clients.
    fn matching(&mut self, topic: &[u8]) -> impl Iterator<Item = &Bytes> {
        let set = self.index.find(topic);
        let Self {
            index,
            groups,
            departures,
            names,
            ..
        } = &*self;

        let by_group = index
            .ids(set)
            .chunk_by(|one, next| groups[*one as usize] == groups[*next as usize]);
        by_group.filter_map(|ids| {
            let mut ids = ids.iter().map(|id| *id as usize);
            let has_members = ids.clone().any(|id| departures[id].is_none());
            let is_skipped =
                |id: usize| has_members && departures[id] == Some(Departure::Unsubscribed);
            ids.rfind(|id| !is_skipped(*id)).map(|id| &names[id])
        })
    }
}

/// How the clients of a group have left, or `None` if any node still has one. If the nodes
/// disagree, `Unsubscribed` wins. A client may have moved to another node and unsubscribed there,
/// while its first node saw only a disconnect.
pub(crate) fn departure(nodes: &PrefixIndex, name: &[u8]) -> Option<Departure> {
    let all = [Departure::Disconnected, Departure::Unsubscribed];
    let [disconnected, unsubscribed] = all.map(|it| nodes.ids_of(&it.mark(name)));
    let is_absent = nodes
        .ids_of(name)
        .iter()
        .all(|it| disconnected.contains(it) || unsubscribed.contains(it));
    if !is_absent {
        None
    } else if unsubscribed.is_empty() {
        Some(Departure::Disconnected)
    } else {
        Some(Departure::Unsubscribed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::groups::name;

    #[test]
    fn a_name_contains_its_group_and_its_prefix() {
        for (group, prefix) in [("risk", "STOCK. a"), ("risk", ""), ("a.b", "$")] {
            let name = name(group.as_bytes(), prefix.as_bytes());
            assert_eq!(parts(&name), Some((group.as_bytes(), prefix.as_bytes())));
        }
        assert_eq!(parts(b"$group.risk"), None);
        assert_eq!(parts(b"STOCK. a"), None);
    }

    #[test]
    fn a_message_is_for_each_group_once_by_its_longest_prefix() {
        let mut nodes = PrefixIndex::default();
        for (group, prefix) in [("a", ""), ("a", "X"), ("a", "XY"), ("b", "X"), ("ab", "Z")] {
            nodes.insert(&name(group.as_bytes(), prefix.as_bytes()), 1);
        }
        nodes.insert(b"X", 1);
        let mut groups = Groups::default();
        assert!(groups.refresh(&nodes));
        for (topic, expected) in [
            ("XYZ", &["$group.a XY", "$group.b X"][..]),
            ("XZ", &["$group.a X", "$group.b X"]),
            ("Z", &["$group.a ", "$group.ab Z"]),
            ("", &["$group.a "]),
        ] {
            let mut found: Vec<&[u8]> = groups
                .matching(topic.as_bytes())
                .map(|it| &it[..])
                .collect();
            found.sort_unstable();
            let expected: Vec<&[u8]> = expected.iter().map(|it| it.as_bytes()).collect();
            assert_eq!(found, expected, "{topic}");
        }
        for prefix in nodes.beginning_with(GROUP) {
            nodes.remove(&prefix, 1);
        }
        assert!(!groups.refresh(&nodes));
    }
}
