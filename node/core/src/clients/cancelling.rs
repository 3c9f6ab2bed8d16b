//! The answers to `$zmesh.cancel`, with which a client cancels a task.

use super::pushing::{answer_push, refuse_push};
use super::replies::Replies;
use crate::mesh::ClientId;
use crate::output::{InquiryError, PushId};
use crate::wire::queues::Verdict;

/// Answers a client's command to cancel a task, with an error or with an outcome such as
/// `cancelled`, `running` or `finished`.
pub(crate) fn notify_cancelled(
    replies: &mut Replies,
    client: ClientId,
    id: &PushId,
    result: Result<Verdict, InquiryError>,
) {
    let outcome = match result {
        Ok(Verdict::Cancelled) => "cancelled",
        Ok(Verdict::Removed) => "removed",
        Ok(Verdict::Running) => "running",
        Ok(Verdict::Dead) => "dead",
        Ok(Verdict::Finished) => "finished",
        Ok(_) => "unknown",
        Err(error) => {
            let (code, text) = error_code_and_text(error);
            return refuse_push(replies, client, id, code, text);
        }
    };
    let answer = [b"$zmesh.cancellation", &id.id[..], outcome.as_bytes()];
    answer_push(replies, client, id, &answer);
}

fn error_code_and_text(error: InquiryError) -> (&'static str, &'static str) {
    match error {
        InquiryError::Late => (
            "timeout",
            "the cancellation is not confirmed, because the queue is moving, a node does not \
             answer or data is missing. It may still take effect: send it again",
        ),
        InquiryError::Leaving => (
            "busy",
            "this node is about to stop and has not cancelled the task: cancel it at another",
        ),
        InquiryError::Full => (
            "busy",
            "too many cancellations have no answer yet: send it again later",
        ),
        InquiryError::AtEdge => (
            "bad_request",
            "an edge cancels only tasks of its local queues: cancel this one at the hub, with \
             the id that `zmesh queue tasks` shows there",
        ),
    }
}
