//! Keeps this node's workers registered at the owners of their services, while owners and links
//! change.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::credit::{FreeCredit, Served};
use super::{Workers, deregistration};
use crate::command::MAX_CREDIT;
use crate::mesh::Instance;
use crate::services::context::Context;
use crate::services::links::Links;
use crate::wire::services::Message;

impl Workers {
    /// Each service that this node's workers offer, with the sum of their credits.
    pub(in crate::services) fn offers(&self) -> BTreeMap<Bytes, u32> {
        let mut offers = BTreeMap::new();
        if self.is_retiring {
            return offers;
        }

        for (service, served) in self.workers.values().flat_map(|it| &it.services) {
            let credit = offers.entry(service.clone()).or_insert(0);
            *credit = MAX_CREDIT.min(*credit + served.credit);
        }
        offers
    }

    /// Nodes have gone, or services have other owners. Registers the workers with the new owners.
    pub(in crate::services) fn handle_topology(&mut self, context: &mut Context) {
        self.close_gates(context);
        let live = context.mesh.live();
        self.free.retain(|it| live.contains(&it.owner));
        self.pools.keep_nodes(|node| live.contains(&node));

        for (client, worker) in &mut self.workers {
            for (service, served) in &mut worker.services {
                let owner = context.owner_of(service);
                if owner == served.owner {
                    continue;
                }
                let before = std::mem::replace(&mut served.owner, owner);
                self.free
                    .remove(&Served::new(before, service.clone(), *client));
                context.send(before, deregistration(*client, service));
                if !self.is_retiring {
                    let registration = served.registration(*client, service);
                    context.send(owner, Message::Registration(registration));
                }
            }
        }
    }

    /// The node is about to stop. Removes the registrations of its workers at all owners.
    pub(in crate::services) fn handle_retiring(&mut self, context: &mut Context) {
        self.is_retiring = true;
        self.free = FreeCredit::default();
        for (client, worker) in &self.workers {
            for (service, served) in &worker.services {
                context.send(served.owner, deregistration(*client, service));
            }
        }
    }

    /// Sends `owner` the full list of this node's workers for the services that it owns. The list
    /// replaces all earlier registrations from this node.
    pub(in crate::services) fn send_registrations(
        &mut self,
        context: &mut Context,
        owner: Instance,
    ) {
        context.links.take_due_registrations(owner);
        context.links.remove(owner, |message| {
            matches!(
                message,
                Message::Registrations(_) | Message::Registration(_)
            )
        });
        let registrations = self.registrations(owner);
        context.send(owner, registrations);
    }

    /// Builds the message that lists this node's workers for the services of `owner`. The list is
    /// empty if this node is about to stop.
    fn registrations(&mut self, owner: Instance) -> Message {
        // Drop the unsent reports of freed credit for this owner. The registrations include that
        // credit, so the owner would count it twice.
        self.free.retain(|it| it.owner != owner);
        if self.is_retiring {
            return Message::Registrations(Vec::new());
        }

        let mut registrations = Vec::new();
        for (client, worker) in &mut self.workers {
            let served = worker
                .services
                .iter_mut()
                .filter(|(_, it)| it.owner == owner);
            registrations.extend(served.map(|(service, it)| it.registration(*client, service)));
        }
        Message::Registrations(registrations)
    }

    /// Takes the next update for `owner` about this node's workers: all their registrations if
    /// those are due, or else a change of one worker's free credit. Call it when no other message
    /// waits for the link to `owner`.
    pub(in crate::services) fn take_message(
        &mut self,
        links: &mut Links,
        owner: Instance,
    ) -> Option<Message> {
        if links.take_due_registrations(owner) {
            Some(self.registrations(owner))
        } else {
            self.free.take(owner).or_else(|| {
                let used = self.free.take_used(owner)?;
                let served = self.service(used.worker, &used.service)?;
                let registration = served.registration(used.worker, &used.service);
                Some(Message::Registration(registration))
            })
        }
    }
}
