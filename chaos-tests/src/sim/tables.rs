//! A cache of partition tables. Computing one takes milliseconds, and a run has few different sets
//! of members.

use std::collections::BTreeMap;
use std::sync::Arc;

use zmesh_core::mesh::{Instance, Ring};
use zmesh_gossip::Member;
use zmesh_node::gossip::view::Membership;
use zmesh_partition::Table;

type Members = Vec<([u8; 16], u8)>;

/// Partition tables by their members, and rings by the hash of their view.
#[derive(Debug, Default)]
pub struct Tables {
    tables: BTreeMap<Members, Table>,
    rings: BTreeMap<u64, Arc<Ring>>,
}

impl Tables {
    /// The ring of a view, computed as `View::next` does in the node.
    pub fn ring(&mut self, membership: &Membership) -> Arc<Ring> {
        if let Some(ring) = self.rings.get(&membership.view_hash) {
            return Arc::clone(ring);
        }
        let members = members_in_view(membership);
        let table = self.table(&members).clone();
        let instances = members
            .iter()
            .map(|member| (member.id.0, Instance(member.nonce)))
            .collect();
        let ring = Arc::new(Ring::new(table, instances));
        self.rings.insert(membership.view_hash, Arc::clone(&ring));
        ring
    }

    /// Whether the cached ring of this view's hash has the table of the view's members.
    pub fn agrees(&mut self, membership: &Membership) -> bool {
        let members = members_in_view(membership);
        let table = self.table(&members).clone();
        self.ring(membership).table() == &table
    }

    /// Removes the rings, because the next run has other processes.
    pub fn start_over(&mut self) {
        self.rings.clear();
        if self.tables.len() > 2000 {
            self.tables.clear();
        }
    }

    fn table(&mut self, members: &[&Member]) -> &Table {
        let mut key: Members = members.iter().map(|it| (it.id.0, it.weight)).collect();
        key.sort_unstable();
        self.tables.entry(key).or_insert_with_key(|key| {
            let member = |&(id, weight): &([u8; 16], u8)| zmesh_partition::Member { id, weight };
            Table::new(&key.iter().map(member).collect::<Vec<_>>())
        })
    }
}

fn members_in_view(membership: &Membership) -> Vec<&Member> {
    let members = membership.members.iter().map(|known| &known.member);
    members
        .filter(|member| membership.view.binary_search(&member.id).is_ok())
        .collect()
}
