//! Pings a link, closes it when it is silent, and wakes it from a rest.

use bytes::Bytes;
use tokio::time::Instant;
use zmesh_core::core::Input;
use zmesh_core::dialing::{Beat, Dialing, Rest};
use zmesh_core::mesh::Instance;

use super::{Link, take_messages};
use crate::driver::{Side, Taken};
use crate::link::error::LinkError;
use crate::link::pieces::Packer;
use crate::link::timing::{PING_EVERY, SILENCE};
use crate::zmtp::heartbeat;

impl Link<'_> {
    pub(super) fn is_awake(&self) -> bool {
        self.rest.as_ref().is_none_or(Rest::is_awake)
    }

    /// Runs every second: fails if the link has been silent too long, and pings it unless it rests.
    pub(super) fn keep_alive(&mut self, peer: Instance, side: Side) -> Result<(), LinkError> {
        self.skip_rest();
        let silence = self.received_at.elapsed();
        if silence >= SILENCE {
            return Err(LinkError::Silent);
        }
        if side == Side::Dialed && silence <= PING_EVERY {
            self.driver.handle(Input::LinkAlive(peer));
        }

        if !self.pipe.has_room() {
            return Ok(());
        }
        let Some(rest) = &mut self.rest else {
            return Ok(());
        };
        // Keep pinging a lossy link. Pings measure the losses, and show gossip that the peer is
        // alive.
        if self.pings.losses().seconds > 0 {
            rest.keep_awake();
        }
        match self.driver.rest(|it| rest.handle_tick(it)) {
            Beat::Ping(bytes) => self.queue_ping(bytes),
            Beat::Skip => {
                let was_pinging = self.pings.forget();
                if was_pinging && side == Side::Dialed {
                    let name = |it: &Dialing| Some(it.target(peer)?.name.clone());
                    tracing::debug!(peer = self.driver.read_dialing(name), "link rests");
                }
            }
        }
        Ok(())
    }

    fn queue_ping(&mut self, mut before: Vec<u8>) {
        before.extend(heartbeat::ping(SILENCE));
        self.pipe.queue(Bytes::from(before));
        let packets = self.pipe.packets().unwrap_or_default();
        self.pings.note_ping(packets, Instant::now());
        if self.driver.read_dialing(Dialing::doubts_links) {
            self.pad(self.packet_bytes);
        }
    }

    /// Wakes a dialed link if the core has a message for it, and queues that message.
    pub(super) fn wake_for_message(&mut self, peer: Instance) -> Taken {
        let mut message = Vec::new();
        let taken = take_messages(
            self.driver,
            peer,
            Side::Dialed,
            &mut message,
            Vec::is_empty,
            Vec::push,
        );
        if !taken.has_messages {
            return taken;
        }

        self.skip_rest();
        if let Some(rest) = &mut self.rest {
            self.pipe.queue(self.driver.rest(|it| rest.wake(it)).into());
        }
        if let Some(compressor) = &mut self.compressor {
            let pack = |packer: &mut Packer| message.drain(..).for_each(|it| packer.add(it));
            compressor.fill(self.driver, &mut self.pipe, pack);
        }
        for slice in message {
            self.pipe.queue(slice);
        }
        taken
    }

    /// Resets the silence timer of a resting link, because such a link is expected to be silent.
    fn skip_rest(&mut self) {
        if self.rest.as_ref().is_some_and(Rest::is_resting) {
            self.received_at = Instant::now();
        }
    }
}
