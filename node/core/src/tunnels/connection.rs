//! One end of a connection through a tunnel. For flow control, each end has *credit*: the number of
//! bytes that it may still send.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};

use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::wire::tunnels::Message;

/// How many bytes each end of a new tunnel connection may send before it needs more credit. This
/// window grows by the bytes that the receiving program reads.
const FIRST_CREDIT_BYTES: usize = 32 << 10;

/// The most bytes that one end of a tunnel connection may send ahead of the receiving program. That
/// is enough for 40 MB/s at a round-trip time of 50 ms.
const MAX_CREDIT_BYTES: usize = 2 << 20;

/// Tunnel data shorter than this is copied out of its read buffer, because a short slice would keep
/// the whole buffer in memory.
const COPIED_BYTES: usize = 32 << 10;

const MAX_ERROR_CHARS: usize = 500;

/// The state of a tunnel connection, which tells the driver how much to read and write.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TunnelStatus {
    /// How many bytes the driver may read from the program.
    pub room: usize,
    /// The next received bytes that the driver must write to the local program's socket.
    pub unwritten: Bytes,
    /// Whether the other end sends no more, and all its bytes are written to the local program.
    pub is_ended: bool,
    /// The connection is closed, so further bytes from the program are discarded.
    pub is_closed: bool,
    /// Whether the node at the server's end has yet to connect to the server program, or to refuse
    /// for good. If the tunnel connection closes in this state, the client can wait for another
    /// attempt.
    pub is_pending: bool,
}

/// Whether the program at the other end still sends and reads.
#[derive(Debug, PartialEq, Eq)]
enum Phase {
    Open,
    OnlyReads,
    Closed(Option<String>),
}

/// One end of a tunnel connection.
///
/// Invariant: the bytes buffered for the local program, plus those that the peer may still send,
/// never exceed [`MAX_CREDIT_BYTES`].
#[derive(Debug)]
pub(super) struct Connection {
    name: String,
    server: Instance,
    /// Whether this node has connected to the server program, and has not read an end of file from
    /// it.
    is_dialed: bool,
    is_pending: bool,
    phase: Phase,
    own_credit: usize,
    peer_credit: usize,
    /// The size of the receive window: how many bytes the peer should be allowed to send when none
    /// are buffered for the local program.
    target: usize,
    /// Received bytes that are not yet written to the program. `tail` follows them.
    slices: VecDeque<Bytes>,
    tail: BytesMut,
    unwritten: usize,
}

impl Connection {
    pub(super) fn new(name: String, server: Instance, is_pending: bool) -> Self {
        Self {
            name,
            server,
            is_dialed: false,
            is_pending,
            phase: Phase::Open,
            own_credit: FIRST_CREDIT_BYTES,
            peer_credit: FIRST_CREDIT_BYTES,
            target: FIRST_CREDIT_BYTES,
            slices: VecDeque::new(),
            tail: BytesMut::new(),
            unwritten: 0,
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn server(&self) -> Instance {
        self.server
    }

    pub(super) fn set_dialed(&mut self, is_connected: bool) {
        self.is_dialed = is_connected;
    }

    /// Whether this connection shows that the server program still runs. It shows nothing while
    /// flow control blocks it, because the node then does not read the socket and would miss the
    /// program's exit.
    pub(super) fn proves_server(&self) -> bool {
        self.is_dialed && !self.is_closed() && self.own_credit > 0
    }

    /// Tells the driver how much to read from and write to the local program. It may read nothing
    /// while the program's earlier bytes are still queued for the link (`is_waiting`).
    pub(super) fn status(&mut self, is_waiting: bool) -> TunnelStatus {
        if self.slices.is_empty() {
            self.finish_tail();
        }
        TunnelStatus {
            room: match self.phase {
                // Keep reading from the program after the close. If it blocked in a write, it would
                // never read the last bytes that wait for it.
                Phase::Closed(_) => MAX_CREDIT_BYTES,
                _ if is_waiting => 0,
                _ => self.own_credit,
            },
            unwritten: self.slices.front().cloned().unwrap_or_default(),
            is_ended: self.phase != Phase::Open && self.unwritten == 0,
            is_closed: self.is_closed(),
            is_pending: self.is_pending,
        }
    }

    /// Subtracts bytes read from the local program from what this end may still send. Returns them
    /// for sending to the peer, or `None` if the connection is closed.
    pub(super) fn spend_credit(&mut self, bytes: Bytes) -> Option<Bytes> {
        if self.is_closed() {
            return None;
        }
        let left = self.own_credit.checked_sub(bytes.len());
        self.own_credit = left.expect("the driver reads only what there is room for");
        Some(if bytes.len() < COPIED_BYTES {
            Bytes::copy_from_slice(&bytes)
        } else {
            bytes
        })
    }

    /// Applies a message from the other end. Fails if the protocol does not allow it now, such as
    /// data beyond the peer's credit. A closed connection ignores all messages.
    pub(super) fn receive(&mut self, message: Message) -> Result<(), &'static str> {
        match (message, &self.phase) {
            (_, Phase::Closed(_)) => {}
            (Message::Data(_, body), Phase::Open) if body.len() <= self.peer_credit => {
                self.peer_credit -= body.len();
                self.unwritten += body.len();
                if body.len() < COPIED_BYTES {
                    self.tail.extend_from_slice(&body);
                } else {
                    self.finish_tail();
                    self.slices.push_back(body.0);
                }
            }
            (Message::Credit(_, bytes), _) => {
                self.is_pending = false;
                self.own_credit = self.own_credit.saturating_add(bytes as usize);
            }
            (Message::End(_), _) => self.phase = Phase::OnlyReads,
            (Message::Close(_, error), _) => {
                self.close(error.as_deref());
            }
            _ => return Err("a node has broken the protocol of tunnels: this is a bug"),
        }
        Ok(())
    }

    /// Notes that `bytes` were written to the local program. Returns how many more bytes the peer
    /// may send, once that amount is worth a message. `share` limits the growth of the receive
    /// window.
    pub(super) fn handle_written(&mut self, bytes: usize, share: usize) -> Option<u32> {
        let first = self.slices.front_mut()?;
        first.advance(bytes);
        if first.is_empty() {
            self.slices.pop_front();
        }
        self.unwritten -= bytes;
        invariant("a tunnel counts its unwritten bytes", || {
            (self.unwritten == 0) == (self.slices.is_empty() && self.tail.is_empty())
        });
        self.target = (self.target + bytes).min(share.clamp(FIRST_CREDIT_BYTES, MAX_CREDIT_BYTES));

        let credit = self
            .target
            .saturating_sub(self.unwritten + self.peer_credit);
        if self.phase != Phase::Open || credit < self.target / 4 {
            return None;
        }

        self.peer_credit += credit;
        invariant("a tunnel grants no more credit than it can buffer", || {
            self.unwritten + self.peer_credit <= MAX_CREDIT_BYTES
        });
        Some(credit as u32)
    }

    /// Closes this end of the connection. Returns `false` if it was closed already.
    pub(super) fn close(&mut self, error: Option<&str>) -> bool {
        let is_new = !self.is_closed();
        if is_new {
            self.phase = Phase::Closed(error.map(|it| it.chars().take(MAX_ERROR_CHARS).collect()));
        }
        is_new
    }

    pub(super) fn into_error(self) -> Option<String> {
        match self.phase {
            Phase::Closed(error) => error,
            _ => None,
        }
    }

    fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed(_))
    }

    fn finish_tail(&mut self) {
        if !self.tail.is_empty() {
            self.slices.push_back(std::mem::take(&mut self.tail).into());
        }
    }
}
