//! Free credit of this node's workers that the owners of their services do not know about yet.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Service;
use crate::mesh::{ClientId, Instance};
use crate::services::context::Context;
use crate::wire::services::Message;

/// Identifies the registration of a worker at this node with a service's owner.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Served {
    pub(super) owner: Instance,
    pub(super) service: Bytes,
    pub(super) worker: ClientId,
}

impl Served {
    pub(super) fn new(owner: Instance, service: Bytes, worker: ClientId) -> Self {
        Self {
            owner,
            service,
            worker,
        }
    }
}

/// Changes in the free credit of this node's workers that are not yet reported to the services'
/// owners. A report is sent only when no other message waits for the link, so that it covers many
/// requests.
#[derive(Debug, Default)]
pub(super) struct FreeCredit {
    freed: BTreeMap<Served, u32>,
    /// The workers that have got requests which skipped the service's owner, and whose lower free
    /// credit must still be reported to it. Freed credit is reported first. So the owner can still
    /// assign its waiting requests, and this node's own requests cannot starve them.
    used: BTreeSet<Served>,
}

impl FreeCredit {
    /// Frees one credit of a worker, and schedules the report to the service's owner.
    pub(super) fn add(
        &mut self,
        context: &mut Context,
        state: &mut Service,
        service: &Bytes,
        worker: ClientId,
    ) {
        if state.direct.end_unreported(state.load()) {
            return;
        }
        let owner = state.owner;
        let served = Served::new(owner, service.clone(), worker);
        if owner == context.me {
            context.send(owner, message(served, 1));
        } else if context.mesh.live().contains(&owner) {
            let count = self.freed.entry(served).or_default();
            *count += 1;
            if *count == 1 {
                context.wake_link(owner);
            }
        }
    }

    /// Schedules a report of a worker's free credit to the service's owner, because the worker has
    /// got a request that the owner did not assign.
    pub(super) fn note_used(&mut self, context: &mut Context, served: Served) {
        let owner = served.owner;
        if self.used.insert(served) {
            context.wake_link(owner);
        }
    }

    /// Removes and returns the next worker whose free credit must be reported to `owner`, because
    /// the worker has got a request that `owner` did not assign.
    pub(super) fn take_used(&mut self, owner: Instance) -> Option<Served> {
        let first = Served::new(owner, Bytes::new(), ClientId(0));
        let next = self.used.range(first..).next();
        let served = next.filter(|it| it.owner == owner)?.clone();
        self.used.take(&served)
    }

    /// Removes and returns the next worker of `service` that has got a request which `owner` did
    /// not assign. The caller must report that to `owner`. If the worker also has unreported freed
    /// credit, sends that report first.
    pub(super) fn take_used_of(
        &mut self,
        context: &mut Context,
        owner: Instance,
        service: &Bytes,
    ) -> Option<ClientId> {
        let first = Served::new(owner, service.clone(), ClientId(0));
        let next = self.used.range(first..).next();
        let served = next
            .filter(|it| it.owner == owner && it.service == service)?
            .clone();
        if let Some(count) = self.freed.remove(&served) {
            context.send(owner, message(served.clone(), count));
        }
        self.used.take(&served).map(|it| it.worker)
    }

    pub(super) fn remove(&mut self, served: &Served) {
        self.freed.remove(served);
        self.used.remove(served);
    }

    pub(super) fn retain(&mut self, stays: impl Fn(&Served) -> bool) {
        self.freed.retain(|it, _| stays(it));
        self.used.retain(stays);
    }

    /// Takes the next message that tells `owner` how much credit a worker of this node has freed.
    pub(super) fn take(&mut self, owner: Instance) -> Option<Message> {
        let first = Served::new(owner, Bytes::new(), ClientId(0));
        let (served, _) = self.freed.range(first..).next()?;
        if served.owner != owner {
            return None;
        }

        let served = served.clone();
        let count = self.freed.remove(&served)?;
        Some(message(served, count))
    }
}

fn message(served: Served, count: u32) -> Message {
    Message::Room {
        service: served.service,
        worker: served.worker,
        count,
    }
}
