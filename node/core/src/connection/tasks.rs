//! Reports the written bytes of tasks, for a client that gives no receipts. A silent worker's task
//! is done when it is written.

use std::collections::VecDeque;

use super::context::Context;
use crate::core::Input;

#[derive(Debug, Default)]
pub(super) struct Tasks {
    unwritten: VecDeque<Segment>,
    /// Written bytes that the core does not know of.
    unreported: usize,
}

/// Tasks in the driver's buffer.
#[derive(Debug)]
struct Segment {
    /// The position by which they have ended.
    end: u64,
    /// How many of the core's bytes are not written yet.
    remaining: usize,
    /// The buffer has other bytes than the core gave, so the segment counts only as a whole.
    is_shortened: bool,
}

impl Tasks {
    pub(super) fn push(&mut self, end: u64, bytes: usize) {
        self.unwritten.push_back(Segment {
            end,
            remaining: bytes,
            is_shortened: false,
        });
    }

    /// The last segment ends here at the latest.
    pub(super) fn limit_position(&mut self, end: u64) {
        if let Some(last) = self.unwritten.back_mut().filter(|it| it.end > end) {
            last.end = end;
            last.is_shortened = true;
        }
    }

    /// Counts the bytes of tasks that the socket has taken, and reports them. For a silent worker
    /// in a drain, the report waits until its host has acked them.
    pub(super) fn handle_written(&mut self, context: &mut Context) {
        // Parts of tasks are reported, too, because a large one takes time.
        while let Some(first) = self.unwritten.front_mut() {
            let unwritten = first.end.saturating_sub(context.socket.written) as usize;
            if unwritten == 0 || !first.is_shortened {
                let written = first.remaining.saturating_sub(unwritten);
                self.unreported += written;
                first.remaining -= written;
            }
            if first.remaining > 0 {
                break;
            }
            self.unwritten.pop_front();
        }

        // A drain must not fill the system's buffer with tasks that count as done.
        let needs_ack = || context.client.is_draining() && context.is_silent_worker();
        if self.awaits_ack() && (!needs_ack() || context.host().is_acked) {
            self.report(context);
        }
    }

    pub(super) fn report(&mut self, context: &mut Context) {
        if let bytes @ 1.. = std::mem::take(&mut self.unreported) {
            context.tell_core(Input::TasksWritten(context.client.id, bytes));
        }
    }

    pub(super) fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty()
    }

    pub(super) fn awaits_ack(&self) -> bool {
        self.unreported > 0
    }
}
