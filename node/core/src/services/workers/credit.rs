//! Free credit of this node's workers that the owners of their services do not know about yet.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::mesh::{ClientId, Instance};
use crate::services::context::Context;
use crate::wire::services::Message;

/// The owner of a service, the service, and a worker of this node.
type Served = (Instance, Bytes, ClientId);

/// The number of requests that each worker has done. This message is sent after all others, so that
/// one can report many requests.
#[derive(Debug, Default)]
pub(super) struct FreeCredit(pub(super) BTreeMap<Served, u32>);

impl FreeCredit {
    /// A worker has done a request.
    pub(super) fn add(&mut self, context: &mut Context, served: Served) {
        let owner = served.0;
        if owner == context.me {
            context.send(owner, message(served, 1));
        } else if context.mesh.live().contains(&owner) {
            *self.0.entry(served).or_default() += 1;
            context.wake_link(owner);
        }
    }

    /// The next message to an owner.
    pub(super) fn take(&mut self, owner: Instance) -> Option<Message> {
        let first = (owner, Bytes::new(), ClientId(0));
        let (served, _) = self.0.range(first..).next()?;
        let served = (served.0 == owner).then(|| served.clone())?;
        let count = self.0.remove(&served)?;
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
