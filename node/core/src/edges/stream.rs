//! The byte stream of one uplink session, in both directions. It acks received bytes, resends
//! unacked bytes after a broken connection, and limits them by a send window.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use super::Broken;
use super::inbox::Inbox;
use super::lanes::{Lanes, Parts, append};
use super::timers::{MAX_QUEUEING_DELAY, SLOW_LINE_DELAY};
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::wire::edges::{Frame, Step, UPLINK_PROTOCOL, encoded_bytes};

/// An uplink session sends its bytes in pieces of at most this size. The sessions of an uplink take
/// turns, so a large message in one session does not delay the others.
pub(super) const PIECE_BYTES: usize = 32 << 10;

/// The bytes of a full send window are sent in at least this many pieces. A larger piece would take
/// so long to transmit that its late ack would be mistaken for congestion.
const MIN_PIECES: usize = 8;

/// The largest send window of an uplink session, in unacked bytes. It is enough for 200 Mbit/s with
/// a round trip of 150 ms.
const MAX_WINDOW: usize = 4 << 20;

/// An uplink session that can send this many bytes per second (its send window divided by the round
/// trip) is too fast to gain from compression.
const FAST_RATE: f64 = 20e6;

/// A piece of an uplink session's data is compressed only from this size on, because a shorter
/// piece would hardly shrink.
const MIN_PACKED_BYTES: usize = 200;

/// The reliable byte stream of one uplink session, in both directions.
///
/// Invariant: the sender retains each byte until it is acked. The receiver acks a complete frame
/// only when it takes the frame for processing. So the send window and the size limit of the lanes
/// bound the memory at both ends.
#[derive(Debug, Default)]
pub(super) struct Stream {
    lanes: Lanes,
    unsent: BytesMut,
    /// The sent pieces of the byte stream that are not acked yet.
    unacked: VecDeque<SentPiece>,
    /// How many pieces at the front of `unacked` were sent on the current connection. The others
    /// have yet to be resent.
    in_flight: usize,
    sent: u64,
    acked: u64,
    /// How many bytes may be unacked, in addition to [`PIECE_BYTES`].
    window: usize,
    min_delay: Option<Time>,
    delay: Time,
    inbox: Inbox,
    parts: Parts,
    received: u64,
    reported: u64,
    must_report: bool,
    /// The version of the uplink protocol that both ends speak. `None` means version 1.
    version: Option<u16>,
    is_moving: bool,
}

/// A piece of the byte stream, with the time at which it was last sent.
#[derive(Debug)]
struct SentPiece {
    offset: u64,
    bytes: Bytes,
    sent_at: Time,
}

impl SentPiece {
    fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }
}

impl Stream {
    /// Creates the edge's end of an uplink session. `hub` is the hub's version of the uplink
    /// protocol.
    pub(super) fn open(hub: u16) -> Self {
        let mut stream = Self::default();
        if let version @ 2.. = hub.min(UPLINK_PROTOCOL) {
            stream.send(&Frame::Version(version));
            stream.version = Some(version);
        }
        stream
    }

    /// Whether both ends speak at least this version of the uplink protocol. The hub learns the
    /// edge's version from the first frame of the uplink session.
    pub(super) fn speaks(&self, version: u16) -> bool {
        self.version.unwrap_or(1) >= version
    }

    /// Whether this uplink session is moving to another node of the hub: the edge has sent
    /// [`Frame::Move`], or the hub has read that frame.
    pub(super) fn is_moving(&self) -> bool {
        self.is_moving
    }

    /// Tells the hub that this uplink session moves to another node, once all other frames are
    /// sent. Call it repeatedly until [`Self::is_moving`] holds.
    pub(super) fn send_move(&mut self) {
        if self.has_empty_lanes() && !self.is_moving {
            self.is_moving = true;
            self.send(&Frame::Move);
        }
    }

    /// Sends a frame that no later frame overtakes. It can itself overtake frames from
    /// [`Self::send_in`].
    pub(super) fn send(&mut self, frame: &Frame) {
        append(&mut self.unsent, frame);
    }

    /// Sends a frame that stays in order only with frames of the same `lane`. Different lanes take
    /// turns.
    pub(super) fn send_in(&mut self, lane: &[u8], frame: &Frame) {
        let is_next = self.has_empty_lanes() && self.has_room();
        if !self.speaks(2) || (is_next && encoded_bytes(frame) <= self.piece()) {
            self.send(frame)
        } else {
            self.lanes.add(lane, frame)
        }
    }

    /// Sends a frame whose order does not matter, so that short frames overtake long ones. Frames
    /// of similar length go one after another, because interleaving would delay them all.
    pub(super) fn send_by_length(&mut self, frame: &Frame) {
        let class = encoded_bytes(frame).max(PIECE_BYTES).ilog2() / 2;
        self.send_in(&[b'$', class as u8], frame);
    }

    /// The byte offset at which the next frame from [`Self::send`] would begin.
    pub(super) fn end(&self) -> u64 {
        self.sent + self.unsent.len() as u64
    }

    /// How long the latest ack has taken.
    pub(super) fn round_trip(&self) -> Time {
        self.delay
    }

    pub(super) fn acked(&self) -> u64 {
        self.acked
    }

    /// How many outgoing bytes are not sent yet, or not acked by the other end.
    pub(super) fn backlog(&self) -> usize {
        (self.end() - self.acked) as usize + self.lanes.bytes()
    }

    pub(super) fn memory(&self) -> usize {
        self.backlog() + self.inbox.memory() + self.parts.memory()
    }

    /// Whether a new frame would be sent without a long wait: the send window has room, or the
    /// frame can take turns with those that already wait in lanes.
    pub(super) fn has_room(&self) -> bool {
        if self.has_empty_lanes() {
            self.backlog() < PIECE_BYTES + self.window
        } else {
            // Ignore the send window, which is always full while frames wait in lanes. A new frame
            // can take turns with those, so only the size limit of the lanes matters.
            self.lanes.has_room_for(0)
        }
    }

    /// Whether a frame of this many `bytes` may be queued in `lane`. The lane must hold less than
    /// one send window, and all lanes together must stay within their size limit.
    pub(super) fn has_room_in(&self, lane: &[u8], bytes: usize) -> bool {
        self.lanes.bytes_in(lane) < PIECE_BYTES + self.window && self.lanes.has_room_for(bytes)
    }

    /// Whether no frame waits in a lane, so that [`Self::send`] would overtake nothing.
    pub(super) fn has_empty_lanes(&self) -> bool {
        self.lanes.bytes() == 0
    }

    fn piece(&self) -> usize {
        PIECE_BYTES.min((PIECE_BYTES + self.window) / MIN_PIECES)
    }

    /// Resends all unacked data and the last ack, because the connection has changed.
    pub(super) fn rewind(&mut self) {
        self.in_flight = 0;
        self.min_delay = None;
        self.must_report = true;
    }

    /// The next ack or piece of data to send. If `compresses` is `None`, only a slow uplink gets
    /// compressed data.
    pub(super) fn poll(&mut self, compresses: Option<bool>, now: Time) -> Option<Step> {
        let processed = self
            .reported
            .max(self.received - self.inbox.waiting() as u64);
        if self.must_report || processed > self.reported {
            self.must_report = false;
            self.reported = processed;
            return Some(Step::Ack(processed));
        }

        let is_open = self.sent - self.acked < (PIECE_BYTES + self.window) as u64;
        let has_more = !self.unsent.is_empty() || !self.has_empty_lanes();
        if self.in_flight == self.unacked.len() && is_open && has_more {
            invariant("the unacked pieces reach up to the next offset", || {
                let end = self.unacked.back().map(SentPiece::end);
                end.unwrap_or(self.acked) == self.sent
            });
            let piece = self.piece();
            self.lanes.fill(&mut self.unsent, piece);
            let length = self.unsent.len().min(piece);
            self.unacked.push_back(SentPiece {
                offset: self.sent,
                bytes: split(&mut self.unsent, length),
                sent_at: now,
            });
            self.sent += length as u64;
        }

        let compresses = compresses.unwrap_or_else(|| self.is_slow());
        let SentPiece {
            offset,
            bytes,
            sent_at,
        } = self.unacked.get_mut(self.in_flight)?;
        self.in_flight += 1;
        *sent_at = now;

        let packed = (compresses && bytes.len() >= MIN_PACKED_BYTES)
            .then(|| lz4_flex::block::compress(bytes))
            .filter(|it| it.len() < bytes.len());
        Some(Step::Data {
            offset: *offset,
            unpacked: packed.as_ref().map(|_| bytes.len() as u32),
            bytes: packed.map_or_else(|| bytes.clone(), Bytes::from),
        })
    }

    fn is_slow(&self) -> bool {
        self.delay >= SLOW_LINE_DELAY && (self.window as f64) < FAST_RATE * self.delay.as_secs_f64()
    }

    /// Handles a piece of data or an ack from the other end of the uplink session.
    pub(super) fn handle(&mut self, step: Step, now: Time) -> Result<(), Broken> {
        match step {
            Step::Ack(offset) if offset <= self.sent => self.take_ack(offset, now),
            // Ignore data that does not start at the next expected offset. It is a duplicate, or it
            // follows lost data and will be resent.
            Step::Data { offset, .. } if offset != self.received => {}
            Step::Data {
                unpacked, bytes, ..
            } if bytes.len() <= PIECE_BYTES => {
                let bytes = match unpacked.map(|it| PIECE_BYTES.min(it as usize)) {
                    Some(length) => lz4_flex::block::decompress(&bytes, length)
                        .map_err(|_| Broken)?
                        .into(),
                    None => bytes,
                };
                self.received += bytes.len() as u64;
                if self.received - self.reported > (MAX_WINDOW + 2 * PIECE_BYTES) as u64 {
                    return Err(Broken);
                }
                self.inbox.add(&bytes);
            }
            _ => return Err(Broken),
        }
        Ok(())
    }

    fn take_ack(&mut self, offset: u64, now: Time) {
        invariant("only unacked pieces are in flight", || {
            self.in_flight <= self.unacked.len()
        });
        invariant("a stream sends no more than its receiver accepts", || {
            self.sent - self.acked <= (MAX_WINDOW + 2 * PIECE_BYTES) as u64
        });

        let is_used = 2 * self.backlog() >= self.window;
        self.acked = self.acked.max(offset);
        while self.unacked.front().is_some_and(|it| it.end() <= offset)
            && let Some(SentPiece { bytes, sent_at, .. }) = self.unacked.pop_front()
        {
            self.in_flight = self.in_flight.saturating_sub(1);
            self.delay = now.saturating_sub(sent_at);
            let min_delay = self.min_delay.map_or(self.delay, |it| it.min(self.delay));
            self.min_delay = Some(min_delay);
            if self.delay > min_delay + MAX_QUEUEING_DELAY {
                self.window = self.window.saturating_sub(bytes.len() / 2);
            } else if is_used {
                self.window = MAX_WINDOW.min(self.window + bytes.len());
            }
        }
    }

    /// The full length of the longest frame that has been received only in part.
    pub(super) fn next_length(&self) -> Option<usize> {
        self.inbox.next_length().max(self.parts.longest())
    }

    pub(super) fn has_frame(&self) -> bool {
        self.inbox.has_frame()
    }

    pub(super) fn take(&mut self) -> Result<Option<Frame>, Broken> {
        self.take_with(Inbox::take)
    }

    pub(super) fn take_part(&mut self) -> Result<Option<Frame>, Broken> {
        self.take_with(Inbox::take_part)
    }

    fn take_with(
        &mut self,
        take: fn(&mut Inbox) -> Result<Option<Frame>, Broken>,
    ) -> Result<Option<Frame>, Broken> {
        loop {
            match take(&mut self.inbox)? {
                Some(Frame::Version(version)) if self.version.is_none() => {
                    self.version = Some(version);
                }
                Some(Frame::Move) if !self.is_moving => self.is_moving = true,
                Some(Frame::Part {
                    lane,
                    missing,
                    bytes,
                }) => {
                    if let Some(frame) = self.parts.add(lane, missing, &bytes)? {
                        return Ok(Some(frame));
                    }
                }
                other => return Ok(other),
            }
        }
    }
}

/// Splits off the first `length` bytes of `buffer`. If nothing remains, the buffer gives up its
/// allocation, because most uplink sessions are idle.
fn split(buffer: &mut BytesMut, length: usize) -> Bytes {
    if length == buffer.len() {
        std::mem::take(buffer).freeze()
    } else {
        buffer.split_to(length).freeze()
    }
}
