//! Dialing: when a link takes a relay, when it returns, and what counts as the end of a process.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_core::dialing::{Attempt, Dialing, Failure, Output, Route};
use zmesh_core::mesh::{Instance, LinkEvent, Mesh, Time};
use zmesh_gossip::{Member, State};

use crate::support::member;

const PEER: Instance = Instance(2);
const STEP: Time = Time::from_millis(10);

#[derive(Clone, Copy, PartialEq)]
enum Path {
    Drops,
    Refuses,
    /// New connections work, but the link's answers wait behind its data.
    Busy,
    /// The peer's first bytes arrive, but no hello or data gets through.
    DropsLarge,
}

/// The first of some members, and a model of its network.
struct Node {
    dialing: Dialing,
    mesh: Mesh,
    members: Vec<Member>,
    now: Time,
    /// The direct paths that are faulty.
    paths: BTreeMap<Instance, Path>,
    /// The members that have a link to the peer.
    bridges: BTreeSet<Instance>,
    /// Whether they also have links to all other members.
    bridges_to_all: bool,
    /// The members that relay no further connections.
    full: BTreeSet<Instance>,
    /// Attempts with their start, and links with their last answer.
    racing: BTreeMap<Attempt, Time>,
    links: BTreeMap<Attempt, Time>,
    outputs: Vec<Output>,
}

impl Node {
    fn new(count: u64) -> Self {
        zmesh_core::invariants::enable();
        Self {
            dialing: Dialing::new(member(1).id),
            mesh: Mesh::new(Instance(1)),
            members: (1..=count).map(member).collect(),
            now: Time::ZERO,
            paths: BTreeMap::new(),
            bridges: (3..=count).map(Instance).collect(),
            bridges_to_all: false,
            full: BTreeSet::new(),
            racing: BTreeMap::new(),
            links: BTreeMap::new(),
            outputs: Vec::new(),
        }
    }

    /// All links were up, and the path to the peer has just changed.
    fn with(count: u64, path: Path) -> Self {
        let mut node = Self::new(count);
        node.pass(1000);
        assert_eq!((node.links.len() as u64, node.asked()), (count - 1, 0));
        node.outputs.clear();
        node.paths.insert(PEER, path);
        node
    }

    /// Returns the route to the peer after so many milliseconds.
    fn pass(&mut self, millis: u64) -> Option<Route> {
        self.dialing
            .handle_members(self.members.iter(), |_| true, self.now);
        let end = self.now + Time::from_millis(millis);
        while self.now < end {
            self.now += STEP;
            self.step(self.now);
            self.dialing.handle_timeout(self.now);
            self.act(self.now);
        }
        self.link().map(Attempt::route)
    }

    fn step(&mut self, now: Time) {
        for (attempt, since) in self.racing.clone() {
            match self.path(attempt) {
                Some(Path::Drops) if now < since + Time::from_secs(5) => {}
                Some(Path::Drops) => self.fail(attempt, Failure::Other),
                Some(Path::Refuses) => self.fail(attempt, Failure::Refused),
                _ if !self.is_bridged(attempt) => self.fail(attempt, Failure::Declined),
                _ if self.meets_full_relay(attempt) => self.fail(attempt, Failure::RelayFull),
                _ => {
                    self.racing.remove(&attempt);
                    self.dialing.handle_reached(attempt, now);
                }
            }
        }
        for (link, at) in self.links.clone() {
            match self.path(link) {
                Some(Path::Refuses) => self.fail(link, Failure::Broken),
                Some(Path::Busy) => {}
                None if self.is_bridged(link) && now.subsec_nanos() == 0 => {
                    self.links.insert(link, now);
                    self.dialing.handle_answer(link.peer(), now);
                }
                _ if now >= at + Time::from_secs(4) => self.fail(link, Failure::Other),
                _ => {}
            }
        }
    }

    fn act(&mut self, now: Time) {
        while let Some(output) = self.dialing.poll_output(&self.mesh) {
            match output {
                Output::Connect(it) => assert!(self.racing.insert(it, now).is_none()),
                Output::Open { attempt, .. } => match self.path(attempt) {
                    Some(Path::DropsLarge) => self.fail(attempt, Failure::Other),
                    _ => self.dialing.handle_opened(attempt, now),
                },
                Output::Carry(new) => {
                    assert!(self.links.keys().all(|it| it.peer() != new.peer()));
                    self.links.insert(new, now);
                }
                Output::Close(it) => self.close(it),
                _ => {}
            }
            self.outputs.push(output);
        }
    }

    fn close(&mut self, attempt: Attempt) {
        self.racing.remove(&attempt);
        self.links.remove(&attempt);
    }

    fn fail(&mut self, attempt: Attempt, failure: Failure) {
        self.close(attempt);
        self.dialing.handle_failed(attempt, failure, self.now);
    }

    fn path(&self, attempt: Attempt) -> Option<Path> {
        let first = attempt.route().relay().unwrap_or(attempt.peer());
        self.paths.get(&first).copied()
    }

    fn is_bridged(&self, attempt: Attempt) -> bool {
        let relay = attempt.route().relay();
        let is_reached = attempt.peer() == PEER || self.bridges_to_all;
        relay.is_none_or(|it| is_reached && self.bridges.contains(&it))
    }

    fn meets_full_relay(&self, attempt: Attempt) -> bool {
        let relay = attempt.route().relay();
        relay.is_some_and(|it| self.full.contains(&it))
    }

    fn link(&self) -> Option<Attempt> {
        self.links.keys().copied().find(|it| it.peer() == PEER)
    }

    fn relay_after(&mut self, millis: u64) -> Option<Instance> {
        self.pass(millis)?.relay()
    }

    /// The number of requests to relays.
    fn asked(&self) -> usize {
        let asks = |it: &&Output| matches!(it, Output::Connect(it) if it.route() != Route::Direct);
        self.outputs.iter().filter(asks).count()
    }

    fn is_gone(&self) -> bool {
        self.outputs.contains(&Output::Gone(PEER))
    }
}

#[test]
fn a_cut_link_takes_a_relay_within_two_seconds_and_another_if_that_one_fails() {
    for cut in [Path::Drops, Path::Refuses] {
        for failure in [Path::Drops, Path::Refuses] {
            let mut node = Node::with(5, cut);
            let first = node.relay_after(1800).unwrap();
            assert!(!node.dialing.relays_to(PEER, node.now), "one hop at most");
            node.paths.insert(first, failure);
            assert_ne!(node.relay_after(1800).unwrap(), first);
            let link = node.link();
            node.pass(60_000);
            assert_eq!((node.link(), node.is_gone()), (link, false));
        }
    }
}

#[test]
fn a_node_that_joins_during_a_cut_takes_a_relay() {
    for cut in [Path::Drops, Path::Refuses] {
        let mut node = Node::new(3);
        node.paths.insert(PEER, cut);
        assert_eq!(node.relay_after(500), Some(Instance(3)));
        assert!(!node.is_gone());
    }
}

#[test]
fn the_only_bridge_among_fifty_members_is_found() {
    for bridge in (3..=50).map(Instance) {
        for cut in [Path::Drops, Path::Refuses] {
            let mut node = Node::with(50, cut);
            node.bridges = [bridge].into();
            assert_eq!(node.relay_after(4800), Some(bridge));
            assert!(!node.is_gone());
        }
        let mut node = Node::with(50, Path::Drops);
        node.bridges = [bridge].into();
        node.dialing
            .handle_accepted(PEER, Route::Through(bridge), node.now);
        assert_eq!(node.relay_after(1800), Some(bridge), "the peer's own relay");
    }
}

#[test]
fn a_node_among_250_members_limits_its_attempts_and_silent_hosts_hold_no_link_up() {
    let mut node = Node::new(250);
    node.paths
        .extend((2..=150).map(|it| (Instance(it), Path::Drops)));
    node.bridges.clear();
    for _ in 0..20 {
        node.outputs.clear();
        node.pass(1000);
        assert!(node.asked() <= 2 * 32, "{}", node.asked());
        let new = node
            .racing
            .iter()
            .filter(|it| *it.1 + Time::from_secs(1) > node.now + STEP);
        assert!(new.filter(|it| it.0.route() == Route::Direct).count() <= 64);
        if node.now >= Time::from_secs(3) {
            let direct = node.links.keys().filter(|it| it.route() == Route::Direct);
            assert_eq!(direct.count(), 100);
        }
    }
}

#[test]
fn a_node_that_lags_asks_hardly_any_relay_in_a_large_mesh() {
    let asked = |members, tick_ms| {
        let mut node = Node::with(members, Path::Drops);
        node.bridges.clear();
        for _ in 0..3000 / tick_ms {
            node.pass(tick_ms);
            node.dialing.review(&node.mesh, BTreeSet::new(), node.now);
        }
        node.asked()
    };
    assert!(asked(21, 500) <= 4 && asked(21, 250) > 10);
    assert_eq!(asked(20, 500), asked(20, 250));
}

#[test]
fn a_link_with_a_backlog_takes_a_relay_first_when_many_links_fail() {
    let last = Instance(150);
    let relayed_after = |has_backlog: bool| {
        let mut node = Node::with(250, Path::Drops);
        node.paths
            .extend((3..=last.0).map(|it| (Instance(it), Path::Drops)));
        node.bridges = (151..=250).map(Instance).collect();
        node.bridges_to_all = true;
        node.dialing
            .note_backlogs(|peer| has_backlog && peer == last);
        while node.dialing.relay_of(last).is_none() {
            assert!(node.now < Time::from_secs(7));
            node.pass(10);
        }
        node.now - Time::from_secs(1)
    };
    let [urgent, idle] = [true, false].map(relayed_after);
    assert!(
        urgent < Time::from_secs(3) && urgent < idle,
        "{urgent:?} {idle:?}"
    );
}

#[test]
fn many_killed_processes_are_all_reported_without_waiting_for_slots() {
    let mut node = Node::with(250, Path::Refuses);
    node.bridges.clear();
    for peer in 2..=84 {
        node.paths.insert(Instance(peer), Path::Refuses);
        node.members[peer as usize - 1].state = State::Dead;
    }
    node.pass(1000);
    assert!((2..=84).all(|it| node.outputs.contains(&Output::Gone(Instance(it)))));
}

#[test]
fn a_route_that_answers_but_opens_no_link_is_replaced_until_it_works() {
    let mut node = Node::with(3, Path::DropsLarge);
    assert_eq!(node.relay_after(5000), Some(Instance(3)));
    let link = node.link();
    node.pass(60_000);
    assert_eq!((node.link(), node.is_gone()), (link, false));
    node.paths.clear();
    assert_eq!(node.pass(7000), Some(Route::Direct));
}

#[test]
fn a_busy_link_is_kept() {
    let mut node = Node::with(5, Path::Busy);
    let link = node.link();
    node.pass(60_000);
    assert_eq!((node.link(), node.asked()), (link, 0));
}

#[test]
fn the_direct_link_returns_later_each_time_that_it_fails_again() {
    let mut node = Node::with(3, Path::Refuses);
    for (steady, wait) in [(0, 4), (0, 8), (0, 16), (0, 32), (0, 64), (120, 64), (0, 4)] {
        for _ in 0..2 {
            node.paths.insert(PEER, Path::Refuses);
            node.pass(2000);
            node.paths.clear();
            assert!(node.relay_after(1000 * wait - 100).is_some());
        }
        assert_eq!(node.pass(2500 + 1000 * steady), Some(Route::Direct));
    }
}

#[test]
fn a_killed_process_is_reported_at_once_and_few_relays_are_asked() {
    for count in [2, 3, 50] {
        let mut node = Node::with(count, Path::Refuses);
        node.bridges.clear();
        node.pass(100);
        assert!(node.outputs.contains(&Output::Refused("host:2".into())));
        assert_eq!(node.is_gone(), count < 50, "whether all were asked");
        node.members[1].state = State::Suspect;
        node.pass(10);
        assert!(node.is_gone());
        node.members[1].state = State::Dead;
        node.pass(20_000);
        assert!(node.asked() <= 6, "{}", node.asked());
        node.dialing
            .handle_members(node.members.iter(), |_| false, node.now);
        assert_eq!(node.dialing.target(PEER), None);
    }
}

#[test]
fn behind_a_refusing_firewall_only_a_killed_process_counts_as_gone() {
    for fault in ["paused", "relay killed", "killed"] {
        let mut node = Node::with(3, Path::Refuses);
        let relay = node.relay_after(2000).unwrap();
        node.bridges.clear();
        match fault {
            "killed" => node.fail(node.link().unwrap(), Failure::Broken),
            "relay killed" => node.paths.extend([(relay, Path::Refuses)]),
            _ => {}
        }
        for millis in [100, 20_000] {
            node.pass(millis);
            assert_eq!(node.is_gone(), fault == "killed", "{fault}");
        }
    }
}

#[test]
fn behind_a_refusing_firewall_a_process_is_not_gone_while_its_relay_is_full() {
    let relay = Instance(3);
    // The fourth member has no link to the peer, and declines.
    for count in [3, 4] {
        let mut node = Node::with(count, Path::Refuses);
        node.bridges = [relay].into();
        assert_eq!(node.relay_after(2000), Some(relay));

        node.full.insert(relay);
        node.fail(node.link().unwrap(), Failure::Broken);
        assert_eq!(node.pass(20_000), None);
        assert!(!node.is_gone(), "{count} members");

        // The peer ends, so the relay loses its link, too.
        node.bridges.clear();
        node.pass(20_000);
        assert!(node.is_gone(), "{count} members");
    }
}

#[test]
fn a_process_that_still_sends_is_not_gone() {
    let mut node = Node::with(2, Path::Refuses);
    node.mesh.handle_link(PEER, LinkEvent::Accepted, node.now);
    node.mesh.handle_link(PEER, LinkEvent::Received, node.now);
    assert_eq!((node.pass(1000), node.is_gone()), (None, false));
}

#[test]
fn a_new_address_at_either_end_is_dialed_at_once() {
    for moved in [0, 1] {
        let mut node = Node::with(3, Path::Busy);
        let old = node.link();
        node.members[moved].link = "elsewhere:1".into();
        assert_eq!(node.pass(30), Some(Route::Direct));
        assert_ne!(node.link(), old);
        assert_eq!(
            node.dialing.target(PEER).unwrap().address,
            node.members[1].link
        );
    }
}
