//! Runs the node's [`Life`](zmesh_core::life::Life), and passes its events to the other threads.

use zmesh_core::core::{Core, Move};
use zmesh_core::life::{Abandoned, Event, Unmoved};
use zmesh_core::mesh::{Time, Topology};
use zmesh_gossip::{Role, Standby};

use super::{DrainPhase, Driver, Phase};
use crate::report::EventKind;

impl Driver {
    pub(crate) fn handle_topology(&self, topology: Topology) {
        self.input(|core, now| self.life.borrow_mut().handle_topology(core, topology, now));
        self.poll_life();
        self.due.notify_one();
    }

    /// Starts a drain that may take up to `timeout`. `drained` is notified when the drain ends.
    pub fn leave(&self, timeout: Time) {
        self.input(|core, now| self.life.borrow_mut().leave(core, timeout, now));
        self.begin_drain();
        self.gossip.set_leaving();
        self.due.notify_one();
    }

    /// How much data this node has yet to hand off, or to copy to new replicas.
    pub fn review_move(&self) -> Option<Move> {
        self.input(Core::review_move)
    }

    pub fn drain_waits_for(&self) -> &'static str {
        self.life.borrow().waits_for()
    }

    /// What the drain leaves unfinished if the node ends now.
    pub fn abandoned(&self) -> Abandoned {
        let mut abandoned = self.read(|core| self.life.borrow().abandoned(core));
        abandoned.requests += self.draining.crossed.get();
        abandoned
    }

    /// Whether the drain leaves data on this node's disk, and which members run without that data.
    pub fn unmoved(&self) -> Unmoved {
        self.read(|core| self.life.borrow().unmoved(core))
    }

    /// Polls the node's life cycle until it has no more events, and acts on each of them.
    pub(crate) fn poll_life(&self) {
        let mut life = self.life.borrow_mut();
        while let Some(event) =
            self.input(|core, now| life.poll(core, |core| self.connection_summary(core, now), now))
        {
            match event {
                Event::Joined { is_complete: false } => tracing::warn!(
                    "joining without the subscriptions of some nodes, because there is no link \
                     from them"
                ),
                Event::Role { old, new } => {
                    self.gossip.set_role(new);
                    if self.drain_phase() == DrainPhase::Running {
                        log_role(old, new, life.is_deaf());
                    }
                }
                Event::Rules => self.gossip.set_rules(life.rules()),
                Event::Ready if self.uplink.borrow().settings.is_edge() => {
                    self.uplink.borrow().joined.notify_one();
                }
                Event::Ready => self.become_ready(),
                Event::Drain(act) => self.perform_drain_act(act),
                _ => {}
            }
        }
    }

    /// Moves the node from `Joining` to `Ready`, and emits the event. Does nothing in other phases.
    pub(crate) fn become_ready(&self) {
        self.phase_sender.send_if_modified(|phase| {
            let is_joining = *phase == Phase::Joining;
            if is_joining {
                *phase = Phase::Ready;
                self.draining.was_ready.set(true);
                let name = &self.me.name;
                let events = &self.events;
                events.emit(
                    EventKind::NodeReady,
                    name,
                    &format!("{name} is ready for clients"),
                    &[],
                );
            }
            is_joining
        });
    }
}

/// Logs a change in whether or why this node owns data. `is_deaf` means that no gossip arrives,
/// although the links work.
fn log_role(old: Role, new: Role, is_deaf: bool) {
    let what = if new.owns {
        "this node owns data only because no other can"
    } else {
        "this node owns no data"
    };
    match new.reason {
        _ if (old.owns, old.reason) == (new.owns, new.reason) => {}
        Some(Standby::Unreachable) if is_deaf => tracing::warn!(
            "{what}: no gossip arrives, although its links work. Open its gossip port in the \
             firewall"
        ),
        Some(Standby::Unreachable) => tracing::warn!(
            "{what}: its links or new connections fail. Open the link ports in the firewall, and \
             check `bind`, `advertise`, the MTU and the limit of open files"
        ),
        Some(Standby::DiskFailing) => {
            tracing::warn!("{what}: its disk keeps failing. Free some space, or repair the disk")
        }
        Some(Standby::Flapping) => tracing::warn!(
            "{what} for up to 30 s: it has failed and returned several times. Check its host and \
             its network"
        ),
        Some(_) => tracing::info!("{what}: its weight is 0"),
        None if old.reason.is_some() => tracing::info!("this node can own data again"),
        None => {}
    }
}
