//! Stores the list of known edges on the hub's disks. Without it, nobody would notice that an edge
//! fails to reconnect after a restart of the whole hub.

use serde::{Deserialize, Serialize};

use super::Hub;
use crate::edges::context::Context;
use crate::wire::edges::{KnownEdge, encode};

/// The most edges that a hub node lists on its disk. The limit is low, because the list is stored
/// together with the groups, and is rewritten whole when an edge or a group changes.
const MAX_STORED: usize = 4096;

/// What a hub's disk remembers of one edge. Whatever changes with each ping is left out, so that
/// the entry is rarely rewritten.
#[derive(Debug, Serialize, Deserialize)]
struct StoredEdge {
    name: String,
    rule: String,
    version: String,
    /// The edge may have acked data that the hub lacks.
    has_custody: bool,
}

impl Hub {
    /// Adds the edges from the disk to the hub's list of edges, unless they are already known. The
    /// disk has no time of their last contact, so they count as offline since now.
    pub(super) fn restore_edges(&mut self, context: &mut Context<'_>) {
        let entries = context.base.disk.take_unread_edges().into_iter().flatten();
        for stored in entries.filter_map(|it| postcard::from_bytes::<StoredEdge>(&it).ok()) {
            let key = (stored.name.clone(), stored.rule.clone());
            if !self.roster.has(&key) {
                let edge = KnownEdge {
                    name: stored.name,
                    client: stored.rule,
                    version: stored.version,
                    ..KnownEdge::default()
                };
                self.roster.restore(context, edge);
                self.custodies.restore(key, stored.has_custody);
            }
        }
    }

    /// Passes the list of edges to the disk if it has changed. Does nothing while the disk is being
    /// restored.
    pub(super) fn store_edges(&mut self, context: &mut Context<'_>) {
        let revision = Some(self.roster.revision() + self.custodies.revision());
        if context.base.disk.is_restoring() || self.stored == revision {
            return;
        }
        self.stored = revision;

        let entries = self.roster.versions().map(|(key, version)| {
            let (name, rule) = key.clone();
            encode(&StoredEdge {
                name,
                rule,
                version: version.into(),
                has_custody: self.custodies.is_open(key),
            })
        });
        context
            .base
            .disk
            .store_edges(|| entries.take(MAX_STORED).collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_stay_the_same() {
        let edge = StoredEdge {
            name: "a".into(),
            rule: "b".into(),
            version: "c".into(),
            has_custody: true,
        };
        assert_eq!(encode(&edge), b"\x01a\x01b\x01c\x01");
    }
}
