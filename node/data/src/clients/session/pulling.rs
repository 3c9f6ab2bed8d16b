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
use crate::driver::Taken;
use crate::zmtp::frames::{Item, WIDEST, item_at};
use crate::zmtp::heartbeat;

/// The limits of the window, in tasks. It grows by one for each [`MIN_WINDOW`] prompt receipts.
const MIN_WINDOW: u64 = 16;
const MAX_WINDOW: u64 = 1024;

/// In a smaller window, each task has a PING of its own. So a program that ends after a few tasks
/// does not get them again.
const SHARED_PINGS_FROM: u64 = 64;

/// A receipt that takes this much longer than two of the fastest has waited for the program.
const LATE_AFTER: Time = Time::from_millis(50);

/// Invariant: the core learns of a task's bytes only with the PONG that follows the task.
#[derive(Debug, Default)]
pub(super) struct Pulling {
    /// Tasks from the core for which the window has no room.
    waiting: Bytes,
    /// For each PING: the number of the task before it, the bytes since the last one, and its time.
    unconfirmed: VecDeque<(u64, usize, Time)>,
    sent: u64,
    confirmed: u64,
    /// The tasks that were confirmed since a receipt was last late.
    prompt: u64,
    fastest: Option<Time>,
}

impl Pulling {
    pub(super) fn has_tasks(&self) -> bool {
        !self.waiting.is_empty() || self.awaits_receipt()
    }

    pub(super) fn awaits_receipt(&self) -> bool {
        self.confirmed < self.sent
    }

    /// A PING that asks for all tasks so far.
    pub(super) fn ping(&self) -> Bytes {
        Bytes::from(heartbeat::numbered_ping(self.sent))
    }

    /// How many tasks may go before the next PING.
    fn room(&self) -> u64 {
        let window = MAX_WINDOW.min(MIN_WINDOW + self.prompt / MIN_WINDOW);
        let run = if window < SHARED_PINGS_FROM {
            1
        } else {
            window / 2
        };
        if self.sent - self.confirmed < window {
            run
        } else {
            0
        }
    }

    /// Takes these tasks.
    fn take_run(&mut self, now: Time) -> Bytes {
        let (last, mut end) = (self.sent + self.room(), 0);
        while self.sent < last && end < self.waiting.len() {
            end = match item_at(&self.waiting, end, WIDEST) {
                Ok(Item::Message(span)) => span.end as usize,
                _ => self.waiting.len(),
            };
            self.sent += 1;
        }
        self.unconfirmed.push_back((self.sent, end, now));
        self.waiting.split_to(end)
    }

    /// Returns the bytes of the tasks that a PONG confirms.
    fn confirm(&mut self, number: u64, now: Time) -> usize {
        let count = self.unconfirmed.partition_point(|it| it.0 <= number);
        let mut all_bytes = 0;
        for (last, bytes, at) in self.unconfirmed.drain(..count) {
            let took = now.saturating_sub(at);
            let fastest = *self.fastest.insert(self.fastest.unwrap_or(took).min(took));
            self.prompt = match took > 2 * fastest + LATE_AFTER {
                true => 0,
                false => self.prompt + last - self.confirmed,
            };
            self.confirmed = last;
            all_bytes += bytes;
        }
        all_bytes
    }
}

impl Session<'_> {
    /// Moves tasks to the socket's queue, as far as the window allows.
    pub(super) fn fill_window(&mut self) -> Taken {
        let (mut taken, is_open) = (Taken::default(), self.may_write_tasks());
        let Some(pulling) = self.pulling.as_mut().filter(|_| is_open) else {
            return taken;
        };
        let (pipe, now) = (&mut self.pipe, self.driver.now());
        while pipe.has_room() && pulling.room() > 0 {
            if pulling.waiting.is_empty() {
                match self
                    .driver
                    .input(|core, now| core.take_segment(self.id, now))
                {
                    Some(Segment::Tasks(tasks)) => pulling.waiting = tasks,
                    // The socket would take an answer for a task.
                    Some(_) => {}
                    None => {
                        return Taken {
                            is_all: true,
                            ..taken
                        };
                    }
                }
                continue;
            }
            let tasks = pulling.take_run(now);
            match &self.export {
                Some(export) => export.translate(&tasks, |it| pipe.queue(it)),
                None => pipe.queue(tasks),
            }
            pipe.queue(pulling.ping());
            taken.is_any = true;
        }
        taken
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

    /// Fills the window, and confirms it after this time. Returns its tasks and PINGs.
    fn round(pulling: &mut Pulling, millis: u64) -> (u64, usize) {
        let task = message(&[b"a", b"b"]);
        pulling.waiting = task.repeat(2 * MAX_WINDOW as usize).into();
        while pulling.room() > 0 {
            pulling.take_run(Time::ZERO);
        }
        let counts = (pulling.sent - pulling.confirmed, pulling.unconfirmed.len());
        let bytes = pulling.confirm(u64::MAX, Time::from_millis(millis));
        assert_eq!(bytes, counts.0 as usize * task.len());
        counts
    }

    #[test]
    fn the_window_grows_on_any_line_and_shrinks_when_the_program_falls_behind() {
        for latency in [0, 200] {
            let mut pulling = Pulling::default();
            assert_eq!(round(&mut pulling, latency), (16, 16));
            for _ in 0..100 {
                round(&mut pulling, latency);
            }
            assert_eq!(round(&mut pulling, 1000), (MAX_WINDOW, 2));
            assert_eq!(round(&mut pulling, latency), (16, 16));
        }
    }
}
