//! What the connections of the data thread contribute to findings.

use std::collections::{BTreeMap, HashMap};

use zmesh_core::mesh::Instance;
use zmesh_core::services::WaitingRequest;
use zmesh_core::settings::Right;

use super::Driver;
use crate::refusals::Refusal;

/// The lost packets of a link.
#[derive(Clone, Copy, Debug, Default)]
pub struct Losses {
    /// In how many of the last 30 seconds the link has lost packets.
    pub seconds: u32,
    /// Whether most of the losses happened while the link sent as fast as it could.
    pub is_congested: bool,
}

/// A subscription that probably matches nothing, because it ends with a wildcard.
#[derive(Clone, Debug)]
pub struct Wildcard {
    /// The name of the client's program, if known, and the client's address.
    pub client: String,
    /// What the subscription matches, and which prefix was probably meant.
    pub hint: String,
}

impl Driver {
    /// The summed losses of the two connections with each peer.
    pub fn losses(&self) -> HashMap<Instance, Losses> {
        let mut all = HashMap::<_, Losses>::new();
        for ((peer, _), handle) in self.links.borrow().iter() {
            let sum = all.entry(*peer).or_default();
            let own = handle.losses.get();
            sum.seconds += own.seconds;
            sum.is_congested |= own.is_congested;
        }
        all
    }

    /// The requests at endpoints whose callers wait for a reply. A REQ socket waits even if its
    /// request has failed, or if it has sent further requests.
    pub fn waiting_requests(&self) -> Vec<WaitingRequest> {
        let clients = self.clients.borrow();
        let now = self.now();
        let is_req = |request: &WaitingRequest| {
            let caller = request.caller.and_then(|it| clients.get(&it));
            caller.is_some_and(|it| it.socket_type == "REQ")
        };
        self.read(|core| {
            let of_req = core.services().unanswered_requests(now).filter(is_req);
            core.services()
                .waiting_requests(now)
                .chain(of_req)
                .collect()
        })
    }

    /// One of the subscriptions that end with a wildcard.
    pub fn wildcard(&self) -> Option<Wildcard> {
        self.clients.borrow().values().find_map(|client| {
            let hint = zmesh_core::text::wildcard_hint(client.wildcards.first()?)?;
            let client = match &client.program {
                Some(program) => format!("{} at {}", program.name, client.peer),
                None => client.peer.to_string(),
            };
            Some(Wildcard { client, hint })
        })
    }

    /// For each permission, one client that waits in vain because it may not subscribe or work.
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
