//! The commands for acked pushes.

use bytes::Bytes;
use zmesh_zmtp::parts::Parts;

use super::{MAX_NAME_BYTES, Wrong, wrong_queue_name};
use crate::mesh::Time;

/// The longest delay of a task.
pub const MAX_DELAY: Time = Time::from_secs(366 * 24 * 3600);

const PUSH: &[u8] = b"$zmesh.push";
const PUSH_LATER: &[u8] = b"$zmesh.push-later";

const LATER: &str = "[$zmesh.push-later, id, queue, delay, body…]";
const FORMATS: &str = "the formats are [$zmesh.push, id, queue, body…] and [$zmesh.push-later, id, \
     queue, delay in ms, body…], with an id of 1 to 255 bytes";

/// A task whose pusher wants an ack.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Push {
    /// The pusher's id for it.
    pub(crate) id: Bytes,
    pub(crate) queue: Bytes,
    pub(crate) delay: Time,
    /// Its frames with their headers.
    pub(crate) body: Bytes,
}

/// Whether a message that begins like this is a push.
pub(crate) fn is_push(first: &[u8]) -> bool {
    first == PUSH || first == PUSH_LATER
}

impl Push {
    pub(crate) fn parse(message: &Parts<'_>) -> Result<Self, Wrong> {
        let is_name = |id: &Bytes| (1..=MAX_NAME_BYTES).contains(&id.len());
        let id = message.get(1).filter(is_name).ok_or(FORMATS)?;
        let id = Bytes::copy_from_slice(&id);
        let wrong = |text: String| Wrong {
            id: id.clone(),
            text,
        };
        let queue = message.get(2).ok_or_else(|| wrong(FORMATS.into()))?;
        if let Some(text) = wrong_queue_name(&queue) {
            return Err(wrong(text));
        }
        let (delay, body) = match message.first() {
            PUSH => (Time::ZERO, message.from(3)),
            _ => (
                delay(message.get(3), LATER).map_err(wrong)?,
                message.from(4),
            ),
        };
        Ok(Self {
            id,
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
