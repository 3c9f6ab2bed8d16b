//! Answers the PINGs of a client, even while the node does not read them.

use std::time::Duration;

use tokio::time::Instant;
use zmesh_core::connection::Input;
use zmesh_core::core::ClientKind;

use super::Session;
use crate::zmtp::{CloseReason, heartbeat};

/// How often a client that sends PINGs gets a PONG while the node does not read it. The client
/// closes the connection if it receives nothing for its `ZMQ_HEARTBEAT_TIMEOUT`, which the node
/// does not know.
pub(super) const PAUSED_PONG_EVERY: Duration = Duration::from_millis(100);

/// How often a client gets a PONG while its PINGs wait behind its data. This is longer than the
/// PING interval of `zmesh-client`, and shorter than its timeout.
const UPLOAD_PONG_EVERY: Duration = Duration::from_millis(1500);

/// The size of a numbered PING's data: the time to live, followed by a `u64`.
const NUMBERED_PING_BYTES: usize = 10;

impl Session<'_> {
    pub(super) fn answer_ping(&mut self, data: &[u8]) -> Result<(), CloseReason> {
        self.answered_at = (data.len() == NUMBERED_PING_BYTES).then(Instant::now);
        self.ahead.end();
        self.send_pong(data);
        self.handle_input(Input::Ping)
    }

    /// Answers PINGs of a client that the node does not read at the moment.
    pub(super) fn answer_while_paused(&mut self) -> Result<(), CloseReason> {
        // The client's requests have no deadline, so the node may never read from it again. Check
        // for a closed connection here instead.
        let is_requester = matches!(self.kind, ClientKind::Requester { .. });
        if (is_requester || self.responds_at.is_some()) && self.pipe.peer_has_ended() {
            return Err(CloseReason::PeerClosed);
        }
        if !self.connection.borrow().sends_pings() {
            self.ahead.tick(self.pipe.arrived());
        } else if self.pipe.unwritten() == 0 {
            self.send_pong(&[]);
        }
        Ok(())
    }

    /// Sends unrequested PONGs, because on a slow line PINGs wait behind the client's data. A
    /// client that numbers its PINGs awaits its last PONG before it exits, so extra PONGs cannot
    /// make its kernel drop unsent data.
    pub(super) fn answer_upload(&mut self) {
        let is_due = |at: Instant| at.elapsed() >= UPLOAD_PONG_EVERY;
        if self.answered_at.is_some_and(is_due) && self.send_pong(&[]) {
            self.answered_at = Some(Instant::now());
        }
    }

    /// Returns whether the PONG was queued. A client that does not read its PONGs gets no more.
    fn send_pong(&mut self, data: &[u8]) -> bool {
        let is_open = self.pipe.has_room() && !self.half_closed() && !self.pipe.peer_has_ended();
        if is_open {
            self.pipe.queue(heartbeat::pong(data).into());
        }
        is_open
    }
}
