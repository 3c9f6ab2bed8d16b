//! Decides which acked messages an edge stores for its hub.

use bytes::Bytes;

use super::unstored::Unstored;
use crate::mesh::{ClientId, Time};
use crate::names::{Prefixes, groups};
use crate::output::PublishError;
use crate::text;

/// Operators see this much of a topic.
const SHOWN_BYTES: usize = 255;

/// Decides which of the messages that ask for an ack enter an edge's outbox.
///
/// Invariant: a message reaches the hub either through the outbox or through the internal client
/// that subscribes for the uplink, never both. The origin decides, and flags the message
/// accordingly.
#[derive(Debug, Default)]
pub(crate) struct Storing {
    /// The topics that the hub was last known to want.
    pub(crate) wanted: Prefixes,
    pub(crate) local: Prefixes,
    pub(crate) is_full: bool,
    /// Whether a message for the hub is refused while the edge's outbox is full. If `false`, it is
    /// published without being stored in the outbox.
    pub(crate) refuses: bool,
    /// How many messages were published while the outbox was full.
    pub(crate) overflowed: u64,
    pub(crate) is_edge: bool,
    pub(crate) unstored: Unstored,
    /// The topics that the hub's rule was last known to allow.
    pub(crate) allowed: Option<Prefixes>,
    /// The messages that nobody has received because of that rule, and for any other reason.
    pub(crate) forbidden: Option<Unreceived>,
    pub(crate) unwanted: Option<Unreceived>,
}

/// Acked messages that nobody has received.
#[derive(Clone, Debug)]
pub struct Unreceived {
    /// How many there were.
    pub messages: u64,
    /// The topic of the last one.
    pub topic: Bytes,
    /// When that was published.
    pub at: Time,
}

impl Storing {
    /// Notes an acked message without a receiver.
    pub(super) fn note_unreceived(&mut self, topic: &[u8], now: Time) {
        let is_forbidden = self.allowed.as_ref().is_some_and(|it| !it.covers(topic));
        let unreceived = if is_forbidden && !self.local.covers(topic) {
            &mut self.forbidden
        } else {
            &mut self.unwanted
        };
        *unreceived = Some(Unreceived {
            messages: 1 + unreceived.as_ref().map_or(0, |it| it.messages),
            topic: Bytes::copy_from_slice(&topic[..text::boundary(topic, SHOWN_BYTES)]),
            at: now,
        });
    }

    /// Decides whether an edge stores a message in its outbox for the hub. Fails if the outbox is
    /// full and set to refuse messages. For a last value, `value_groups` lists the groups that
    /// match its topic, because one of them may already collect it for the hub.
    pub(super) fn should_store(
        &mut self,
        client: ClientId,
        topic: &[u8],
        bytes: usize,
        value_groups: &[Bytes],
    ) -> Result<bool, PublishError> {
        if client.is_internal()
            || self.local.covers(topic)
            || value_groups.iter().any(|it| groups::is_nameless(it))
        {
            return Ok(false);
        }
        if !self.wanted.covers(topic) {
            if self.is_edge {
                self.unstored.note(topic, bytes);
            }
            return Ok(false);
        }

        if !self.is_full {
            return Ok(true);
        }

        self.overflowed += 1;
        if self.refuses {
            Err(PublishError::OutboxFull)
        } else {
            Ok(false)
        }
    }
}
