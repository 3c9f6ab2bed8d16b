//! Parses the commands that push a task and ask for an ack, and the command that cancels a task.

use bytes::Bytes;
use zmesh_zmtp::parts::Parts;

use super::timers::MAX_DELAY;
use super::{KEY_RULE, MAX_NAME_BYTES, Wrong, is_id, wrong_queue_name};
use crate::mesh::Time;
use crate::names::{MAX_PREFIX_BYTES, groups};
use crate::wire::queues::TaskId;

const PUSH: &[u8] = b"$zmesh.push";
const PUSH_LATER: &[u8] = b"$zmesh.push-later";
const PUSH_KEYED: &[u8] = b"$zmesh.push-keyed";
const PUSH_TRACKED: &[u8] = b"$zmesh.push-tracked";
const CANCEL: &[u8] = b"$zmesh.cancel";

const LATER: &str = "[$zmesh.push-later, id, queue, delay, body…]";
const KEYED: &str = "[$zmesh.push-keyed, id, key, queue, delay, body…]";
const TRACKED: &str = "[$zmesh.push-tracked, id, key, queue, delay, body…]";
const CANCELS: &str =
    "the format is [$zmesh.cancel, id, queue, task id], with an id of 1 to 255 bytes";
const FORMATS: &str = "the formats are [$zmesh.push, id, queue, body…], [$zmesh.push-later, id, \
     queue, delay in ms, body…] and [$zmesh.push-keyed, id, key, queue, delay in ms, body…], with \
     an id of 1 to 255 bytes. $zmesh.push-tracked is like the last, and its key can be empty";

/// A task whose pusher wants an ack.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Push {
    /// An idempotency key. If set, a resent task is recognized by this key instead of by the
    /// client's id for the push.
    pub(crate) key: Option<Bytes>,
    pub(crate) queue: Bytes,
    pub(crate) delay: Time,
    /// The task's frames, with their ZMTP headers.
    pub(crate) body: Bytes,
    /// Whether the client wants the ack to include the id that the mesh gives the task.
    pub(crate) is_tracked: bool,
}

/// The cancellation of a task.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Cancel {
    pub(crate) queue: Bytes,
    pub(crate) task: TaskId,
}

/// A command to push or to cancel a task. Both need the right to push to the queue.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum QueueCommand {
    Push(Push),
    Cancel(Cancel),
}

/// Whether a message with this first frame is a command to push or to cancel a task.
pub(crate) fn is_queue_command(first: &[u8]) -> bool {
    matches!(
        first,
        PUSH | PUSH_LATER | PUSH_KEYED | PUSH_TRACKED | CANCEL
    )
}

impl QueueCommand {
    /// Parses a command to push or to cancel a task. Also returns the id that the client gave the
    /// command.
    pub(crate) fn parse(message: &Parts<'_>) -> Result<(Bytes, Self), Wrong> {
        let is_cancel = message.first() == CANCEL;
        let id = message.get(1).filter(is_id);
        let id = Bytes::copy_from_slice(&id.ok_or(if is_cancel { CANCELS } else { FORMATS })?);
        let command = if is_cancel {
            Cancel::parse(message).map(Self::Cancel)
        } else {
            Push::parse(message).map(Self::Push)
        };
        match command {
            Ok(command) => Ok((id, command)),
            Err(text) => Err(Wrong { id, text }),
        }
    }

    pub(crate) fn queue(&self) -> &Bytes {
        match self {
            Self::Push(Push { queue, .. }) | Self::Cancel(Cancel { queue, .. }) => queue,
        }
    }
}

impl Push {
    /// Parses any of the push commands. The first frame decides whether a key and a delay follow.
    fn parse(message: &Parts<'_>) -> Result<Self, String> {
        let first = message.first();
        let is_tracked = first == PUSH_TRACKED;
        let has_key = first == PUSH_KEYED;
        let queue_at = if has_key || is_tracked { 3 } else { 2 };
        let queue = message.get(queue_at).ok_or(FORMATS)?;
        let key = match first {
            PUSH_KEYED => message.get(2),
            PUSH_TRACKED => message.get(2).filter(|key| !key.is_empty()),
            _ => None,
        };
        if let Some(key) = &key
            && !is_id(key)
        {
            return Err(KEY_RULE.into());
        }
        if let Some(text) = wrong_queue_name(&queue) {
            return Err(text);
        }

        let later = |format| {
            Ok::<_, String>((
                parse_delay(message.get(queue_at + 1), format)?,
                queue_at + 2,
            ))
        };
        let (delay, body_at) = match first {
            PUSH => (Time::ZERO, 3),
            PUSH_KEYED => later(KEYED)?,
            PUSH_TRACKED => later(TRACKED)?,
            _ => later(LATER)?,
        };
        Ok(Self {
            key,
            queue: Bytes::copy_from_slice(&queue),
            delay,
            body: message.from(body_at),
            is_tracked,
        })
    }
}

impl Cancel {
    fn parse(message: &Parts<'_>) -> Result<Self, String> {
        let (Some(queue), Some(task), 4) = (message.get(2), message.get(3), message.count()) else {
            return Err(CANCELS.into());
        };

        // A failing message blocks its topic in a sticky group, until an operator removes it.
        let is_group = groups::parts(&queue).is_some_and(|(group, prefix)| {
            (1..=MAX_NAME_BYTES).contains(&group.len()) && prefix.len() <= MAX_PREFIX_BYTES
        });
        if !is_group && let Some(text) = wrong_queue_name(&queue) {
            return Err(text);
        }

        let task = TaskId::parse(&task).ok_or(
            "this is no id of a task: a tracked push gets one with its ack, and `zmesh queue \
             tasks` shows them",
        )?;
        let queue = Bytes::copy_from_slice(&queue);
        Ok(Self { queue, task })
    }
}

/// Parses a task's delay, given in milliseconds. `format` is the syntax of the command, which the
/// error text quotes.
pub(super) fn parse_delay(frame: Option<Bytes>, format: &str) -> Result<Time, String> {
    let millis = frame.and_then(|it| str::from_utf8(&it).ok()?.parse().ok());
    let delay = millis.map(Time::from_millis).filter(|it| *it <= MAX_DELAY);
    delay.ok_or_else(|| {
        let most = MAX_DELAY.as_millis();
        format!(
            "the delay in {format} is a decimal number of milliseconds, from 0 to {most} (366 days)"
        )
    })
}
