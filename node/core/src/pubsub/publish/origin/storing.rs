//! Decides which acked messages an edge stores for its hub.

use bytes::Bytes;

use super::unstored::Unstored;
use crate::mesh::ClientId;
use crate::names::{Prefixes, groups};
use crate::output::PublishError;

/// Decides which acked messages enter an edge's outbox.
///
/// Invariant: a message reaches the hub either through the outbox or through the uplink's
/// subscriber. The origin decides, and marks the message accordingly.
#[derive(Debug, Default)]
pub(crate) struct Storing {
    /// The topics that the hub was last known to want.
    pub(crate) wanted: Prefixes,
    pub(crate) local: Prefixes,
    pub(crate) is_full: bool,
    /// Whether a full outbox refuses messages, instead of letting them pass.
    pub(crate) refuses: bool,
    /// How many messages were published while the outbox was full.
    pub(crate) overflowed: u64,
    pub(crate) is_edge: bool,
    pub(crate) unstored: Unstored,
}

impl Storing {
    /// Whether an edge stores a message in its outbox for the hub. If the topic has `keep`,
    /// `value_of` lists the groups that match it.
    pub(super) fn takes(
        &mut self,
        client: ClientId,
        topic: &[u8],
        bytes: usize,
        value_of: &[Bytes],
    ) -> Result<bool, PublishError> {
        if client.is_internal()
            || self.local.covers(topic)
            || value_of.iter().any(|it| groups::is_nameless(it))
        {
            return Ok(false);
        }
        if !self.wanted.covers(topic) {
            if self.is_edge {
                self.unstored.note(topic, bytes);
            }
            return Ok(false);
        }
        self.overflowed += u64::from(self.is_full);
        match self.is_full && self.refuses {
            true => Err(PublishError::OutboxFull),
            false => Ok(!self.is_full),
        }
    }
}
