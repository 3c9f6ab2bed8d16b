//! Why a worker has not done a task.

use bytes::Bytes;

use crate::wire::queues::FailureKind;

/// The kind of a failure, and the text that a dead letter shows.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) why: FailureKind,
    pub(super) reason: Bytes,
}

impl Failure {
    /// A failure that no worker has explained.
    pub(super) fn new(why: FailureKind, reason: &'static str) -> Self {
        let reason = Bytes::from_static(reason.as_bytes());
        Self { why, reason }
    }
}
