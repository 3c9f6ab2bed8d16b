//! Copies the bytes of a connection between two other processes. The request is a single command
//! here, because the real handshake with the relay would only add round trips.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_core::mesh::Instance;

use super::LIMITS;
use super::secure::command;
use crate::sim::network::{End, Status};
use crate::sim::outside::Outside;
use crate::sim::stream::Stream;

const REQUEST: &[u8] = b"\x05RELAY";

/// The answer of a relay that has no link to the target.
pub(super) const DECLINED: &[u8] = b"\x05ERROR";

pub(super) fn request(target: Instance) -> Bytes {
    command(&[REQUEST, &target.0.to_le_bytes()].concat())
}

/// The target, if a command is a request.
pub(super) fn target_of(body: &[u8]) -> Option<Instance> {
    let target = body.strip_prefix(REQUEST)?.try_into().ok()?;
    Some(Instance(u64::from_le_bytes(target)))
}

/// For each end, the stream that its bytes are copied to. Invariant: the ends come in pairs.
#[derive(Debug, Default)]
pub(super) struct Relayed(BTreeMap<End, Stream>);

impl Relayed {
    pub(super) fn join(&mut self, one: End, other: End) {
        self.0.insert(one, Stream::new(other, LIMITS));
        self.0.insert(other, Stream::new(one, LIMITS));
    }

    /// Handles a change of a connection. Returns `false` if it is not relayed.
    pub(super) fn ready(&mut self, end: End, outside: &mut Outside<'_>) -> bool {
        let Some(other) = self.0.get(&end).map(|it| it.end) else {
            return false;
        };
        if self
            .copy(end, outside)
            .and(self.copy(other, outside))
            .is_none()
        {
            for end in [end, other] {
                self.0.remove(&end);
                outside.close(end);
            }
        }
        true
    }

    /// Returns `None` when the connection has ended.
    fn copy(&mut self, from: End, outside: &mut Outside<'_>) -> Option<()> {
        let to = self.0.get_mut(&from)?;
        to.flush(outside);
        while to.unwritten() == 0
            && let Some(bytes) = outside.read(from)
        {
            to.queue(bytes);
            to.flush(outside);
        }
        matches!(outside.net.status(from), Status::Connecting | Status::Open).then_some(())
    }
}
