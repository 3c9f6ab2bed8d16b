//! The links that this process dials, as the core's `Dialing` decides.

use std::collections::BTreeSet;

use zmesh_core::core::{Core, Input};
use zmesh_core::dialing::{Attempt, Failure, Output, RestContext};
use zmesh_core::life::Reach;
use zmesh_core::mesh::{Instance, Side};
use zmesh_core::wire;
use zmesh_node::keys::PublicKey;
use zmesh_node::link::timing::{PING_EVERY, SILENCE};

use super::attempt::{Connecting, Step};
use super::carrying::Carrying;
use super::{DialError, Links};
use crate::sim::Time;
use crate::sim::network::{End, Service, Status};
use crate::sim::outside::Outside;

/// A dialed link that is up.
#[derive(Debug)]
pub(super) struct Dialed {
    pub(super) attempt: Attempt,
    pub(super) carrying: Carrying,
    pub(super) key: Option<PublicKey>,
}

impl Links {
    /// Whether both links to a peer are up, and rest or have carried its last ping. After packet
    /// loss, one direction of a connection can stall for seconds.
    pub fn works(&self, peer: Instance, now: Time) -> bool {
        let is_recent =
            |it: &Carrying| it.rest.is_resting() || now <= it.heard + PING_EVERY * 3 / 2;
        let accepted = self.current.get(&peer).and_then(|it| self.accepted.get(it));
        self.dialed
            .get(&peer)
            .is_some_and(|it| is_recent(&it.carrying))
            && accepted.is_some_and(|it| is_recent(&it.carrying))
    }

    /// Whether the link that this node has dialed to a peer rests.
    pub fn rests(&self, peer: Instance) -> bool {
        let dialed = self.dialed.get(&peer);
        dialed.is_some_and(|it| it.carrying.rest.is_resting())
    }

    /// Whether there is nobody to dial.
    pub fn is_alone(&self) -> bool {
        self.dialing.peers().next().is_none()
    }

    /// Tests this node's own connections while a link is missing.
    pub fn review(
        &mut self,
        unlinked: BTreeSet<u64>,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> Reach {
        self.dialing
            .note_backlogs(|peer| core.sessions().has_unacked(peer));
        let reach = self.dialing.review(core.mesh(), unlinked, now);
        for peer in self.dialing.links_to_wake(core) {
            if let Some(dialed) = self.dialed.get_mut(&peer) {
                dialed.carrying.next_ping = now;
                self.due_at = now;
            }
        }
        self.dial(core, now, outside);
        reach
    }

    /// Acts on all decisions.
    pub(super) fn dial(&mut self, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        while let Some(output) = self.dialing.poll_output(core.mesh()) {
            match output {
                Output::Connect(attempt) => self.start(attempt, now, outside),
                Output::Open {
                    attempt,
                    tries_plain,
                } => {
                    let keys = self
                        .guard
                        .next_keys(&mut (tries_plain && self.guard.takes_plain_nodes()));
                    if let Some(it) = self.connecting.get_mut(&attempt) {
                        it.open(self.me.clone(), keys, outside);
                    }
                }
                Output::Carry(attempt) => self.carry(attempt, core, now),
                Output::Close(attempt) => self.hang_up(attempt, core, now, outside),
                Output::Gone(peer) => core.handle(Input::LinkRefused(peer), now),
                Output::Refused(address) => self.errors.push(DialError::Refused(address)),
                Output::Reset(address) => self.errors.push(DialError::Reset(address)),
            }
        }
    }

    /// Connects to the link port of a peer.
    pub(super) fn connect(&self, peer: Instance, outside: &mut Outside<'_>) -> Option<End> {
        let address = &self.dialing.target(peer)?.address;
        Some(outside.connect_to(self.process, self.host, address, Service::Link))
    }

    fn start(&mut self, attempt: Attempt, now: Time, outside: &mut Outside<'_>) {
        self.dials += 1;
        let first = attempt.route().relay().unwrap_or(attempt.peer());
        let Some(end) = self.connect(first, outside) else {
            return self.dialing.handle_failed(attempt, Failure::Other, now);
        };
        let connecting = Connecting::new(attempt, end, now);
        self.due_at = self.due_at.min(connecting.deadline);
        self.attempts.insert(end, attempt);
        self.connecting.insert(attempt, connecting);
    }

    fn carry(&mut self, attempt: Attempt, core: &mut Core, now: Time) {
        let Some(Connecting { stream, key, .. }) = self.connecting.remove(&attempt) else {
            return;
        };
        let carrying = Carrying::new(stream, attempt.peer(), Side::Dialed, self.knows_rest, now);
        self.dialed.insert(
            attempt.peer(),
            Dialed {
                attempt,
                carrying,
                key,
            },
        );
        self.due_at = now;
        core.handle(Input::LinkUp(attempt.peer()), now);
    }

    fn hang_up(&mut self, attempt: Attempt, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        let peer = attempt.peer();
        let stream = if self
            .dialed
            .get(&peer)
            .is_some_and(|it| it.attempt == attempt)
        {
            core.handle(Input::LinkDown(peer), now);
            self.dialed.remove(&peer).map(|it| it.carrying.stream)
        } else {
            self.connecting.remove(&attempt).map(|it| it.stream)
        };
        if let Some(stream) = stream {
            self.attempts.remove(&stream.end);
            outside.close(stream.end);
        }
    }

    pub(super) fn fail(
        &mut self,
        attempt: Attempt,
        failure: Failure,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) {
        self.hang_up(attempt, core, now, outside);
        self.dialing.handle_failed(attempt, failure, now);
    }

    /// Sends pings, and ends what has taken too long.
    pub(super) fn dialed_due(&mut self, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        let late = self.connecting.values().filter(|it| it.deadline <= now);
        let mut late: Vec<Attempt> = late.map(|it| it.attempt).collect();
        let due = self
            .dialed
            .values_mut()
            .filter(|it| it.carrying.next_ping <= now);
        for Dialed {
            attempt, carrying, ..
        } in due
        {
            carrying.skip_rest(now);
            let (peer, silence) = (attempt.peer(), now - carrying.heard);
            if silence >= SILENCE {
                late.push(*attempt);
                continue;
            }
            if silence <= PING_EVERY {
                core.handle(Input::LinkAlive(peer), now);
            }
            let dialing = &mut self.dialing;
            carrying.ping(RestContext { core, dialing, now }, outside);
            carrying.write(RestContext { core, dialing, now }, outside);
        }
        for attempt in late {
            self.fail(attempt, Failure::Other, core, now, outside);
        }
    }

    /// Handles a change of a dialed connection.
    pub(super) fn dialed_ready(
        &mut self,
        attempt: Attempt,
        end: End,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> Result<(), Failure> {
        if outside.net.status(end) == Status::Connecting {
            return Ok(());
        }
        if let Some(connecting) = self.connecting.get_mut(&attempt) {
            match connecting.read(now, outside)? {
                Some(Step::Reached) => self.dialing.handle_reached(attempt, now),
                Some(Step::Opened) => self.dialing.handle_opened(attempt, now),
                None => {}
            }
            self.due_at = self.due_at.min(connecting.deadline);
        } else if outside.net.status(end) == Status::Open {
            self.read_dialed(attempt.peer(), core, now, outside)
                .ok_or(Failure::Other)?;
        }
        match outside.net.status(end) {
            Status::Connecting | Status::Open => Ok(()),
            Status::Refused => Err(Failure::Refused),
            Status::Reset | Status::Ended => Err(Failure::Broken),
        }
    }

    /// Returns `None` if the link has to be closed.
    fn read_dialed(
        &mut self,
        peer: Instance,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> Option<()> {
        let carrying = &mut self.dialed.get_mut(&peer)?.carrying;
        let dialing = &mut self.dialing;
        for (chunk, span) in carrying.read(RestContext { core, dialing, now }, outside)? {
            let message = wire::decode(&chunk, &span).ok()?;
            if let Err(error) = core.handle_reply(peer, message, now) {
                outside.watch.rejected_message(peer, error);
                return None;
            }
        }
        if carrying.take_answered() {
            dialing.handle_answer(peer, now);
        }
        carrying.write(RestContext { core, dialing, now }, outside);
        Some(())
    }
}
