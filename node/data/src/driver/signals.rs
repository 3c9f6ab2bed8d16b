//! What the connections of the data thread contribute to findings.

use std::collections::{BTreeMap, HashMap};

use zmesh_core::mesh::Instance;
use zmesh_core::settings::Right;

use super::Driver;
use crate::refusals::Refusal;

impl Driver {
    /// The seconds with lost packets, of both connections to each peer.
    pub fn lossy_seconds(&self) -> HashMap<Instance, u32> {
        let mut lossy = HashMap::new();
        for ((peer, _), handle) in self.links.borrow().iter() {
            *lossy.entry(*peer).or_default() += handle.lossy_seconds.get();
        }
        lossy
    }

    /// For each permission, a client that waits in vain, because it may not subscribe or work.
    pub fn lasting_denials(&self) -> Vec<Refusal> {
        let mut found = BTreeMap::new();
        for client in self.clients.borrow().values() {
            let lasting = client.denied.iter().filter(|(right, denied)| {
                let waits = match right {
                    Right::Subscribe => client.kind.subscribes(),
                    _ => matches!(right, Right::Serve | Right::Work),
                };
                waits && denied.rule == client.rule
            });
            for (right, denied) in lasting {
                let refusal = || Refusal::denied(*right, &denied.names[0], client.peer);
                found.entry(*right).or_insert_with(refusal);
            }
        }
        found.into_values().collect()
    }
}
