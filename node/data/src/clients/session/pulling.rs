//! Gives tasks to a PULL socket or a durable subscriber, and asks it for receipts.
//!
//! libzmq answers a PING when all messages before it are in the program's queue, where they outlast
//! the connection. Tasks without such a PONG return to their work queue, and may repeat. A window
//! keeps them few: it is small for a program that lets them wait, and grows for one that keeps up.

use std::collections::VecDeque;

use bytes::Bytes;
use zmesh_core::core::{Input, Segment};
use zmesh_core::mesh::Time;

use super::Session;
use crate::driver::{DrainPhase, Taken};
use crate::zmtp::frames::{Item, WIDEST, item_at};
use crate::zmtp::heartbeat;

/// The limits of the window, in tasks. It grows by one for each [`MIN_WINDOW`] prompt receipts.
const MIN_WINDOW: u64 = 16;
const MAX_WINDOW: u64 = 1024;

/// A PING takes 8 KiB. So while half of the window is free, PINGs are at least this far apart, on
/// this host and on a network.
const ASK_LOCAL_EVERY: Time = Time::from_millis(2);
const ASK_REMOTE_EVERY: Time = Time::from_millis(100);

/// A receipt that takes this much longer than two of the fastest has waited for the program.
const LATE_AFTER: Time = Time::from_millis(50);

/// Tasks are numbered from 1, and a PING carries the number of the task before it.
///
/// Invariant: `unconfirmed` has the tasks after `confirmed`, and never more than a window.
#[derive(Debug, Default)]
pub(super) struct Pulling {
    /// Tasks from the core for which the window has no room.
    waiting: Bytes,
    /// The bytes of each task, and the position in the pipe by which it has ended.
    unconfirmed: VecDeque<(usize, u64)>,
    confirmed: u64,
    /// The number and time of each PING without a PONG, and of the last PING.
    pings: VecDeque<(u64, Time)>,
    asked: (u64, Time),
    /// The tasks that were confirmed since a receipt was last late.
    prompt: u64,
    fastest: Option<Time>,
}

impl Pulling {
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
        let last = self.confirmed + self.unconfirmed.partition_point(|it| it.1 <= written) as u64;
        self.pings.front().map_or(last, |it| it.0.min(last))
    }

    fn sent(&self) -> u64 {
        self.confirmed + self.unconfirmed.len() as u64
    }

    fn window(&self) -> u64 {
        MAX_WINDOW.min(MIN_WINDOW + self.prompt / MIN_WINDOW)
    }

    /// Whether another task may go before the next PING.
    fn has_room(&self) -> bool {
        self.sent() < (self.confirmed + self.window()).min(self.asked.0 + self.window() / 2)
    }

    /// Takes as many tasks as there is room for. They begin at this position of the pipe.
    fn take_run(&mut self, position: u64) -> Bytes {
        let mut start = 0;
        while self.has_room() && start < self.waiting.len() {
            let end = match item_at(&self.waiting, start, WIDEST) {
                Ok(Item::Message(span)) => span.end as usize,
                _ => self.waiting.len(),
            };
            self.unconfirmed
                .push_back((end - start, position + end as u64));
            start = end;
        }
        self.waiting.split_to(start)
    }

    /// The last run ends here, because the endpoint has shortened it.
    fn limit_positions(&mut self, end: u64) {
        let beyond = self
            .unconfirmed
            .iter_mut()
            .rev()
            .take_while(|it| it.1 > end);
        beyond.for_each(|it| it.1 = end);
    }

    /// The next PING, if it is due.
    fn take_ping(&mut self, every: Time, now: Time) -> Option<Vec<u8>> {
        let is_half_used = self.sent() >= self.asked.0 + self.window() / 2;
        (is_half_used || self.must_ask() && now >= self.asked.1 + every).then(|| {
            self.asked = (self.sent(), now);
            self.pings.push_back(self.asked);
            heartbeat::numbered_ping(self.sent())
        })
    }

    /// The tasks up to this one are done. Returns their bytes.
    fn confirm(&mut self, number: u64, now: Time) -> usize {
        let count = number.min(self.sent()).saturating_sub(self.confirmed);
        self.confirmed += count;
        self.prompt += count;
        let answered = self.pings.partition_point(|it| it.0 <= number);
        for (_, at) in self.pings.drain(..answered) {
            let took = now.saturating_sub(at);
            let fastest = *self.fastest.insert(self.fastest.unwrap_or(took).min(took));
            if took > 2 * fastest + LATE_AFTER {
                self.prompt = 0;
            }
        }
        self.unconfirmed
            .drain(..count as usize)
            .map(|it| it.0)
            .sum()
    }
}

impl Session<'_> {
    /// Moves tasks to the socket's queue, as far as the window allows.
    pub(super) fn fill_window(&mut self) -> Taken {
        let (mut taken, is_open) = (Taken::default(), self.may_write_tasks());
        let Some(pulling) = &mut self.pulling else {
            return taken;
        };
        let is_urgent =
            self.peer.ip().is_loopback() || self.driver.drain_phase() >= DrainPhase::Workers;
        let every = if is_urgent {
            ASK_LOCAL_EVERY
        } else {
            ASK_REMOTE_EVERY
        };
        let (pipe, now) = (&mut self.pipe, self.driver.now());
        loop {
            if let Some(ping) = pulling.take_ping(every, now) {
                pipe.queue_spaced(ping);
            }
            if taken.is_all || !(is_open && pipe.has_room() && pulling.has_room()) {
                return taken;
            } else if pulling.waiting.is_empty() {
                match self
                    .driver
                    .input(|core, now| core.take_segment(self.id, now))
                {
                    Some(Segment::Tasks(tasks)) => pulling.waiting = tasks,
                    // The socket would take an answer for a task.
                    other => taken.is_all = other.is_none(),
                }
                continue;
            }
            let tasks = pulling.take_run(pipe.written() + pipe.unwritten() as u64);
            match &self.export {
                Some(export) => export.translate(&tasks, |it| pipe.queue(it)),
                None => pipe.queue(tasks),
            }
            pulling.limit_positions(pipe.written() + pipe.unwritten() as u64);
            taken.is_any = true;
        }
    }

    /// The client has answered the PING after this task.
    pub(super) fn confirm_tasks(&mut self, number: u64) {
        if let Some(pulling) = &mut self.pulling
            && let bytes @ 1.. = pulling.confirm(number, self.driver.now())
        {
            self.driver.handle(Input::TasksWritten(self.id, bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zmtp::frames::message;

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
