//! Parses the messages of PUSH sockets.

use bytes::Bytes;
use zmesh_zmtp::frames::{Span, frames};

use crate::command::wrong_queue_name;

/// Splits a message from a PUSH socket into the queue's name (the first frame) and the task's body
/// (the rest). Returns an error text if the name is invalid.
pub(super) fn parse_task(chunk: &Bytes, span: &Span) -> Result<(Bytes, Bytes), String> {
    let range = span.range();
    let mut all = frames(chunk, range.clone());
    let first = all.next().map(|(_, body)| body);
    let queue = first.clone().map_or(Bytes::new(), |body| chunk.slice(body));
    if let Some(error) = wrong_queue_name(&queue) {
        return Err(error);
    }
    let start = first.map_or(range.end, |body| body.end);
    Ok((
        Bytes::copy_from_slice(&queue),
        chunk.slice(start..range.end),
    ))
}
