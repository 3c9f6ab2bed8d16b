//! What a worker works for, and the messages that differ between queues, groups and services.

use bytes::Bytes;

use crate::oracle::Id;
use crate::sim::patterns::groups::SHARES;
use crate::sim::watch::{ClientAt, Watch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Queue(&'static str),
    /// A group, as an index of [`SHARES`].
    Group(usize),
    Service(&'static str),
}

/// What a worker has received.
#[derive(Debug)]
pub(super) enum Work {
    Task(Id),
    /// A request with this reply.
    Request(Vec<u8>),
}

impl Role {
    /// The message that registers a worker.
    pub(super) fn joining(self, credit: &str) -> Vec<&[u8]> {
        let frames = match self {
            Self::Queue(queue) => vec!["$zmesh.work", queue, credit],
            Self::Service(service) => vec!["$zmesh.serve", service, credit, "deadlines"],
            Self::Group(index) => {
                let share = SHARES[index];
                let mut frames = vec!["$zmesh.subscribe", share.prefix, share.group, credit];
                frames.extend(share.sticky.then_some("sticky"));
                frames
            }
        };
        frames.into_iter().map(str::as_bytes).collect()
    }

    /// The message that asks for no more work.
    pub(super) fn leaving(self) -> Vec<&'static [u8]> {
        let frames = match self {
            Self::Queue(queue) => vec!["$zmesh.unwork", queue],
            Self::Service(service) => vec!["$zmesh.unserve", service],
            Self::Group(index) => {
                let share = SHARES[index];
                vec!["$zmesh.unsubscribe", share.prefix, share.group]
            }
        };
        frames.into_iter().map(str::as_bytes).collect()
    }

    /// Records that a worker registers on a connection, or leaves.
    pub(super) fn record_change(self, worker: ClientAt, joins: bool, watch: &mut Watch) {
        match self {
            Self::Queue(_) => watch.churn(worker),
            Self::Group(share) => watch.changes_group(worker, share, joins),
            Self::Service(_) => {}
        }
    }

    /// Records a delivery. Returns `None` if the message is invalid.
    pub(super) fn record_delivery(
        self,
        worker: ClientAt,
        frames: &[Bytes],
        watch: &mut Watch,
    ) -> Option<Work> {
        let task = match (self, frames) {
            (Self::Service(_), [_, body @ ..]) => {
                return watch.serves(worker, body).map(Work::Request);
            }
            (Self::Queue(_), [id, body]) => watch.given(worker, Some(id), body)?,
            (Self::Group(share), [id, topic, body]) => {
                let task = watch.task_of(watch.message_of(topic, body)?, SHARES[share].group)?;
                watch.delivered(worker, Some(id), task)?
            }
            _ => return None,
        };
        Some(Work::Task(task))
    }
}
