//! Decides when a link compresses, and moves its messages through the packer.

use std::future::{pending, poll_fn};
use std::time::Duration;

use zmesh_core::mesh::{Instance, Time};

use super::bottleneck::Bottleneck;
use super::pieces::{PIECE_BYTES, Packer};
use crate::driver::Driver;
use crate::metrics::{COMPRESSION_INPUT, COMPRESSION_OUTPUT};
use crate::offload::{Lendable, WORTHWHILE_BYTES};
use crate::settings::LinkCompression;
use crate::zmtp::heartbeat;
use crate::zmtp::pipe::Pipe;

/// A single message hardly shrinks. So after a piece smaller than `SMALL_BYTES`, a limited link
/// lets messages accumulate for `GATHER`.
const GATHER: Duration = Duration::from_millis(5);
const SMALL_BYTES: usize = 32 << 10;

/// If a sample of `SAMPLE_BYTES` shrinks by less than a tenth, compression pauses for `PAUSE`.
const SAMPLE_BYTES: usize = 64 << 10;
const PAUSE: Duration = Duration::from_secs(1);

/// The compression of a link that this node has dialed.
#[derive(Debug)]
pub(super) struct Compressor {
    peer: Instance,
    pub(super) bottleneck: Bottleneck,
    packer: Lendable<Packer>,
    sample: Sample,
    paused_until: Time,
    /// Until when messages accumulate in the core.
    gathers_until: Option<Time>,
}

/// The bytes of the last pieces, before and after compression.
#[derive(Debug, Default)]
struct Sample {
    before: usize,
    after: usize,
}

/// What [`Compressor::fill`] has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Filled {
    /// A piece was queued.
    Piece,
    /// Nothing can be queued now.
    Nothing,
    /// The caller must send the next messages uncompressed.
    Uncompressed,
}

impl Compressor {
    pub(super) fn new(peer: Instance) -> Self {
        Self {
            peer,
            bottleneck: Bottleneck::default(),
            packer: Lendable::new(Packer::default()),
            sample: Sample::default(),
            paused_until: Time::ZERO,
            gathers_until: None,
        }
    }

    /// Queues the next piece. `take` adds messages to the packer until there are enough for a
    /// piece.
    pub(super) fn fill(
        &mut self,
        driver: &Driver,
        pipe: &mut Pipe,
        take: impl FnOnce(&mut Packer),
    ) -> Filled {
        let now = driver.now();
        let setting = driver.compression.get();
        let is_limited = setting != LinkCompression::Off && self.is_limited(driver, pipe, now);
        let is_wanted = is_limited || setting == LinkCompression::On;
        self.gathers_until.take_if(|until| *until <= now);

        if self.queue_packed(driver, pipe, now) {
            return Filled::Piece;
        }
        let Some(packer) = self.packer.get().filter(|it| it.packed.is_none()) else {
            return Filled::Nothing;
        };
        let compresses = is_wanted && now >= self.paused_until;
        if !compresses && packer.waiting_bytes() == 0 {
            return Filled::Uncompressed;
        }
        if !pipe.has_room() || self.gathers_until.is_some() {
            return Filled::Nothing;
        }

        if compresses && packer.waiting_bytes() < PIECE_BYTES {
            take(packer);
        }
        let bytes = packer.waiting_bytes();
        if bytes > 0 {
            if is_limited && bytes < SMALL_BYTES {
                self.gathers_until = Some(now + GATHER);
            }
            self.packer.run(bytes >= WORTHWHILE_BYTES, Packer::pack);
        }

        if self.queue_packed(driver, pipe, now) {
            Filled::Piece
        } else {
            Filled::Nothing
        }
    }

    /// Waits until [`Compressor::fill`] can do more. The caller waits separately for new messages,
    /// and for room in the pipe.
    pub(super) async fn ready(&mut self, driver: &Driver) {
        match (self.packer.peek(), self.gathers_until) {
            (None, _) => poll_fn(|context| self.packer.poll_return(context)).await,
            (Some(packer), _) if packer.packed.is_some() => {}
            (_, Some(until)) => tokio::time::sleep(until.saturating_sub(driver.now())).await,
            (_, None) => pending().await,
        }
    }

    fn is_limited(&mut self, driver: &Driver, pipe: &mut Pipe, now: Time) -> bool {
        if let Some(number) = self.bottleneck.next_probe(pipe.written(), now) {
            pipe.queue(heartbeat::numbered_ping(number).into());
        }
        let is_busy = || driver.read(|core| core.router().is_either_busy(self.peer));
        self.bottleneck.is_network(pipe.written(), now, is_busy)
    }

    /// Queues the packed piece, if one is ready. Returns whether there was one.
    fn queue_packed(&mut self, driver: &Driver, pipe: &mut Pipe, now: Time) -> bool {
        let Some((message, length)) = self.packer.get().and_then(|it| it.packed.take()) else {
            return false;
        };

        driver.metrics.add(&COMPRESSION_INPUT, &[], length as u64);
        driver
            .metrics
            .add(&COMPRESSION_OUTPUT, &[], message.len() as u64);

        self.sample.before += length;
        self.sample.after += message.len();
        if self.sample.before >= SAMPLE_BYTES {
            let Sample { before, after } = std::mem::take(&mut self.sample);
            if after > before - before / 10 {
                self.paused_until = now + PAUSE;
            }
        }
        pipe.queue(message);
        true
    }
}
