//! The gossip thread: the driver of the membership protocol. It waits on its sockets until the next
//! deadline, and makes no decisions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use tokio::sync::watch;
use zmesh_gossip::{Gossip, NodeId, Output, Refusal};
use zmq::{Context, Socket};

use super::StartError;
use super::address::OwnAddress;
use super::commands::{Command, GossipCommands};
use super::inbox::Inbox;
use super::log::{emit_event, log_refused, log_refused_other};
use super::lookup::Lookup;
use super::peers::Peers;
use super::view::Membership;
use crate::auth::{Guards, Sealing};
use crate::clock::uptime;
use crate::events::Events;
use crate::metrics::{GOSSIP_LAG, JOINS_REFUSED};

/// How many packets are processed before timers and commands get their turn.
const PACKETS_PER_TURN: usize = 1000;
/// Counters are published at least this often.
const PUBLISH_EVERY: Duration = Duration::from_secs(1);
/// Changes of members that nothing waits for are published in batches, because the data thread
/// reads all members each time. The interval is `PUBLISH_EACH_MEMBER` for each member, but at least
/// `PUBLISH_SOONEST`.
const PUBLISH_SOONEST: Duration = Duration::from_millis(20);
const PUBLISH_EACH_MEMBER: Duration = Duration::from_millis(1);
/// How long the announcement that this node leaves may take.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);

/// The inputs of the thread.
pub(super) struct Inputs {
    pub(super) inbox: Inbox,
    pub(super) wake: Socket,
    pub(super) received: Receiver<Command>,
    pub(super) guards: Guards,
    pub(super) address: OwnAddress,
}

/// The outputs of the thread.
pub(super) struct Outputs {
    pub(super) events: Events,
    pub(super) publish: watch::Sender<Arc<Membership>>,
    pub(super) fail: watch::Sender<Option<Arc<str>>>,
}

/// Everything the gossip thread owns.
pub(super) struct Driver {
    machine: Gossip,
    peers: Peers,
    inputs: Inputs,
    guards: Guards,
    sealing: Sealing,
    commands: GossipCommands,
    events: Events,
    /// The value of [`uptime`] when the thread was started.
    start: Duration,
    publish: watch::Sender<Arc<Membership>>,
    fail: watch::Sender<Option<Arc<str>>>,
    view: Vec<NodeId>,
    joined: bool,
    /// When the membership is published next.
    next_publish: Duration,
    turn: Turn,
    published_at: Duration,
    /// When the thread ends at the latest. Set once the node has announced that it leaves.
    stop_at: Option<Duration>,
    departed: bool,
    /// Whether a seed has refused this node.
    refused: bool,
    /// The seeds as they were configured, for the log.
    seeds: Vec<String>,
    /// Whether packets were left for the next turn.
    has_more_packets: bool,
}

/// When the next timeout of the state machine is due.
#[derive(Default)]
struct Turn {
    due: Duration,
}

impl Turn {
    /// A deadline in the past means "at once", so lateness is measured from `now`.
    fn planned(deadline: Duration, now: Duration) -> Self {
        let due = deadline.max(now);
        Self { due }
    }

    /// How late a turn is if it begins now. Inputs in the meantime may have brought the deadline
    /// forward, and such an early turn is not late.
    fn late(&self, now: Duration) -> Duration {
        now.saturating_sub(self.due)
    }
}

impl Driver {
    /// Creates the driver, and starts its threads for name lookups.
    pub(super) fn new(
        machine: Gossip,
        context: Context,
        inputs: Inputs,
        commands: GossipCommands,
        outputs: Outputs,
        seeds: Vec<String>,
    ) -> Result<Self, StartError> {
        let lookup = Lookup::start(&commands)?;
        let Outputs {
            events,
            publish,
            fail,
        } = outputs;
        Ok(Self {
            machine,
            peers: Peers::new(context, lookup, events.metrics().clone()),
            guards: inputs.guards.clone(),
            sealing: Sealing::default(),
            inputs,
            commands,
            events,
            start: uptime(),
            publish,
            fail,
            view: Vec::new(),
            joined: false,
            refused: false,
            seeds,
            next_publish: Duration::ZERO,
            turn: Turn::default(),
            published_at: Duration::ZERO,
            stop_at: None,
            departed: false,
            has_more_packets: false,
        })
    }

    /// Runs the loop: each round handles inputs, then outputs, and then sleeps. Packets are handled
    /// before lost connections and timeouts, so that a member that has already answered is not
    /// suspected.
    pub(super) fn run(mut self) {
        while !self.is_over() {
            self.take_commands();
            self.take_packets();
            self.take_connection_events();

            let now = self.now();
            if now >= self.machine.next_deadline() {
                self.events
                    .metrics()
                    .observe(&GOSSIP_LAG, self.turn.late(now));
                self.machine.handle_timeout(now);
            }

            if self.inputs.address.check_if_due(&mut self.machine, now) {
                self.peers.close_all();
            }
            self.turn = Turn::planned(self.machine.next_deadline(), now);
            self.take_outputs();

            let now = self.now();
            self.peers.flush(now);
            let machine = &self.machine;
            self.peers.close_idle(now, || live_addresses(machine));
            self.publish_if_due(now);
            self.wait_for_input();
        }
        self.publish_now(self.now());
    }

    fn now(&self) -> Duration {
        uptime().saturating_sub(self.start)
    }

    fn is_over(&self) -> bool {
        self.departed || self.stop_at.is_some_and(|at| self.now() >= at)
    }

    fn wait_for_input(&mut self) {
        let until = self
            .machine
            .next_deadline()
            .min(self.next_publish)
            .min(self.inputs.address.deadline());
        let until = self.stop_at.map_or(until, |at| until.min(at));
        // Round up, or the thread would spin through the last fraction of a millisecond.
        let wait = until.saturating_sub(self.now()).as_micros().div_ceil(1000);
        let wait = i64::try_from(wait).unwrap_or(i64::MAX).min(1000);
        let wait = if self.departed || self.has_more_packets {
            0
        } else {
            wait
        };
        if let Err(error) = self.peers.wait(&self.inputs.wake, wait) {
            tracing::debug!(%error, "waiting for gossip was interrupted");
        }
    }

    /// Applies the updates and commands that other threads have sent since the last call.
    fn take_commands(&mut self) {
        while self.inputs.wake.recv_msg(zmq::DONTWAIT).is_ok() {}
        self.commands.rearm_waker();
        self.machine.set_lag(self.commands.latest_lag());

        let now = self.now();
        if let Some(ago) = self.commands.take_link_activity() {
            let broken = self.commands.report_unlinked(self.machine.unlinked());
            self.machine.handle_broken_links(&broken, now);
            self.machine.handle_link_activity(ago, now);
        }

        let pending = self.commands.take_pending();
        if let Some(seeds) = pending.seeds.filter(|seeds| *seeds != self.seeds) {
            self.set_seeds(seeds, now);
        }
        if pending.leaving {
            self.machine.set_leaving(now);
        }
        if let Some(role) = pending.role {
            self.machine.set_role(role, now);
        }
        if let Some(rules) = pending.rules {
            self.machine.set_rules(&rules, now);
        }
        if let Some(edition) = pending.edition {
            self.machine.set_edition(edition, now);
        }
        if pending.handed_off {
            self.machine.set_handed_off(now);
        }
        while let Ok(command) = self.inputs.received.try_recv() {
            self.take_command(command);
        }
    }

    fn set_seeds(&mut self, seeds: Vec<String>, now: Duration) {
        if self.machine.set_seeds(seeds.clone(), now).is_err() {
            return tracing::warn!("the old seeds stay: give at most 64, each as HOST:PORT");
        }
        self.inputs
            .address
            .warn_of_loopback(&self.machine.silent_seeds());
        self.seeds = seeds;
    }

    fn take_command(&mut self, command: Command) {
        let now = self.now();
        match command {
            Command::Refused(address) => self.machine.handle_refused(&address, now),
            Command::Reset(address) => self.machine.handle_reset(&address, now),
            Command::Record(member) => self.machine.handle_record(*member, now),
            Command::Replaced(nonce) => self.machine.mark_replaced(nonce, now),
            Command::Forget(name) => self.machine.forget(&name, now),
            Command::Resolved(name, addresses) => {
                self.peers.handle_resolved(&name, &addresses, now);
                self.machine.handle_resolved(&name, &addresses, now);
            }
            Command::Checked { address, refused } => {
                self.peers.checked(&address);
                if refused {
                    self.machine.handle_refused(&address, now);
                }
            }
            Command::Stop => {
                self.stop_at = Some(now + LEAVE_TIMEOUT);
                self.machine.leave(now);
            }
            #[cfg(test)]
            Command::Abort => self.departed = true,
        }
    }

    fn take_packets(&mut self) {
        self.has_more_packets = true;
        for _ in 0..PACKETS_PER_TURN {
            let Some(packet) = self.inputs.inbox.receive() else {
                self.has_more_packets = false;
                return;
            };
            tracing::trace!(bytes = packet.bytes.len(), "gossip packet in");
            let guard = Arc::clone(&self.guards.borrow());
            self.sealing.note(&guard, &packet.bytes, packet.encrypted);
            self.machine.handle_packet(&packet.bytes, self.now());
        }
    }

    fn take_connection_events(&mut self) {
        let now = self.now();
        for address in self.peers.poll_events(now) {
            self.machine.handle_reset(&address, now);
        }
    }

    /// Carries out all pending outputs of the gossip state machine.
    fn take_outputs(&mut self) {
        while let Some(output) = self.machine.poll_output() {
            let now = self.now();
            match output {
                Output::Send { to, packet } => {
                    tracing::trace!(to, bytes = packet.len(), "gossip packet out");
                    let guard = Arc::clone(&self.guards.borrow());
                    let packet = self.sealing.seal(&guard, &to, packet);
                    self.peers.send(&to, packet, now);
                }
                Output::Resolve { seed } => {
                    if !self.peers.lookup().resolve(&seed) {
                        tracing::debug!(seed, "too many names wait to be looked up");
                    }
                }
                Output::MembersChanged => {
                    let members = self.publish.borrow().members.len() as u32;
                    self.publish_soon(PUBLISH_SOONEST.max(PUBLISH_EACH_MEMBER * members));
                }
                Output::View { hash, ids } => {
                    let size = ids.len();
                    tracing::debug!(hash = format_args!("{hash:016x}"), size, "view is stable");
                    self.view = ids;
                    self.publish_soon(Duration::ZERO);
                }
                Output::Joined { alone } => {
                    self.log_joined(alone);
                    self.joined = true;
                    self.publish_soon(Duration::ZERO);
                }
                Output::Refused { by, reason } => {
                    self.refused = true;
                    log_refused(&by, &reason);
                    self.count_refused(&reason, "seed");
                }
                Output::RefusedOther {
                    name,
                    address,
                    reason,
                } => {
                    log_refused_other(&name, &address, &reason);
                    self.count_refused(&reason, "this");
                }
                Output::NameConflict { gossip, client } => self.name_conflict(&gossip, &client),
                Output::Departed => self.departed = true,
                Output::Event(event) => emit_event(&self.events, &event),
            }
        }
    }

    fn log_joined(&self, alone: bool) {
        let seeds = self.seeds.join(",");
        if !alone {
            tracing::info!("joined");
        } else if self.refused {
            tracing::warn!(
                seeds,
                "alone: no seed lets this node in. They are tried for ever"
            );
        } else if seeds.is_empty() {
            tracing::info!("no seeds given: alone until other nodes join");
        } else {
            tracing::warn!(
                seeds,
                "alone: no seed answers. A seed is another node's gossip address, its client port \
                 + 1. On another host, it needs --bind. If its mesh has a key, this node needs \
                 it, too: --key. They are tried for ever"
            );
            self.inputs
                .address
                .warn_of_loopback(&self.machine.silent_seeds());
            super::address::warn_if_foreign(&self.machine.me().gossip);
        }
    }

    fn count_refused(&self, reason: &Refusal, by: &str) {
        let reason = match reason {
            Refusal::Cluster { .. } => "cluster",
            Refusal::Version { .. } => "version",
            Refusal::Partitions { .. } => "partitions",
        };
        let metrics = self.events.metrics();
        metrics.add(&JOINS_REFUSED, &[reason, by], 1);
    }

    fn name_conflict(&self, gossip: &str, client: &str) {
        let name = &self.machine.me().name;
        let text = format!(
            "a node named {name} is already running at {client} (gossip {gossip}); stop that \
             process, or start this one with another --name. A data folder keeps its first name, \
             even if the host is renamed: to start without its data, move all files out of it"
        );
        tracing::error!(
            name,
            client,
            gossip,
            "another process with this name is running"
        );
        self.fail.send_replace(Some(text.into()));
    }

    fn publish_soon(&mut self, spacing: Duration) {
        self.next_publish = self.next_publish.min(self.published_at + spacing);
    }

    fn publish_if_due(&mut self, now: Duration) {
        if now >= self.next_publish {
            self.publish_now(now);
        }
    }

    fn publish_now(&mut self, now: Duration) {
        self.published_at = now;
        self.next_publish = now + PUBLISH_EVERY;
        let membership = Membership::of(&self.machine, self.view.clone(), self.joined);
        if self.machine.has_all_seeds() {
            self.commands.note_all_seeds(&membership);
        }
        self.publish.send_replace(Arc::new(membership));
    }
}

fn live_addresses(machine: &Gossip) -> BTreeSet<String> {
    let live = machine
        .members()
        .map(|known| known.member)
        .filter(|member| member.is_live());
    live.map(|member| member.gossip.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_of_a_turn_is_the_time_since_it_was_due() {
        let [past, due, now] = [1, 5, 7].map(Duration::from_secs);
        assert_eq!(Turn::planned(due, past).late(now), now - due);
        assert_eq!(Turn::planned(past, due).late(now), now - due);
        assert_eq!(Turn::planned(now, past).late(due), Duration::ZERO);
    }
}
