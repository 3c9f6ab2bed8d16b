//! Free credit of this node's workers that the owners of their services do not know about yet.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Service;
use crate::mesh::{ClientId, Instance};
use crate::services::context::Context;
use crate::wire::services::Message;

/// The owner of a service, the service, and a worker of this node.
type Served = (Instance, Bytes, ClientId);

/// The changes of workers' credit that the owners have yet to learn. They are sent when a link has
/// nothing else, so that one message covers many requests.
#[derive(Debug, Default)]
pub(super) struct FreeCredit {
    done: BTreeMap<Served, u32>,
    /// The workers that have got requests which skipped the service's owner. The owner is told of
    /// them after the freed credit, so that local requests cannot starve the requests that wait at
    /// the owner.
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
        let (owner, served) = (state.owner, (state.owner, service.clone(), worker));
        if owner == context.me {
            context.send(owner, message(served, 1));
        } else if context.mesh.live().contains(&owner) {
            *self.done.entry(served).or_default() += 1;
            context.wake_link(owner);
        }
    }

    /// Notes that a worker has got a request that the owner did not assign, so that the owner is
    /// told.
    pub(super) fn note_used(&mut self, context: &mut Context, served: Served) {
        context.wake_link(served.0);
        self.used.insert(served);
    }

    /// Takes the next worker that has got a request without `owner` knowing.
    pub(super) fn take_used(&mut self, owner: Instance) -> Option<Served> {
        let next = self.used.range((owner, Bytes::new(), ClientId(0))..).next();
        let served = next.filter(|it| it.0 == owner)?.clone();
        self.used.take(&served)
    }

    /// Takes the next worker of `service` that has got a request without `owner` knowing. First
    /// reports the credit that the worker has freed.
    pub(super) fn take_used_of(
        &mut self,
        context: &mut Context,
        owner: Instance,
        service: &Bytes,
    ) -> Option<ClientId> {
        let next = self
            .used
            .range((owner, service.clone(), ClientId(0))..)
            .next();
        let served = next.filter(|it| it.0 == owner && it.1 == service)?.clone();
        if let Some(count) = self.done.remove(&served) {
            context.send(owner, message(served.clone(), count));
        }
        self.used.take(&served).map(|it| it.2)
    }

    pub(super) fn remove(&mut self, served: &Served) {
        self.done.remove(served);
        self.used.remove(served);
    }

    pub(super) fn retain(&mut self, stays: impl Fn(&Served) -> bool) {
        self.done.retain(|it, _| stays(it));
        self.used.retain(stays);
    }

    /// The next report of freed credit for an owner.
    pub(super) fn take(&mut self, owner: Instance) -> Option<Message> {
        let first = (owner, Bytes::new(), ClientId(0));
        let (served, _) = self.done.range(first..).next()?;
        let served = (served.0 == owner).then(|| served.clone())?;
        let count = self.done.remove(&served)?;
        Some(message(served, count))
    }
}

fn message((_, service, worker): Served, count: u32) -> Message {
    Message::Room {
        service,
        worker,
        count,
    }
}
