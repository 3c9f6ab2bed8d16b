//! Finds out which messages the host of a named client has acked. Other nodes that the client is
//! connected to keep them until then.

use std::collections::VecDeque;
use std::time::Duration;

use super::Session;
use crate::core::Input;
use crate::zmtp::host::Acks;

/// How often the system is asked while acks are missing.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(10);

/// How often the system is asked before a stopping node exits.
pub(super) const ARRIVAL_EVERY: Duration = Duration::from_millis(100);

/// If a host that should ack something does not answer for this long, another node tries.
const HOST_TIMEOUT: Duration = Duration::from_millis(1500);

/// The segments that were written to a client.
#[derive(Debug, Default)]
pub(super) struct Receipts {
    /// Whether the client has a name.
    is_wanted: bool,
    /// How many segments were written.
    written: u64,
    /// The number of each segment without an ack, and the position of its end in the sent bytes.
    unacked: VecDeque<(u64, u64)>,
    /// By how much the system counts more acked bytes than this connection has sent, because of the
    /// handshake. It is known when everything was acked once.
    ahead: Option<u64>,
}

impl Receipts {
    /// The client has a name: its acks are wanted from now on.
    pub(super) fn begin(&mut self) {
        self.is_wanted = true;
    }

    /// Another segment was written, with this many bytes sent so far.
    pub(super) fn push(&mut self, sent: u64) {
        self.written += 1;
        if self.is_wanted {
            self.unacked.push_back((self.written, sent));
        }
    }

    /// Whether acks are missing.
    pub(super) fn is_waiting(&self) -> bool {
        !self.unacked.is_empty()
    }

    /// Returns the number of the last segment that was acked, if there are new ones.
    fn take_acked(&mut self, acks: Acks, sent: u64) -> Option<u64> {
        let acked = if acks.is_all {
            self.ahead = acks.bytes.checked_sub(sent);
            sent
        } else {
            acks.bytes.saturating_sub(self.ahead?)
        };
        let count = self.unacked.partition_point(|(_, end)| *end <= acked);
        self.unacked
            .drain(..count)
            .next_back()
            .map(|(number, _)| number)
    }
}

impl Session<'_> {
    /// Whether the last data of a stopping node are on their way to the client's host.
    pub(super) fn is_arriving(&self) -> bool {
        self.half_closed() && !self.handle.arrived.get()
    }

    /// Checks whether they have arrived, or the host does not answer.
    pub(super) fn check_arrival(&self) {
        let is_over = self.pipe.acks().is_all || self.pipe.silence().is_some();
        self.handle.arrived.set(is_over);
    }

    /// Reports to the core which messages the client's host has acked, or that it does not answer.
    pub(super) fn check_receipts(&mut self) {
        let acked = self.receipts.take_acked(self.pipe.acks(), self.pipe.sent());
        if let Some(number) = acked {
            self.hub.handle(Input::ClientAcked(self.id, number));
        } else if self.pipe.silence().is_some_and(|it| it >= HOST_TIMEOUT) {
            self.hub.handle(Input::ClientSilent(self.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_counts_when_its_last_byte_is_acked() {
        let mut receipts = Receipts::default();
        receipts.push(100);
        receipts.begin();
        receipts.push(200);
        receipts.push(300);
        let partly = |bytes| Acks {
            is_all: false,
            bytes,
        };
        // It is not known yet how many bytes the handshake had.
        assert_eq!(receipts.take_acked(partly(250), 300), None);
        let all = Acks {
            is_all: true,
            bytes: 340,
        };
        assert_eq!(receipts.take_acked(all, 300), Some(3));
        receipts.push(400);
        receipts.push(500);
        assert_eq!(receipts.take_acked(partly(439), 500), None);
        assert_eq!(receipts.take_acked(partly(440), 500), Some(4));
        assert!(receipts.is_waiting());
    }
}
