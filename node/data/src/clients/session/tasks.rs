//! Reports which tasks a silent worker has got, and gives the others back at the end of a drain.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use zmesh_core::core::Input;

use super::Session;
use super::pulling::Pulling;
use crate::driver::DrainPhase;
use crate::zmtp::CloseReason;

/// Once its node gets no new tasks for it, a silent worker has this time to read the waiting ones,
/// and as much again to confirm the last of them.
const LAST_TASKS: Duration = Duration::from_millis(200);

/// The tasks of a client that gives no receipts.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    /// Tasks in the pipe: the position of their end in all bytes so far, and how many of their
    /// bytes are not written yet.
    pub(super) unwritten: VecDeque<(u64, usize)>,
    /// Written bytes that the core does not know of.
    unreported: usize,
    /// When the drain gives back the tasks of any silent worker.
    returned_at: Option<Instant>,
}

impl Tasks {
    pub(super) fn awaits_ack(&self) -> bool {
        self.unreported > 0
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.returned_at
    }
}

impl Session<'_> {
    /// Reports written bytes of tasks, because a silent worker's task is done when it is written.
    pub(super) fn end_written_tasks(&mut self) {
        let so_far = self.pipe.written();
        // Parts of tasks are reported, too, because a large one takes time.
        while let Some((end, left)) = self.tasks.unwritten.front_mut() {
            let still = (*left).min(end.saturating_sub(so_far) as usize);
            if still > 0 && self.export.is_some() {
                // The pipe has other bytes than the core gave, so only whole segments count.
                break;
            }
            self.tasks.unreported += *left - still;
            *left = still;
            if still > 0 {
                break;
            }
            self.tasks.unwritten.pop_front();
        }
        // A drain must not fill the system's buffer with tasks that count as done.
        let needs_ack = || self.driver.drain_phase() != DrainPhase::Running && self.is_silent();
        if self.tasks.awaits_ack() && (!needs_ack() || self.pipe.is_acked()) {
            self.report_written_tasks();
        }
    }

    /// The client has closed its connection. Tasks that its program may have taken are done, or one
    /// that exits after a task would get it again and again. But heartbeats also close the
    /// connection of a program that is only slow.
    pub(super) fn end_tasks_of_program(&mut self) {
        self.report_written_tasks();
        if let Some(pulling) = self.pulling.as_ref().filter(|_| !self.sends_pings) {
            self.confirm_tasks(pulling.last_reachable(self.pipe.written()));
        }
    }

    fn report_written_tasks(&mut self) {
        if let bytes @ 1.. = std::mem::take(&mut self.tasks.unreported) {
            self.driver.handle(Input::TasksWritten(self.id, bytes));
        }
    }

    fn is_silent(&self) -> bool {
        self.kind.pulls() || self.driver.read(|core| core.queues().is_silent(self.id))
    }

    pub(super) fn may_write_tasks(&self) -> bool {
        let until = self.tasks.returned_at;
        !self.half_closed() && until.is_none_or(|at| Instant::now() + LAST_TASKS < at)
    }

    /// Ends the connection of a silent worker that is too slow for the last step of a drain.
    pub(super) fn return_tasks(&mut self) -> Result<(), CloseReason> {
        if self.driver.drain_phase() < DrainPhase::Workers {
            return Ok(());
        }
        let has_tasks = self.pulling.as_ref().is_some_and(Pulling::has_tasks)
            || self.tasks.awaits_ack()
            || self.driver.read(|core| core.queues().in_flight_of(self.id)) > 0;
        let now = Instant::now();
        let at = self.tasks.returned_at.unwrap_or(now + 2 * LAST_TASKS);
        self.tasks.returned_at = (has_tasks && self.is_silent()).then_some(at);
        if self.tasks.returned_at.take_if(|at| now >= *at).is_none() {
            return Ok(());
        } else if !self.handle.parting.is_behind.get() {
            return Err(CloseReason::Leaving);
        }
        // Its host lacks tasks that count as done, so the report of the drain must name it.
        self.driver.handle(Input::ClientClosed(self.id));
        Ok(())
    }
}
