//! What the connections of the data thread contribute to findings.

use std::collections::{BTreeMap, HashMap};

use zmesh_core::mesh::Instance;
use zmesh_core::settings::Right;

use super::Driver;
use crate::refusals::Refusal;

/// The lost packets of a link.
#[derive(Clone, Copy, Debug, Default)]
pub struct Losses {
    /// In how many of the last 30 seconds it has lost packets.
    pub seconds: u32,
    /// It has lost most of them while it sent as fast as it could.
    pub is_congested: bool,
}

impl Driver {
    /// The losses of both connections to each peer, in sum.
    pub fn losses(&self) -> HashMap<Instance, Losses> {
        let mut all = HashMap::<_, Losses>::new();
        for ((peer, _), handle) in self.links.borrow().iter() {
            let (sum, own) = (all.entry(*peer).or_default(), handle.losses.get());
            sum.seconds += own.seconds;
            sum.is_congested |= own.is_congested;
        }
        all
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
                waits && denied.noted_at.is_some() && denied.rule == client.rule
            });
            for (right, denied) in lasting {
                let refusal = || Refusal::denied(*right, &denied.noted_name, client.peer);
                found.entry(*right).or_insert_with(refusal);
            }
        }
        found.into_values().collect()
    }
}
