//! Gives tasks to a PULL socket or a durable subscriber, and asks it for receipts.
//!
//! libzmq answers a PING when all messages before it are in the program's queue, where they outlast
//! the connection. Tasks without such a PONG return to their work queue, and may repeat. A window
//! keeps them few: it is small for a program that lets them wait, and grows for one that keeps up.

use std::collections::VecDeque;

use bytes::Bytes;
use zmesh_zmtp::heartbeat;

use super::context::{Client, Context, spaced};
use super::start::message_end;
use super::timers::{ASK_LOCAL_EVERY, ASK_REMOTE_EVERY, RECEIPT_LATE_AFTER};
use super::{DrainPhase, Write};
use crate::core::{Input, Segment};
use crate::mesh::Time;

/// The limits of the window, in tasks. It grows by one for each [`MIN_WINDOW`] prompt receipts.
const MIN_WINDOW: u64 = 16;
const MAX_WINDOW: u64 = 1024;

/// A durable subscriber has a credit of 100. With a larger window, it would use that up, and then
/// wait for the timer of the next PING.
const MAX_GROUP_WINDOW: u64 = 100;

/// Tasks are numbered from 1, and a PING carries the number of the task before it.
///
/// Invariant: `unconfirmed` has the tasks after `confirmed`, and never more than a window.
#[derive(Debug, Default)]
pub(super) struct Pulling {
    /// Tasks from the core for which the window has no room.
    waiting: Bytes,
    unconfirmed: VecDeque<SentTask>,
    confirmed: u64,
    /// The PINGs without a PONG.
    pings: VecDeque<Ping>,
    last_ping: Ping,
    /// The tasks that were confirmed since a receipt was last late.
    prompt: u64,
    fastest: Option<Time>,
    is_of_group: bool,
}

#[derive(Debug)]
struct SentTask {
    bytes: usize,
    /// The position in the pipe by which the task has ended.
    end: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Ping {
    /// The number of the task before the PING.
    number: u64,
    sent_at: Time,
}

impl Pulling {
    pub(super) fn new(is_of_group: bool) -> Self {
        Self {
            is_of_group,
            ..Self::default()
        }
    }

    /// The PING that must come before further tasks, if one is due.
    pub(super) fn poll_ping(&mut self, client: &Client, now: Time) -> Option<Bytes> {
        let every = if client.profile.is_local() || client.phase >= DrainPhase::Workers {
            ASK_LOCAL_EVERY
        } else {
            ASK_REMOTE_EVERY
        };
        self.take_ping(every, now).map(|it| spaced(&it))
    }

    /// The next tasks, as far as the window allows. They begin at this position of the pipe.
    pub(super) fn poll_tasks(
        &mut self,
        position: u64,
        mut take_segment: impl FnMut() -> Result<Segment, Write>,
    ) -> Write {
        if !self.has_room() {
            return Write::Blocked;
        }
        while self.waiting.is_empty() {
            match take_segment() {
                Ok(Segment::Tasks(tasks)) => self.waiting = tasks,
                // The socket would take an answer for a task.
                Ok(_) => {}
                Err(why) => return why,
            }
        }
        Write::Messages(self.take_run(position))
    }

    /// The client has the tasks up to this one.
    pub(super) fn handle_receipt(&mut self, context: &mut Context, number: u64) {
        if let bytes @ 1.. = self.confirm(number, context.now) {
            context.tell_core(Input::TasksWritten(context.client.id, bytes));
        }
    }

    pub(super) fn has_tasks(&self) -> bool {
        !self.waiting.is_empty() || self.awaits_receipt()
    }

    pub(super) fn awaits_receipt(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    /// Whether tasks wait for a PING, and no PONG will come that leads to one.
    pub(super) fn must_ask(&self) -> bool {
        self.awaits_receipt() && self.pings.is_empty()
    }

    /// The last task that the client can have read: it is written, and behind no unanswered PING.
    pub(super) fn last_reachable(&self, written: u64) -> u64 {
        let count = self.unconfirmed.partition_point(|task| task.end <= written);
        let last = self.confirmed + count as u64;
        self.pings
            .front()
            .map_or(last, |ping| ping.number.min(last))
    }

    fn sent(&self) -> u64 {
        self.confirmed + self.unconfirmed.len() as u64
    }

    fn window(&self) -> u64 {
        let max = if self.is_of_group {
            MAX_GROUP_WINDOW
        } else {
            MAX_WINDOW
        };
        max.min(MIN_WINDOW + self.prompt / MIN_WINDOW)
    }

    /// Whether another task may go before the next PING.
    fn has_room(&self) -> bool {
        let window_end = self.confirmed + self.window();
        let next_ping = self.last_ping.number + self.window() / 2;
        self.sent() < window_end.min(next_ping)
    }

    /// Takes as many tasks as there is room for. They begin at this position of the pipe.
    fn take_run(&mut self, position: u64) -> Bytes {
        let mut start = 0;
        while self.has_room() && start < self.waiting.len() {
            let end = message_end(&self.waiting, start);
            self.unconfirmed.push_back(SentTask {
                bytes: end - start,
                end: position + end as u64,
            });
            start = end;
        }
        self.waiting.split_to(start)
    }

    /// The last run ends here, because the endpoint has shortened it.
    pub(super) fn limit_positions(&mut self, end: u64) {
        let newest_first = self.unconfirmed.iter_mut().rev();
        for task in newest_first.take_while(|task| task.end > end) {
            task.end = end;
        }
    }

    /// The next PING, if it is due.
    fn take_ping(&mut self, every: Time, now: Time) -> Option<Vec<u8>> {
        let is_half_used = self.sent() >= self.last_ping.number + self.window() / 2;
        let is_due = is_half_used || (self.must_ask() && now >= self.last_ping.sent_at + every);
        if !is_due {
            return None;
        }

        self.last_ping = Ping {
            number: self.sent(),
            sent_at: now,
        };
        self.pings.push_back(self.last_ping);
        Some(heartbeat::numbered_ping(self.sent()))
    }

    /// The tasks up to this one are done. Returns their bytes.
    fn confirm(&mut self, number: u64, now: Time) -> usize {
        let count = number.min(self.sent()).saturating_sub(self.confirmed);
        self.confirmed += count;
        self.prompt += count;
        let answered = self.pings.partition_point(|ping| ping.number <= number);
        for ping in self.pings.drain(..answered) {
            let took = now.saturating_sub(ping.sent_at);
            let fastest = self.fastest.unwrap_or(took).min(took);
            self.fastest = Some(fastest);
            if took > 2 * fastest + RECEIPT_LATE_AFTER {
                self.prompt = 0;
            }
        }
        self.unconfirmed
            .drain(..count as usize)
            .map(|task| task.bytes)
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_zmtp::frames::message;

    const TASK_BYTES: usize = 6;

    fn fill(pulling: &mut Pulling) {
        pulling.waiting = message(&[b"a", b"b"]).repeat(MAX_WINDOW as usize).into();
        while pulling.take_ping(Time::ZERO, Time::ZERO).is_some() || pulling.has_room() {
            pulling.take_run(pulling.sent() * TASK_BYTES as u64);
        }
    }

    /// Fills the window, and confirms it after this time. Returns the number of its tasks.
    fn round(pulling: &mut Pulling, millis: u64) -> usize {
        fill(pulling);
        pulling.confirm(u64::MAX, Time::from_millis(millis)) / TASK_BYTES
    }

    #[test]
    fn the_window_grows_on_any_line_and_shrinks_when_the_program_falls_behind() {
        for latency in [0, 200] {
            let mut pulling = Pulling::default();
            assert_eq!(round(&mut pulling, latency), 16);
            for _ in 0..100 {
                round(&mut pulling, latency);
            }
            assert_eq!(round(&mut pulling, 1000), 1024);
            assert_eq!(round(&mut pulling, latency), 16);
        }
    }

    #[test]
    fn a_program_that_ends_has_read_nothing_unwritten_or_behind_an_open_ping() {
        let mut pulling = Pulling::default();
        fill(&mut pulling);
        assert_eq!([5, 6, 1000].map(|it| pulling.last_reachable(it)), [0, 1, 8]);
    }
}
