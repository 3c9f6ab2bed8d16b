//! Tracks the open uplinks at all nodes of the hub, by the names of their edges. One name has
//! several uplinks while its edge moves to another node, or if several edges use that name.

use std::collections::BTreeMap;

use super::roster::Key;
use crate::base::Base;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::wire::edges::Contact;

/// The most entries in a node's table of the hub's open uplinks. An uplink has one entry for each
/// name that its edge's nodes are configured with.
const MAX_CONTACTS: usize = 100_000;

/// Identifies an uplink: the instance of the hub's node that has accepted it, and the connection's
/// client id at that node.
type UplinkId = (u64, u32);

/// The open uplinks at all nodes of the hub, by the names of their edges.
///
/// Invariant: each name in `names` has at least one uplink, and `count` is the number of entries
/// under all names together.
#[derive(Debug, Default)]
pub(super) struct Presence {
    names: BTreeMap<Key, BTreeMap<UplinkId, Open>>,
    count: usize,
    /// The updates on this node's uplinks (still open, or closed) that have yet to be sent to the
    /// hub's other nodes.
    unsent: BTreeMap<(Key, UplinkId), Contact>,
}

#[derive(Debug)]
struct Open {
    contact: Contact,
    until: Time,
    /// Whether the hub's node that has this uplink is alive. The entry stays while that node is
    /// reported dead, because the node can return long before the edge's next ping would restore
    /// the entry.
    is_live: bool,
}

impl Open {
    /// The hub's node that has this uplink.
    fn node(&self) -> Instance {
        let (node, _) = self.contact.uplink;
        Instance(node)
    }
}

impl Presence {
    /// Records that an uplink of this node is still open or has closed, and queues that update for
    /// the hub's other nodes.
    pub(super) fn record_own_contact(&mut self, mut contact: Contact, now: Time) {
        let key = (contact.name.clone(), contact.client.clone());
        contact.namesake = self.other_than(&key, contact.edge).and_then(|it| it.edge);
        if self.unsent.len() < MAX_CONTACTS {
            self.unsent.insert((key, contact.uplink), contact.clone());
        }
        self.merge(contact, now);
    }

    /// Records an update on an uplink. A contact that lasts no time means that the uplink has
    /// closed. Beyond [`MAX_CONTACTS`], new uplinks are ignored.
    pub(super) fn merge(&mut self, contact: Contact, now: Time) {
        let key = (contact.name.clone(), contact.client.clone());
        let uplinks = self.names.entry(key.clone()).or_default();
        if uplinks.remove(&contact.uplink).is_some() {
            self.count -= 1;
        }

        if !contact.lasts.is_zero() && self.count < MAX_CONTACTS {
            let until = now.saturating_add(contact.lasts);
            uplinks.insert(
                contact.uplink,
                Open {
                    contact,
                    until,
                    is_live: true,
                },
            );
            self.count += 1;
        } else if uplinks.is_empty() {
            self.names.remove(&key);
        }
    }

    /// Forgets the uplinks that have been silent for too long, or whose hub node has gone. Returns
    /// the updates on this node's uplinks that the hub's other nodes must be sent.
    pub(super) fn handle_tick(&mut self, base: &Base) -> Vec<Contact> {
        invariant("all contacts are counted", || {
            self.names.values().map(BTreeMap::len).sum::<usize>() == self.count
        });
        self.names.retain(|_, uplinks| {
            uplinks.retain(|(node, _), open| {
                open.is_live = base.mesh().is_live(Instance(*node));
                base.context.now < open.until
                    && (open.is_live || base.sessions().has_member(Instance(*node)))
            });
            !uplinks.is_empty()
        });
        self.count = self.names.values().map(BTreeMap::len).sum();
        std::mem::take(&mut self.unsent).into_values().collect()
    }

    /// Describes this node's open uplinks, for another node of the hub that may have missed the
    /// updates on them.
    pub(super) fn own_contacts(&self, base: &Base) -> Vec<Contact> {
        self.names
            .values()
            .flat_map(BTreeMap::values)
            .filter(|it| it.node() == base.mesh().me())
            .map(|it| it.contact.clone())
            .collect()
    }

    /// The number of open uplinks at each live node that has any.
    pub(super) fn count_by_node(&self) -> BTreeMap<Instance, usize> {
        let mut counts = BTreeMap::new();
        let all = self.names.values().flat_map(BTreeMap::values);
        for open in all.filter(|it| it.is_live && !it.contact.is_alias) {
            *counts.entry(open.node()).or_default() += 1;
        }
        counts
    }

    /// Whether an edge is connected under this name.
    pub(super) fn is_connected(&self, key: &Key) -> bool {
        self.live_contacts(key).any(|it| !it.is_alias)
    }

    /// Whether two running edges use this name. Two uplinks with different edge ids do not prove
    /// that: a restarted edge gets a new id while its old uplink can still seem open. So each
    /// uplink must also have shown a sign of life after its hub node learned of the other uplink.
    pub(super) fn is_shared(&self, key: &Key) -> bool {
        let Some(first) = self.other_than(key, None) else {
            return false;
        };
        let Some(second) = self.other_than(key, first.edge) else {
            return false;
        };
        first.namesake == second.edge && second.namesake == first.edge
    }

    /// The first open uplink under the edge name `key` whose edge id is known and differs from
    /// `edge`.
    fn other_than(&self, key: &Key, edge: Option<u64>) -> Option<&Contact> {
        self.live_contacts(key)
            .find(|it| it.edge.is_some() && it.edge != edge)
    }

    fn live_contacts(&self, key: &Key) -> impl Iterator<Item = &Contact> + use<'_> {
        self.names
            .get(key)
            .into_iter()
            .flat_map(BTreeMap::values)
            .filter(|it| it.is_live)
            .map(|it| &it.contact)
    }
}
