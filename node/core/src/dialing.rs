//! Decides which peers this node dials, when, and by which route.
//!
//! A connection attempt has three steps. First, it *reaches* the peer when the peer's first bytes
//! arrive. That disturbs no existing link, so several attempts can race. Second, the winner is
//! *opened* by the handshake and an exchange of `Hello` messages, which makes the peer drop the old
//! link. Third, it *carries* the session's messages.
//!
//! The driver passes one input, drains the outputs, and waits for the deadline or the next input.

mod attempts;
mod dial;
mod probation;
mod refusal;
mod rest;
mod search;
mod self_test;
mod slots;
mod timers;
mod watch;

use std::collections::{BTreeMap, BTreeSet};

use zmesh_gossip::{Member, NodeId, State};

use self::attempts::Outputs;
pub use self::attempts::{Attempt, Failure, Output, Route};
use self::dial::Dial;
pub use self::rest::{Beat, Rest, RestContext};
use self::search::Relays;
use self::self_test::SelfTest;
use self::slots::{Load, Need};
pub use self::timers::{FIRST_REDIAL_PAUSE as FIRST_PAUSE, MAX_REDIAL_PAUSE as LAST_PAUSE};
use self::watch::Watch;
use crate::core::Core;
use crate::life::Reach;
use crate::mesh::{Instance, Mesh, Standing, Time};
use crate::wire::Hello;

/// The number of the optional field that pads a dialing node's `Hello` beyond one Ethernet packet.
/// The padding tests whether the path carries full-size packets.
const PADDING_FIELD: u16 = 2;

/// The length of the padding in a `Hello` or a ping. It fills an Ethernet packet, to test whether
/// the path carries full-size packets.
pub const PADDING_BYTES: usize = 1500;

/// The name and addresses of a process that this node dials.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Target {
    /// The name of the peer's node.
    pub name: String,
    /// `host:port` of the peer's link port.
    pub address: String,
    /// The `host:port` at which the peer serves clients and HTTP.
    pub client: String,
}

/// Keeps a link to every live member. It also dials a process that is reported dead while its
/// session lasts or its gossip still arrives, because the report may be wrong.
///
/// Invariant: a relayed route needs two working direct links, from this node to the relay and from
/// the relay to the peer. So no route has more than one relay.
#[derive(Debug)]
pub struct Dialing {
    me: NodeId,
    /// The `host:port` at which this node accepts links from its peers.
    address: String,
    dials: BTreeMap<Instance, Dial>,
    /// The instance ids of the peers whose gossip still arrives, although their links are broken.
    unlinked: BTreeSet<u64>,
    /// The test in which this node connects to itself through a member. `None` until gossip has
    /// reported this node's own address.
    test: Option<SelfTest>,
    /// The member that most recently became the relay of a link to any peer. Later searches for a
    /// relay try it first.
    last_relay: Option<Instance>,
    load: Load,
    watch: Watch,
    /// The peers whose links must stay awake as a sign of life, because they or this node receive
    /// no gossip.
    deaf: BTreeSet<Instance>,
    /// The peers whose resting links must be pinged now.
    ping_due: BTreeSet<Instance>,
    outputs: Outputs,
    due_at: Time,
}

impl Dialing {
    /// Creates the dialing state of the node `me`, without any peers to dial yet.
    pub fn new(me: NodeId) -> Self {
        Self {
            me,
            address: String::new(),
            dials: BTreeMap::new(),
            unlinked: BTreeSet::new(),
            test: None,
            last_relay: None,
            load: Load::default(),
            watch: Watch::default(),
            deaf: BTreeSet::new(),
            ping_due: BTreeSet::new(),
            outputs: Outputs::default(),
            due_at: Time::MAX,
        }
    }

    /// Updates which peers are dialed, and at which addresses, from gossip's new list of members.
    /// Pass that list to the core first.
    pub fn handle_members<'a>(
        &mut self,
        members: impl Iterator<Item = &'a Member> + Clone,
        has_session: impl Fn(Instance) -> bool,
        now: Time,
    ) {
        let own = members.clone().find(|it| it.id == self.me);
        if let Some(own) = own.filter(|it| it.link != self.address) {
            // This node has a new address. Restart the self-test and all links, because connections
            // from the old address get no more answers.
            self.address.clone_from(&own.link);
            let new = SelfTest::new(Instance(own.nonce), Target::of(own));
            if let Some(mut old) = self.test.replace(new) {
                old.stop(&mut self.outputs);
            }
            for dial in self.dials.values_mut() {
                dial.restart(dial.target().clone(), &mut self.outputs, now);
            }
        }
        let is_deaf = own.is_some_and(Member::is_deaf);
        let deaf = members.clone().filter(|it| is_deaf || it.is_deaf());
        self.deaf = deaf.map(|it| Instance(it.nonce)).collect();

        let mut listed = BTreeSet::new();
        for member in members.filter(|it| it.id != self.me) {
            let peer = Instance(member.nonce);
            if !member.is_live() && !has_session(peer) && !self.unlinked.contains(&peer.0) {
                continue;
            }
            listed.insert(peer);
            let new = || Dial::new(peer, Target::of(member), now);
            let dial = self.dials.entry(peer).or_insert_with(new);
            if dial.target().address != member.link {
                dial.restart(Target::of(member), &mut self.outputs, now);
            }
            dial.set_state(member.state, now);
        }
        self.dials.retain(|peer, dial| {
            match (listed.contains(peer), has_session(*peer)) {
                (true, _) => {}
                // Gossip no longer lists this process, only a newer one of the same node. Keep
                // dialing it while its session lasts, to find out whether it has really ended.
                (false, true) => dial.set_state(State::Dead, now),
                (false, false) => {
                    dial.close(&mut self.outputs);
                    return false;
                }
            }
            true
        });
        let names: BTreeSet<_> = self.dials.values().map(|it| &it.target().name).collect();
        self.load.set_nodes(names.len());
        self.outputs.set_limits(self.load.limits(now));
        for peer in Vec::from_iter(self.peers()) {
            self.update_dial(peer, now, |_, _| {});
        }
    }

    /// Runs the self-test while the link to any peer is missing, and returns the result so far.
    /// Call it on each tick of the core. `unlinked` has the instance ids of the peers whose gossip
    /// arrives although their links are broken.
    pub fn review(&mut self, mesh: &Mesh, unlinked: BTreeSet<u64>, now: Time) -> Reach {
        self.load.note_tick(now);
        self.outputs.set_limits(self.load.limits(now));
        self.review_rests(mesh.me(), now);

        self.unlinked = unlinked;
        let unlinked: BTreeSet<_> = self.unlinked.iter().copied().map(Instance).collect();
        let is_dead = |it: &Instance| mesh.state_of(*it).standing() == Standing::Dead;
        let is_alive = |it: u64| mesh.is_live(Instance(it));
        let lacks_link =
            unlinked.iter().any(is_dead) || mesh.broken_links(now).into_iter().any(is_alive);
        let is_starved = self.load.is_starved(now);

        let mut failing_since = None;
        if let Some(test) = &mut self.test {
            let may_run = !is_starved || test.failing_since().is_some();
            if lacks_link && may_run {
                let relays = self
                    .dials
                    .iter()
                    .filter(|(_, dial)| dial.route() == Some(Route::Direct))
                    .map(|(peer, _)| *peer)
                    .collect();
                test.run(relays, &mut self.outputs, now);
            } else {
                test.stop(&mut self.outputs);
            }
            failing_since = test.failing_since();
        }
        Reach {
            unlinked,
            failing_since,
        }
    }

    /// Notes for which peers messages wait, so that their attempts get slots first. Call it on each
    /// tick of the core.
    pub fn note_backlogs(&mut self, has_backlog: impl Fn(Instance) -> bool) {
        let need = |(peer, dial): (&Instance, &Dial)| {
            let need = if dial.is_dead() {
                Need::Dead
            } else if has_backlog(*peer) {
                Need::Backlog
            } else {
                Need::Idle
            };
            (*peer, need)
        };
        self.outputs.set_needs(self.dials.iter().map(need));
    }

    fn review_rests(&mut self, me: Instance, now: Time) {
        if self.watch.review(me, &self.dials, now) {
            self.ping_due = self.peers().collect();
        }
        let is_resting = |peer: &Instance| self.dials.get(peer).is_some_and(Dial::is_resting);
        self.ping_due.retain(is_resting);
        self.watch.substitute(me, &self.dials, &self.ping_due, now);
    }

    /// The peers whose dialed links rest, but must be pinged or woken now. Their
    /// [`Rest::handle_tick`] should run at once. Call it after [`Dialing::review`].
    pub fn links_to_wake(&self, core: &Core) -> impl Iterator<Item = Instance> {
        self.dials
            .iter()
            .filter(|(_, dial)| dial.is_resting())
            .map(|(peer, _)| *peer)
            .filter(|peer| self.must_ping(*peer) || !self.may_rest(*peer, core))
    }

    /// Whether the link to `peer` has no unacked data, and nothing needs its pings.
    fn may_rest(&self, peer: Instance, core: &Core) -> bool {
        self.watch.may_rest(peer)
            && !self.deaf.contains(&peer)
            && self.dials.get(&peer).is_some_and(Dial::may_rest)
            && core.is_idle_with(peer)
    }

    fn must_ping(&self, peer: Instance) -> bool {
        self.ping_due.contains(&peer)
    }

    /// Notes that the link dialed to `peer` begins to rest (`until` is `None`), or that its rest
    /// ends at `until`.
    fn handle_rest(&mut self, peer: Instance, until: Option<Time>, now: Time) {
        self.ping_due.remove(&peer);
        self.update_dial(peer, now, |dial, _| dial.set_rest(until));
    }

    /// The instance ids of the peers whose gossip arrives although their links are broken, as last
    /// passed to [`Dialing::review`].
    pub fn unlinked(&self) -> &BTreeSet<u64> {
        &self.unlinked
    }

    /// Whether the driver must pad the pings on all dialed links to a full network packet. That is
    /// so while some link is missing, because the network may be dropping full-size packets. With
    /// small pings alone, idle links with the same fault would look healthy to gossip.
    pub fn doubts_links(&self) -> bool {
        self.test.as_ref().is_some_and(SelfTest::is_running)
    }

    /// Handles the arrival of the peer's first bytes on a connection attempt, which shows that the
    /// attempt's route works.
    pub fn handle_reached(&mut self, attempt: Attempt, now: Time) {
        if let Some(test) = self.test.as_mut().filter(|it| it.me == attempt.peer()) {
            return test.handle_reached(attempt, &mut self.outputs);
        }
        self.update_dial(attempt.peer(), now, |dial, outputs| {
            dial.handle_reached(attempt, outputs, now);
        });
    }

    /// Handles the success of a connection attempt: the expected process has answered this node's
    /// `Hello`.
    pub fn handle_opened(&mut self, attempt: Attempt, now: Time) {
        if let Some(test) = self.test.as_mut().filter(|it| it.me == attempt.peer()) {
            return test.handle_opened(attempt, &mut self.outputs, now);
        }

        self.outputs.note_opened(attempt);
        self.update_dial(attempt.peer(), now, |dial, outputs| {
            dial.handle_opened(attempt, outputs, now);
        });

        match attempt.route() {
            Route::Through(relay) => self.last_relay = Some(relay),
            // Speed up the running searches for relays to other peers. The newly linked peer can
            // now be a relay, and may reach nodes that no other member reaches.
            Route::Direct => {
                for dial in self.dials.values_mut() {
                    dial.hurry(now);
                    self.due_at = self.due_at.min(dial.deadline());
                }
            }
        }
    }

    /// Handles the failure of a dialed connection, whether it was still connecting, in its
    /// handshake, or already serving as the link.
    pub fn handle_failed(&mut self, attempt: Attempt, failure: Failure, now: Time) {
        if let Some(test) = self.test.as_mut().filter(|it| it.me == attempt.peer()) {
            return test.handle_failed(attempt, failure);
        }
        self.outputs.note_failed(attempt);
        self.update_dial(attempt.peer(), now, |dial, outputs| {
            dial.handle_failed(attempt, failure, outputs, now);
        });
    }

    /// Notes that an ack or a PONG has arrived on the link dialed to `peer`, so that link works in
    /// both directions. Returns `true` in the rare case that this ends a search for a relay. The
    /// driver must then poll the outputs and the deadline again.
    pub fn handle_answer(&mut self, peer: Instance, now: Time) -> bool {
        let Some(dial) = self.dials.get_mut(&peer) else {
            return false;
        };

        let was_overdue = dial.note_answer(now);
        if was_overdue {
            self.update_dial(peer, now, Dial::end_search);
        }
        was_overdue
    }

    /// Notes the route by which `peer` has dialed this node. If the peer used a relay, this node
    /// prefers the same relay for its own link, because it probably works both ways.
    pub fn handle_accepted(&mut self, peer: Instance, route: Route, now: Time) {
        if let Route::Through(relay) = route {
            self.update_dial(peer, now, |dial, _| dial.prefer(relay, now));
        }
    }

    /// Starts the connection attempts and the searches for relays that are due.
    pub fn handle_timeout(&mut self, now: Time) {
        if now < self.due_at {
            return;
        }
        let due = self.dials.iter().filter(|(_, it)| it.deadline() <= now);
        for peer in due.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.update_dial(peer, now, |_, _| {});
        }
        let deadlines = self.dials.values().map(Dial::deadline);
        let next_slot_at = self.outputs.admit(self.last_relay, now);
        self.due_at = deadlines.fold(next_slot_at, Time::min);
    }

    /// When [`Dialing::handle_timeout`] is due.
    pub fn next_deadline(&self) -> Time {
        self.due_at
    }

    /// Whether an instruction for the driver waits.
    pub fn has_output(&self) -> bool {
        !self.outputs.is_empty()
    }

    /// Takes the next instruction for the driver, which must execute it before it takes another.
    pub fn poll_output(&mut self, mesh: &Mesh) -> Option<Output> {
        // Do not report a peer as `Gone` while bytes from it still arrive. Its process is running,
        // even if its address refuses connections.
        std::iter::from_fn(|| self.outputs.pop())
            .find(|it| !matches!(it, Output::Gone(peer) if mesh.is_answering(*peer)))
    }

    /// The name and addresses of a dialed peer, or those of this process for the self-test.
    pub fn target(&self, peer: Instance) -> Option<&Target> {
        if let Some(dial) = self.dials.get(&peer) {
            return Some(dial.target());
        }

        match &self.test {
            Some(test) if test.me == peer => Some(&test.target),
            _ => None,
        }
    }

    /// All peers to which this node has dialed a link, or is trying to.
    pub fn peers(&self) -> impl Iterator<Item = Instance> {
        self.dials.keys().copied()
    }

    /// The member that relays the link to a peer, if one does.
    pub fn relay_of(&self, peer: Instance) -> Option<Instance> {
        self.dials.get(&peer)?.route()?.relay()
    }

    /// Whether this node can relay other members' connections to `peer`, which needs a working
    /// direct link to that peer.
    pub fn relays_to(&self, peer: Instance, now: Time) -> bool {
        self.dials
            .get(&peer)
            .is_some_and(|it| it.works_directly(now))
    }

    fn update_dial(
        &mut self,
        peer: Instance,
        now: Time,
        change: impl FnOnce(&mut Dial, &mut Outputs),
    ) {
        let Some(mut dial) = self.dials.remove(&peer) else {
            return;
        };

        change(&mut dial, &mut self.outputs);
        let usable = || {
            self.dials
                .iter()
                .filter(|(_, it)| it.works_directly(now))
                .map(|(relay, _)| *relay)
                .collect()
        };
        let relays = Relays {
            usable: &usable,
            proven: self.last_relay,
            offset: usize::from(self.me.0[0] ^ peer.0 as u8),
        };
        dial.advance(relays, &mut self.outputs, now);

        let next_slot_at = self.outputs.admit(self.last_relay, now);
        self.due_at = self.due_at.min(dial.deadline()).min(next_slot_at);
        self.dials.insert(peer, dial);
    }
}

/// Pads a dialing node's `Hello` beyond one network packet, so that no link opens on a path that
/// drops full-size packets.
pub fn pad(mut hello: Hello) -> Hello {
    let padding = vec![0; PADDING_BYTES];
    hello.more.fields.insert(PADDING_FIELD, padding);
    hello
}

impl Target {
    fn of(member: &Member) -> Self {
        Self {
            name: member.name.clone(),
            address: member.link.clone(),
            client: member.client.clone(),
        }
    }
}
