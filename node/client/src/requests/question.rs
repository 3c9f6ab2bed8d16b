//! A message that expects answers, and how its answers are recognized.

use std::time::Duration;

use tokio::time::Instant;

use crate::{Body, Frames};

/// Whether a message may be sent again while its outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Request,
    /// A read-only message, which is safe to resend.
    Get,
    /// A message that nodes deduplicate. Its answer carries this id.
    Acked(u128),
}

/// A message that expects answers. If it has no id, it is sent with a proxy address, which its
/// answers repeat.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    pub(super) message: Frames,
    pub(super) kind: Kind,
    /// Which frame names the queue of a push.
    queue_at: Option<u8>,
    /// The feature that the message uses, if nodes too old for notices lack that feature.
    pub(super) feature: Option<&'static str>,
    /// When the caller of a request stops waiting.
    pub(super) deadline: Option<Instant>,
    /// Whether a request is still open after its first answer.
    pub(super) has_several_answers: bool,
}

impl Question {
    fn new(kind: Kind, message: impl Body) -> Self {
        Self {
            message: Frames::new(message),
            kind,
            queue_at: None,
            feature: None,
            deadline: None,
            has_several_answers: false,
        }
    }

    /// A message that is deduplicated, with an id after its command.
    pub(crate) fn with_id(command: &str, id: u128, rest: impl Body) -> Self {
        let digit = |at| b"0123456789abcdef"[(id >> (124 - 4 * at)) as usize & 15];
        let text: [u8; 32] = std::array::from_fn(digit);
        Self::new(Kind::Acked(id), (command, text, rest))
    }

    /// Like [`Self::with_id`], but sends the program's id unchanged.
    pub(crate) fn with_plain_id(command: &str, id: &[u8], rest: impl Body) -> Self {
        Self::new(Kind::Acked(number_of(id)), (command, id, rest))
    }

    /// A message that is executed at most once.
    pub(crate) fn request(message: impl Body) -> Self {
        Self::new(Kind::Request, message)
    }

    /// A request to all workers of a service.
    pub(crate) fn request_to_all(message: impl Body) -> Self {
        Self {
            has_several_answers: true,
            ..Self::request(message)
        }
    }

    /// Sets the caller's deadline to this time from now.
    pub(crate) fn within(mut self, time: Duration) -> Self {
        self.deadline = Instant::now().checked_add(time);
        self
    }

    pub(crate) fn get(message: impl Body) -> Self {
        Self::new(Kind::Get, message)
    }

    /// Marks the message as a push, and says which frame names its queue.
    pub(crate) fn for_queue_at(mut self, frame: u8) -> Self {
        self.queue_at = Some(frame);
        self
    }

    /// Marks the message as using a newer feature, so that it fails at nodes of 0.2.0 and earlier.
    pub(crate) fn needing(mut self, feature: &'static str) -> Self {
        self.feature = Some(feature);
        self
    }

    /// Whether to tell the node that the caller has given up. A node detects a timeout by itself,
    /// and counts it against the service. A withdrawal would not be counted.
    pub(super) fn needs_withdrawal(&self) -> bool {
        self.kind == Kind::Request && self.deadline.is_none_or(|it| Instant::now() < it)
    }

    pub(super) fn id(&self) -> Option<u128> {
        match self.kind {
            Kind::Acked(id) => Some(id),
            _ => None,
        }
    }

    pub(crate) fn queue(&self) -> Option<&[u8]> {
        self.queue_at.map(|it| self.message.at(it.into()))
    }
}

/// Maps an id to the number under which its answers are looked up.
pub(super) fn number_of(id: &[u8]) -> u128 {
    let text = str::from_utf8(id).ok().filter(|it| it.len() == 32);
    let number = text.and_then(|it| u128::from_str_radix(it, 16).ok());
    number.unwrap_or_else(|| digest(&[id]))
}

pub(crate) fn digest(parts: &[&[u8]]) -> u128 {
    let mut hasher = blake3::Hasher::new();
    let mut bytes = [0; 16];
    for part in parts {
        hasher
            .update(&(part.len() as u64).to_le_bytes())
            .update(part);
    }
    hasher.finalize_xof().fill(&mut bytes);
    u128::from_le_bytes(bytes)
}
