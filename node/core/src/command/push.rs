//! The commands for acked pushes.

use bytes::Bytes;
use zmesh_zmtp::parts::Parts;

use super::{KEY_RULE, Wrong, is_id, wrong_queue_name};
use crate::mesh::Time;

/// The longest delay of a task.
pub const MAX_DELAY: Time = Time::from_secs(366 * 24 * 3600);

const PUSH: &[u8] = b"$zmesh.push";
const PUSH_LATER: &[u8] = b"$zmesh.push-later";
const PUSH_KEYED: &[u8] = b"$zmesh.push-keyed";

const LATER: &str = "[$zmesh.push-later, id, queue, delay, body…]";
const KEYED: &str = "[$zmesh.push-keyed, id, key, queue, delay, body…]";
const FORMATS: &str = "the formats are [$zmesh.push, id, queue, body…], [$zmesh.push-later, id, \
     queue, delay in ms, body…] and [$zmesh.push-keyed, id, key, queue, delay in ms, body…], with \
     an id of 1 to 255 bytes";

/// A task whose pusher wants an ack.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Push {
    /// The pusher's id for it.
    pub(crate) id: Bytes,
    /// Its idempotency key, which deduplicates it in place of the id.
    pub(crate) key: Option<Bytes>,
    pub(crate) queue: Bytes,
    pub(crate) delay: Time,
    /// Its frames with their headers.
    pub(crate) body: Bytes,
}

/// Whether a message that begins like this is a push.
pub(crate) fn is_push(first: &[u8]) -> bool {
    matches!(first, PUSH | PUSH_LATER | PUSH_KEYED)
}

impl Push {
    pub(crate) fn parse(message: &Parts<'_>) -> Result<Self, Wrong> {
        let id = message.get(1).filter(is_id).ok_or(FORMATS)?;
        let id = Bytes::copy_from_slice(&id);
        let wrong = |text: String| Wrong {
            id: id.clone(),
            text,
        };
        let key = message.get(2).filter(|_| message.first() == PUSH_KEYED);
        let at = 2 + usize::from(key.is_some());
        let queue = message.get(at).ok_or_else(|| wrong(FORMATS.into()))?;
        if !key.as_ref().is_none_or(is_id) {
            return Err(wrong(KEY_RULE.into()));
        }
        if let Some(text) = wrong_queue_name(&queue) {
            return Err(wrong(text));
        }
        let (delay, body) = match message.first() {
            PUSH => (Time::ZERO, message.from(3)),
            first => {
                let format = if first == PUSH_KEYED { KEYED } else { LATER };
                let delay = delay(message.get(at + 1), format).map_err(wrong)?;
                (delay, message.from(at + 2))
            }
        };
        Ok(Self {
            id,
            key,
            queue: Bytes::copy_from_slice(&queue),
            delay,
            body,
        })
    }
}

/// Parses the delay in a command of this format.
pub(super) fn delay(frame: Option<Bytes>, format: &str) -> Result<Time, String> {
    let millis = frame.and_then(|it| str::from_utf8(&it).ok()?.parse().ok());
    let delay = millis.map(Time::from_millis).filter(|it| *it <= MAX_DELAY);
    delay.ok_or_else(|| {
        let most = MAX_DELAY.as_millis();
        format!(
            "the delay in {format} is a decimal number of milliseconds, from 0 to {most} (366 days)"
        )
    })
}
