//! When a node owns data: it judges its links, its disk, its weight and its recent failures.

mod drains;

use std::collections::BTreeSet;

use zmesh_core::core::{Core, Input, Rules};
use zmesh_core::disk::Rows;
use zmesh_core::life::{Connections, Event, JOIN_TIMEOUT, Life, Reach};
use zmesh_core::mesh::{Coverage, Instance, Time};
use zmesh_core::output::Output;
use zmesh_core::settings::TopicRule;
use zmesh_core::wire::mesh::{DiskNews, DiskStatus, Message};
use zmesh_core::wire::sessions::Message::Begin;
use zmesh_core::wire::{Carried, SessionEpoch, SessionSeq};
use zmesh_gossip::Standby::{self, DiskFailing, Flapping, Unreachable, Weightless};
use zmesh_gossip::{Member, Role, State};

use crate::support::{member, plain_rules, topology, wide_limits};

/// The first of some members. The others are only records and pings.
struct Node {
    core: Core,
    life: Life,
    members: Vec<Member>,
    now: Time,
    is_ready: bool,
    hears: bool,
    /// Whether the link that it dials works.
    reaches: bool,
    syncs: bool,
    is_writing: bool,
}

impl Node {
    fn new(count: u64) -> Self {
        zmesh_core::invariants::enable();
        let mut members = Vec::from_iter((1..=count).map(member));
        members[0].ready = false;
        Self {
            core: Core::new(Instance(1), wide_limits(), Time::ZERO),
            life: Life::new(false),
            members,
            now: Time::ZERO,
            is_ready: false,
            hears: true,
            reaches: true,
            syncs: true,
            is_writing: false,
        }
    }

    fn join(mut self) -> Self {
        self.pass(JOIN_TIMEOUT.as_secs() + 1);
        assert!(self.is_ready);
        self
    }

    fn publish(&mut self) {
        let those = |test: fn(&Member) -> bool| {
            BTreeSet::from_iter(self.members.iter().filter(|it| test(it)).map(|it| it.nonce))
        };
        let mut view = topology(1, &those(Member::is_live), &those(Member::in_view));
        let dead = those(|it| it.state == State::Dead).into_iter();
        view.dead = dead.map(Instance).collect();
        view.record = self.members[0].encode().into();
        for peer in &mut view.peers {
            peer.record = self.members[peer.instance.0 as usize - 1].encode().into();
        }
        self.life.handle_topology(&mut self.core, view, self.now);
    }

    /// Returns why the node is on standby afterwards.
    fn pass(&mut self, seconds: u64) -> Option<Standby> {
        for _ in 0..4 * seconds {
            self.now += Time::from_millis(250);
            self.publish();
            self.step(self.now);
        }
        let own = &self.members[0];
        assert!(!self.is_ready || own.in_view() == own.standby().is_none());
        own.standby()
    }

    fn step(&mut self, now: Time) {
        if self.reaches {
            for input in [Input::LinkUp, Input::LinkHeard] {
                self.core.handle(input(Instance(2)), now);
            }
        }
        if self.hears {
            self.core.handle(Input::LinkReceived(Instance(2)), now);
        }
        self.core.handle(Input::Timeout, now);
        while let Some(output) = self.core.poll_output() {
            if matches!(output, Output::Disk) {
                self.is_writing = self.core.take_batch(now).is_some();
            }
        }
        if self.syncs {
            self.core.handle_synced(now);
            self.is_writing = false;
        }
        let unused = |_: &Core| -> Connections { panic!("it does not drain") };
        while let Some(event) = self.life.poll(&mut self.core, unused, now) {
            self.is_ready |= event == Event::Ready;
            match event {
                Event::Role { new, .. } => self.members[0].set_role(new),
                Event::Rules => self.members[0].set_rules(self.life.rules()),
                _ => continue,
            }
            self.members[0].incarnation += 1;
        }
    }

    /// It is paused, and then refutes its death.
    fn flap(&mut self) -> Option<Standby> {
        self.now += Time::from_secs(5);
        self.members[0].incarnation += 1;
        self.pass(1)
    }
}

#[test]
fn a_node_owns_nothing_while_nobody_can_link_to_it() {
    let mut node = Node::new(3);
    node.hears = false;
    assert_eq!((node.pass(5), node.is_ready), (Some(Unreachable), false));
    assert_eq!((node.pass(60), node.is_ready), (Some(Unreachable), true));
    node.hears = true;
    assert_eq!(node.pass(1), None);
    node.hears = false;
    assert_eq!([node.pass(3), node.pass(2)], [None, Some(Unreachable)]);
    node.hears = true;
    assert_eq!([node.pass(9), node.pass(2)], [Some(Flapping), None]);
}

#[test]
fn a_node_that_fails_its_self_test_withdraws_unless_the_fault_may_be_theirs() {
    for (count, other, expected) in [
        (3, None, Some(Unreachable)),
        (3, Some(Unreachable), None),
        (2, None, None),
    ] {
        let mut node = Node::new(count).join();
        node.life.handle_reach(Reach {
            failing_since: Some(node.now),
            ..Reach::default()
        });
        assert_eq!(node.pass(3), None);
        node.members[1].set_role(Role::new(other.is_none(), other, 0));
        assert_eq!([node.pass(2), node.pass(30)], [expected; 2]);
        node.members[1].state = State::Suspect;
        assert_eq!(node.pass(1), expected, "a suspicion is no link");
        node.life.handle_reach(Reach::default());
        assert_eq!(node.pass(1), None);
    }
}

#[test]
fn new_members_that_never_had_a_link_are_not_awaited() {
    for (is_linked, expected) in [(false, Coverage::Complete), (true, Coverage::Partial)] {
        let mut node = Node::new(2).join();
        node.members.extend([member(3), member(4)]);
        node.pass(1);
        if is_linked {
            node.core.handle(Input::LinkUp(Instance(3)), node.now);
        }
        node.pass(5);
        (node.members[2].state, node.members[3].state) = (State::Dead, State::Dead);
        node.core.handle(Input::LinkDown(Instance(3)), node.now);
        node.pass(1);
        assert_eq!(node.core.mesh().coverage(), expected);
    }
}

#[test]
fn an_unreachable_node_owns_if_no_other_is_fitter() {
    let changes: [fn(&mut Member); 5] = [
        |it| it.state = State::Suspect,
        |it| it.state = State::Dead,
        |it| it.leaving = true,
        |it| it.ready = false,
        |it| it.set_role(Role::new(false, Some(Unreachable), 0)),
    ];
    for change in changes {
        let mut node = Node::new(2).join();
        node.hears = false;
        assert_eq!(node.pass(5), Some(Unreachable));
        change(&mut node.members[1]);
        assert_eq!(node.pass(1), None);
    }
}

#[test]
fn a_node_does_not_yield_to_a_single_peer_that_may_hang() {
    for (count, expected) in [(2, None), (3, Some(Unreachable))] {
        let mut node = Node::new(count).join();
        (node.hears, node.reaches) = (false, false);
        assert_eq!(node.pass(5), expected);
    }
}

#[test]
fn a_node_gossips_its_rules_until_the_link_is_up() {
    let mut node = Node::new(2);
    let rules = Rules {
        topics: &[TopicRule {
            keep: 1,
            ..TopicRule::new("S.")
        }],
        ..plain_rules(&wide_limits())
    };
    node.core.handle(Input::Rules(rules), node.now);
    node.reaches = false;
    node.pass(3);
    assert!(!node.members[0].rules().is_empty() && !node.is_ready);
    node.reaches = true;
    node.pass(1);
    assert!(node.members[0].rules().is_empty());
}

#[test]
fn a_new_role_together_with_new_rules_is_no_refuted_suspicion() {
    let mut node = Node::new(2).join();
    node.members[0].set_role(Role::new(true, None, 1));
    node.members[0].set_rules(b"rules");
    for (more, is_suspected) in [(2, false), (1, true)] {
        node.members[0].incarnation += more;
        node.publish();
        assert_eq!(node.core.mesh().was_away(), is_suspected);
    }
}

#[test]
fn a_node_with_weight_0_owns_only_as_a_last_resort() {
    let mut node = Node::new(2);
    node.life = Life::new(true);
    let mut node = node.join();
    for (other, expected) in [
        (None, Some(Weightless)),
        (Some(Weightless), None),
        (Some(Flapping), Some(Weightless)),
        (Some(DiskFailing), None),
    ] {
        node.members[1].set_role(Role::new(true, other, 0));
        assert_eq!(node.pass(1), expected, "beside {other:?}");
    }
}

/// A node with a disk, a peer that may have one, and a peer without.
fn beside_disk(has_disk: bool) -> Node {
    let mut node = Node::new(3);
    node.core.open_disk(Rows::default(), node.now);
    node.publish();
    for (peer, has_disk) in [(Instance(2), has_disk), (Instance(3), false)] {
        node.core.handle(Input::LinkAccepted(peer), node.now);
        let status = Message::Disk(DiskStatus {
            has_disk,
            is_restoring: false,
            mesh_ms: 0,
            forgotten_ms: 0,
            keeps_groups_ms: 0,
        });
        let begin = Begin {
            epoch: SessionEpoch::FIRST,
            next: SessionSeq::FIRST,
        };
        for message in [Carried::Session(begin), Carried::Mesh(status)] {
            let taken = node.core.handle_message(peer, message, node.now);
            taken.unwrap();
        }
    }
    node.join()
}

#[test]
fn a_full_node_returns_only_with_more_room_or_less_data() {
    let tell = |node: &mut Node, room_mib: u64, held_mib: u64| {
        let news = DiskNews {
            held_bytes: held_mib << 20,
            ..DiskNews::default()
        };
        let news = Carried::Mesh(Message::DiskNews(news.into()));
        node.core
            .handle_message(Instance(2), news, node.now)
            .unwrap();
        node.core.handle_room(room_mib << 20);
    };
    for (room, held, expected) in [
        (110, 50, Some(DiskFailing)),
        (130, 90, None),
        (100, 20, None),
    ] {
        let mut node = beside_disk(true);
        node.syncs = false;
        node.pass(55);
        node.core.handle_full(100 << 20, node.now).unwrap();
        tell(&mut node, 100, 90);
        assert_eq!(node.pass(10), Some(DiskFailing));
        node.syncs = true;
        assert_eq!(node.pass(30), Some(DiskFailing));
        tell(&mut node, room, held);
        assert_eq!(node.pass(3), expected);
    }
}

#[test]
fn a_disk_that_stays_full_yields_sooner_than_a_slow_one() {
    // After a single refusal, the disk may still be compacting its file.
    for (refusals, expected) in [(3, Some(DiskFailing)), (1, None), (0, None)] {
        let mut node = beside_disk(true);
        node.syncs = false;
        while !node.is_writing {
            node.pass(1);
        }
        let states = [0, 1, 2].map(|second| {
            if second < refusals {
                node.core.handle_full(100 << 20, node.now).unwrap();
            }
            node.pass(1)
        });
        assert_eq!(states, [None, None, expected]);
        assert_eq!([node.pass(6), node.pass(1)], [expected, Some(DiskFailing)]);
    }
}

#[test]
fn a_disk_fails_only_when_its_progress_ends() {
    let mut node = beside_disk(true);
    node.syncs = false;
    while !node.is_writing {
        node.pass(1);
    }
    for _ in 0..5 {
        assert_eq!(node.pass(8), None);
        node.core.handle_disk_progress(node.now);
    }
    assert_eq!([node.pass(9), node.pass(1)], [None, Some(DiskFailing)]);
}

#[test]
fn a_failing_disk_yields_only_to_two_nodes_with_a_disk_among_them() {
    for (has_disk, expected) in [(true, Some(DiskFailing)), (false, None)] {
        let mut node = beside_disk(has_disk);
        // The next batch is the header, a minute after the start.
        node.syncs = false;
        assert_eq!([node.pass(55), node.pass(10)], [None, expected]);
        for (state, expected) in [(State::Dead, None), (State::Alive, expected)] {
            node.members[2].state = state;
            assert_eq!(node.pass(1), expected);
        }
        node.syncs = true;
        assert_eq!(node.pass(1), None);
    }
}

#[test]
fn each_return_after_the_first_waits_longer_up_to_30_s() {
    let mut node = Node::new(3).join();
    assert_eq!(node.flap(), None);
    for wait in [10, 20, 30, 30] {
        assert_eq!(node.flap(), Some(Flapping));
        assert_eq!([node.pass(wait - 2), node.pass(2)], [Some(Flapping), None]);
    }
    node.now += Time::from_secs(2);
    assert_eq!(node.pass(1), None, "nobody has noticed this pause");
    node.pass(65);
    assert_eq!(node.flap(), None, "it was steady for a minute");
}

#[test]
fn a_long_cut_counts_without_a_refutation() {
    let mut node = Node::new(3).join();
    for expected in [None, Some(Flapping)] {
        node.hears = false;
        for state in [State::Dead, State::Alive] {
            node.pass(5);
            node.members[1..].iter_mut().for_each(|it| it.state = state);
        }
        node.hears = true;
        assert_eq!(node.pass(1), expected);
    }
}

#[test]
fn pauses_that_nobody_noticed_and_suspicions_without_an_absence_are_no_flapping() {
    let mut node = Node::new(3).join();
    for _ in 0..3 {
        node.now += Time::from_secs(5);
        assert_eq!(node.pass(4), None);
        node.members[0].incarnation += 1;
        assert_eq!(node.pass(1), None);
    }
}

#[test]
fn a_flapping_node_does_not_wait_while_data_lacks_a_steady_replica() {
    let changes: [fn(&mut Member); 3] = [
        |it| it.state = State::Dead,
        |it| it.leaving = true,
        |it| it.set_role(Role::new(true, None, 1)),
    ];
    for change in changes {
        let mut node = Node::new(3).join();
        assert_eq!([node.flap(), node.flap()], [None, Some(Flapping)]);
        change(&mut node.members[2]);
        assert_eq!(node.pass(1), None);
    }
}

#[test]
fn a_pause_does_not_use_up_the_wait_for_the_subscriptions_of_members() {
    let mut node = Node::new(3);
    node.pass(1);
    node.now += JOIN_TIMEOUT;
    let unused = |_: &Core| -> Connections { panic!("it does not drain") };
    while let Some(event) = node.life.poll(&mut node.core, unused, node.now) {
        assert!(!matches!(event, Event::Joined { .. }), "before any input");
    }
    node.pass(5);
    assert!(!node.is_ready);
    node.pass(6);
    assert!(node.is_ready);
}
