//! Reads ahead from a paused client, to learn whether it sends PINGs.
//!
//! A client that sends PINGs closes the connection if it gets no answer, and its first PING may be
//! queued behind megabytes of data. Other clients must not get a PONG while their data waits: if
//! the program has exited, its kernel drops all unsent data as soon as anything arrives.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use zmesh_core::memory::compact;

use super::Session;
use crate::driver::Driver;
use crate::zmtp::CloseReason;
use crate::zmtp::intake::{Read, Scanned};

/// When a paused client is first checked, counted from the time at which it connected.
const FIRST_CHECK: Duration = Duration::from_millis(1600);

/// The factor, in tenths, by which each check is later than the previous check. By default, libzmq
/// waits one PING interval for an answer. So with a factor below 2, one check falls between the
/// first PING and the client's timeout.
const CHECK_FACTOR_TENTHS: u32 = 18;

/// A check reads the data that has arrived, plus this many bytes that may still wait in the
/// client's kernel.
const CHECK_BYTES: usize = 3 << 20;

/// The data that was read ahead from one client.
pub(super) struct ReadAhead<'a> {
    driver: &'a Driver,
    waiting: VecDeque<Buffered>,
    /// The size of the incomplete message that follows the data in `waiting`.
    partial: usize,
    since: Instant,
    next_check: Duration,
    /// Bytes that the current check may still read.
    left: usize,
    /// Whether the checks have ended, or were never needed.
    is_finished: bool,
}

/// The result of one read from a paused client.
struct Buffered {
    scanned: Scanned,
    bytes: usize,
}

impl<'a> ReadAhead<'a> {
    /// Creates the state for a new client. A client that answers no PINGs is never checked.
    pub(super) fn new(driver: &'a Driver, answers_pings: bool) -> Self {
        Self {
            driver,
            waiting: VecDeque::new(),
            partial: 0,
            since: Instant::now(),
            next_check: FIRST_CHECK,
            left: 0,
            is_finished: !answers_pings,
        }
    }

    /// Whether to read from a client although it is paused.
    pub(super) fn is_reading(&self) -> bool {
        self.left > 0 && !self.is_finished && self.driver.ahead.get() < self.driver.max_ahead
    }

    /// The size of the data that is processed next.
    pub(super) fn next_bytes(&self) -> Option<usize> {
        self.waiting.front().map(|it| it.bytes)
    }

    fn set_partial(&mut self, bytes: usize) {
        let others = self.driver.ahead.get() - std::mem::replace(&mut self.partial, bytes);
        self.driver.ahead.set(others + bytes);
    }

    /// Starts a check if one is due. `arrived` is the number of bytes that wait in the socket.
    pub(super) fn tick(&mut self, arrived: usize) {
        if self.since.elapsed() >= self.next_check {
            self.next_check = self.next_check * CHECK_FACTOR_TENTHS / 10;
            let room = self
                .driver
                .max_ahead
                .saturating_sub(self.driver.ahead.get());
            self.left = room.min(arrived + CHECK_BYTES);
        }
    }

    /// Ends the checks, because it is known whether the client sends PINGs.
    pub(super) fn end(&mut self) {
        self.is_finished = true;
    }

    fn push(&mut self, scanned: Scanned, bytes: usize) {
        self.left = self.left.saturating_sub(bytes);
        self.driver.ahead.set(self.driver.ahead.get() + bytes);
        self.waiting.push_back(Buffered { scanned, bytes });
    }

    fn pop(&mut self) -> Option<Scanned> {
        let Buffered { scanned, bytes } = self.waiting.pop_front()?;
        self.driver.ahead.set(self.driver.ahead.get() - bytes);
        Some(scanned)
    }
}

impl Drop for ReadAhead<'_> {
    fn drop(&mut self) {
        self.set_partial(0);
        while self.pop().is_some() {}
    }
}

impl Session<'_> {
    /// Reads once from a paused client. The data waits until the client is resumed.
    pub(super) fn read_ahead(&mut self) -> Result<(), CloseReason> {
        match self.read_once() {
            Ok(Read::Data(data)) => {
                let bytes = data.len();
                self.scan(data)?;
                let mut scanned = std::mem::take(&mut self.scanned);
                // Without compaction, a small message would keep a whole buffer alive, which no
                // limit counts.
                scanned.chunk = compact(&scanned.chunk);
                self.ahead.push(scanned, bytes);
            }
            Ok(Read::Blocked) => {}
            Ok(Read::More) => self.reservation.update(self.pipe.incomplete(), false),
            // A later read finds the end of the connection again, after the waiting data has been
            // processed.
            Ok(Read::Closed) | Err(_) => self.ahead.end(),
        }
        self.ahead.set_partial(self.pipe.incomplete().bytes);
        Ok(())
    }

    /// Processes the data that was read ahead. Returns whether there was any.
    pub(super) fn take_ahead(&mut self) -> Result<bool, CloseReason> {
        self.ahead.set_partial(0);
        let mut has_processed = false;
        while self.may_read()
            && let Some(scanned) = self.ahead.pop()
        {
            self.handle_scanned(scanned)?;
            has_processed = true;
        }
        Ok(has_processed)
    }
}
