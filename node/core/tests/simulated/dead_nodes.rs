//! Nothing waits for a node that is reported dead, or that nobody can link to.

mod draining;
mod revived;
mod unlinked;

use std::collections::BTreeSet;

use zmesh_core::core::{ClientKind, Core, Input, Rules};
use zmesh_core::disk::Rows;
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::output::Output;
use zmesh_core::pubsub::DropReason::{self, InterestUnknown};
use zmesh_core::settings::{QueuePolicy, QueueRule, TopicOrder, TopicRule};
use zmesh_gossip::{Role, Standby};

use crate::mesh::{Mesh, START};
use crate::support::{member, plain_rules, topology, wide_limits};

const LIVING: [u64; 3] = [1, 2, 3];
const ALL: [u64; 4] = [1, 2, 3, 4];
const BAD: u64 = 4;

const WRITER: ClientId = ClientId(1);
const READER: ClientId = ClientId(2);

/// Topics without an order, with one order, and with values.
const KINDS: [&str; 3] = ["P.", "O.", "V."];

/// Enough for each node to own some of them.
const TOPICS: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    CutOff,
    /// It is reported dead, but can dial out.
    OneWay,
    /// It can dial out, and has announced that nobody can link to it.
    ClosedPort,
}

const FAULTS: [Fault; 3] = [Fault::CutOff, Fault::OneWay, Fault::ClosedPort];

struct World {
    mesh: Mesh<Core>,
    fault: Option<Fault>,
}

fn new_core(me: Instance, has_disk: bool) -> Core {
    let rule = |prefix, keep| TopicRule {
        keep,
        order: TopicOrder::Topic,
        ..TopicRule::new(prefix)
    };
    let block = QueueRule {
        prefix: "B.".into(),
        bytes: Some(1),
        policy: QueuePolicy::Block,
    };
    let rules = Rules {
        topics: &[rule("O.", 0), rule("V.", 1)],
        queue_rules: &[block],
        ..plain_rules(&wide_limits())
    };
    let mut core = Core::new(me, wide_limits(), START);
    core.handle(Input::Clock(START), START);
    core.handle(Input::Rules(rules), START);
    if has_disk {
        core.open_disk(Rows::default(), START);
    }
    core
}

impl World {
    fn new() -> Self {
        Self::of(&ALL, false)
    }

    fn of(nodes: &[u64], has_disks: bool) -> Self {
        let mut mesh = Mesh::apart(4, START, move |it| new_core(it, has_disks));
        mesh.nodes.retain(|it, _| nodes.contains(it));
        let mut world = Self { mesh, fault: None };
        world.view(nodes, nodes);
        world.pass(500);
        nodes.iter().for_each(|it| world.join(*it));
        world.pass(1000);
        world
    }

    fn join(&mut self, node: u64) {
        self.mesh.input(node, Input::Joined);
        self.mesh.open(node, WRITER, ClientKind::Dealer);
        self.mesh.open(node, READER, ClientKind::Subscriber);
    }

    /// Gives these nodes a view of each other.
    fn view(&mut self, nodes: &[u64], owners: &[u64]) {
        let is_closed = self.fault == Some(Fault::ClosedPort);
        let here = BTreeSet::from_iter(nodes.iter().copied().chain(is_closed.then_some(BAD)));
        for node in nodes {
            let mut view = topology(*node, &here, &owners.iter().copied().collect());
            view.record = member(*node).encode().into();
            view.dead
                .extend((!here.contains(&BAD)).then_some(Instance(BAD)));
            if let Some(bad) = view.peers.iter_mut().find(|it| it.instance.0 == BAD) {
                let mut record = member(BAD);
                record.set_role(Role::new(
                    !is_closed,
                    is_closed.then_some(Standby::Unreachable),
                    0,
                ));
                bad.record = record.encode().into();
            }
            self.mesh.input(*node, Input::Topology(view));
        }
    }

    fn fail(&mut self, fault: Fault) {
        self.fault = Some(fault);
        for node in LIVING {
            self.mesh.cut((node, BAD), Time::MAX);
            match fault {
                Fault::CutOff => self.mesh.cut((BAD, node), Time::MAX),
                Fault::OneWay => {}
                Fault::ClosedPort => self.mesh.input(node, Input::LinkRefused(Instance(BAD))),
            }
        }
        let living = Vec::from_iter(self.mesh.ids().into_iter().filter(|it| *it != BAD));
        self.pass(1500);
        self.view(&living, &living);
        self.pass(500);
    }

    fn heal(&mut self) {
        self.fault = None;
        self.mesh.cuts.clear();
        self.view(&ALL, &ALL);
        self.pass(4000);
    }

    fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 50 {
            self.mesh.wait(Time::from_millis(50));
            (0..10).for_each(|_| self.mesh.move_links());
            for (from, to) in self.mesh.pairs() {
                if self.mesh.is_up((from, to)) {
                    self.mesh.input(to, Input::LinkReceived(Instance(from)));
                }
            }
            for (node, output) in std::mem::take(&mut self.mesh.outputs) {
                if output == Output::Disk && self.mesh.at(node, Core::take_batch).is_some() {
                    self.mesh.at(node, Core::handle_synced);
                }
            }
        }
    }

    /// Returns whether the subscription is ready soon, and how many values came before.
    fn subscribe(&mut self, node: u64, prefix: &str) -> (bool, usize) {
        self.mesh.subscribe(node, READER, b"$zmesh.ready");
        self.mesh.subscribe(node, READER, prefix.as_bytes());
        self.pass(200);
        let read = self.mesh.read(node, READER);
        let ready = read.iter().position(|it| it[0] == b"$zmesh.ready");
        (ready.is_some(), ready.unwrap_or(read.len()))
    }

    fn send(&mut self, node: u64, kind: &str, value: u8) {
        for topic in (0..TOPICS).map(|it| format!("{kind}{it}")) {
            let id = format!("{topic} {value}");
            let frames: [&[u8]; 4] = [b"$zmesh.publish", id.as_bytes(), topic.as_bytes(), &[value]];
            self.mesh.send_frames(node, WRITER, &frames);
        }
    }

    /// Publishes on each topic, and expects prompt acks for this many receivers.
    #[track_caller]
    fn publish(&mut self, node: u64, kind: &str, value: u8, receivers: u8) {
        self.send(node, kind, value);
        self.pass(750);
        let acks = self.mesh.read(node, WRITER).into_iter();
        let acks = acks.filter(|it| it[0] == b"$zmesh.published" && it[2] == [b'0' + receivers]);
        assert_eq!(acks.count(), TOPICS, "{kind} {:?}", self.fault);
    }

    /// Expects that a subscriber gets these values on each topic.
    #[track_caller]
    fn expect(&mut self, node: u64, kind: &str, values: &[u8]) {
        let read = self.mesh.read(node, READER);
        for topic in (0..TOPICS).map(|it| format!("{kind}{it}")) {
            let those = read.iter().filter(|it| it[0] == topic.as_bytes());
            let those = Vec::from_iter(those.map(|it| it[1][0]));
            assert_eq!(those, values, "{topic}");
        }
    }

    fn dropped(&self, node: u64, reason: DropReason) -> usize {
        let stats = self.mesh.nodes[&node].router().stats();
        assert_eq!(stats.unaccounted(), [0; 3]);
        stats.dropped[reason as usize] as usize
    }
}

#[test]
fn acks_do_not_wait_and_the_node_gets_everything_in_order_when_it_returns() {
    for (fault, kind) in FAULTS
        .into_iter()
        .flat_map(|it| KINDS.map(|kind| (it, kind)))
    {
        let mut world = World::new();
        world.subscribe(BAD, kind);
        world.subscribe(2, kind);
        world.fail(fault);
        world.publish(1, kind, 1, 1);
        world.view(&LIVING, &[2, 3]);
        world.publish(1, kind, 2, 1);
        // The new owners reach it before the former one does.
        world.mesh.cuts.retain(|ends, _| *ends == (1, BAD));
        world.pass(500);
        world.heal();
        world.publish(1, kind, 3, 2);
        world.expect(2, kind, &[1, 2, 3]);
        world.expect(BAD, kind, &[1, 2, 3]);
    }
}

#[test]
fn ordered_messages_that_their_origin_has_no_room_to_keep_are_counted() {
    let mut world = World::new();
    world.subscribe(BAD, "O.");
    world.fail(Fault::CutOff);
    // Each owner has room for its share of them.
    for topic in (0..TOPICS).map(|it| format!("O.{it}")) {
        let frames: [&[u8]; 4] = [
            b"$zmesh.publish",
            topic.as_bytes(),
            topic.as_bytes(),
            &[1; 30_000],
        ];
        world.mesh.send_frames(1, WRITER, &frames);
    }
    world.pass(750);
    assert_eq!(world.mesh.read(1, WRITER).len(), TOPICS);
    world.view(&LIVING, &[1]);
    world.publish(1, "O.", 2, 0);
    world.mesh.cuts.retain(|ends, _| *ends != (1, BAD));
    world.pass(500);
    world.heal();
    let reasons = [
        DropReason::Unreachable,
        DropReason::PassedOver,
        InterestUnknown,
    ];
    let counted = LIVING.map(|node| reasons.map(|it| world.dropped(node, it)));
    let counted: usize = counted.as_flattened().iter().sum();
    assert!(world.mesh.read(BAD, READER).len() + counted >= 2 * TOPICS);
}

#[test]
fn values_and_their_outdated_resends_are_acked_with_and_without_disks() {
    for has_disks in [false, true] {
        let mut world = World::of(&ALL, has_disks);
        world.subscribe(BAD, "V.");
        world.fail(Fault::CutOff);
        for value in [1, 2, 1] {
            world.publish(1, "V.", value, 0);
        }
    }
}

#[test]
fn a_new_subscriber_is_ready_with_its_first_values() {
    for fault in FAULTS {
        let mut world = World::new();
        world.publish(1, "V.", 1, 0);
        world.fail(fault);
        assert_eq!(world.subscribe(2, "V."), (true, TOPICS), "{fault:?}");
    }
}

#[test]
fn a_node_joins_and_acks_without_the_dead_one_and_counts_drops_only_if_it_returns() {
    for ms in [0, 25_000] {
        let mut world = World::of(&[1, 2, BAD], false);
        world.subscribe(BAD, "P.");
        world.fail(Fault::CutOff);
        world.mesh.start(3);
        world.view(&LIVING, &[1, 2]);
        world.pass(200);
        assert!(world.mesh.at(3, |it, now| it.router().may_join(now)));
        world.join(3);
        world.publish(3, "P.", 1, 0);
        world.pass(ms);
        assert_eq!(world.dropped(3, InterestUnknown), 0);
        world.heal();
        assert_eq!(world.dropped(3, InterestUnknown), TOPICS);
    }
}

#[test]
fn a_node_that_only_dials_out_gets_no_new_session() {
    for fault in [Fault::OneWay, Fault::ClosedPort] {
        let mut world = World::new();
        world.fail(fault);
        world.pass(20_000);
        world.subscribe(BAD, "P.");
        assert!(!world.mesh.nodes[&1].sessions().has_member(Instance(BAD)));
        world.publish(1, "P.", 1, 0);
    }
}

#[test]
fn a_full_queue_blocks_publishers_only_while_its_node_lives() {
    for fault in FAULTS {
        let mut world = World::new();
        let may_read = |it: &mut World| it.mesh.at(1, |it, _| it.may_read(WRITER));
        world.subscribe(BAD, "B.");
        world.publish(1, "B.", 1, 1);
        assert!(!may_read(&mut world));
        world.fail(fault);
        assert!(may_read(&mut world), "{fault:?}");
        world.heal();
        assert!(!may_read(&mut world), "{fault:?}");
    }
}

#[test]
fn a_named_subscriber_moves_away_from_a_node_that_only_dials_out() {
    for fault in [Fault::OneWay, Fault::ClosedPort] {
        let mut world = World::new();
        for node in [BAD, 2] {
            world.mesh.subscribe(node, READER, b"$zmesh.client.reader");
            world.subscribe(node, "P.");
            world.pass(2000);
        }
        world.publish(1, "P.", 1, 2);
        world.expect(2, "P.", &[]);
        world.fail(fault);
        world.publish(1, "P.", 2, 1);
        world.expect(2, "P.", &[1, 2]);
    }
}

#[test]
fn a_paused_node_holds_messages_until_it_has_the_new_subscriptions() {
    for ms in [900, 25_000] {
        let mut world = World::new();
        world.publish(BAD, "P.", 1, 0);
        world.mesh.cut_off(BAD, &LIVING, Time::MAX);
        let paused = world.mesh.nodes.remove(&BAD).unwrap();
        world.pass(ms + 300);
        world.view(&LIVING, &LIVING);
        assert_eq!(world.subscribe(2, "P."), (true, 0));
        world.mesh.nodes.insert(BAD, paused);
        world.send(BAD, "P.", 2);
        world.heal();
        world.expect(2, "P.", &[2]);
        assert_eq!(world.dropped(BAD, InterestUnknown), 0);
    }
}

#[test]
fn a_node_that_was_paused_while_it_joined_waits_for_the_new_subscriptions() {
    let mut world = World::of(&LIVING, false);
    world.mesh.start(BAD);
    world.view(&ALL, &LIVING);
    world.pass(500);
    world.mesh.cut_off(BAD, &LIVING, Time::MAX);
    let paused = world.mesh.nodes.remove(&BAD).unwrap();
    world.pass(3000);
    world.view(&LIVING, &LIVING);
    assert_eq!(world.subscribe(2, "P."), (true, 0));
    world.mesh.nodes.insert(BAD, paused);
    world.pass(200);
    world.join(BAD);
    world.send(BAD, "P.", 1);
    world.heal();
    world.expect(2, "P.", &[1]);
}

#[test]
fn what_new_subscribers_miss_from_a_node_that_was_cut_off_is_counted() {
    for ms in [0, 25_000] {
        let mut world = World::new();
        world.fail(Fault::CutOff);
        world.publish(BAD, "P.", 1, 0);
        world.pass(ms + 500);
        world.subscribe(2, "P.");
        world.publish(BAD, "P.", 2, 0);
        world.heal();
        world.publish(BAD, "P.", 3, 1);
        world.expect(2, "P.", &[3]);
        assert_eq!(world.dropped(BAD, InterestUnknown), TOPICS);
    }
}

#[test]
fn what_a_forgotten_node_has_missed_is_counted_when_it_returns() {
    let mut world = World::new();
    world.subscribe(BAD, "P.");
    world.fail(Fault::CutOff);
    world.publish(1, "P.", 1, 0);
    world.pass(20_000);
    world.publish(1, "P.", 2, 0);
    assert_eq!(world.dropped(1, DropReason::Unreachable), TOPICS);
    assert_eq!(world.dropped(1, InterestUnknown), 0);
    world.heal();
    assert_eq!(world.dropped(1, InterestUnknown), TOPICS);
}

#[test]
fn a_closed_port_does_not_confirm_the_death_of_a_node_that_has_announced_it() {
    let mut world = World::new();
    world.subscribe(BAD, "P.");
    world.fail(Fault::ClosedPort);
    world.publish(1, "P.", 1, 0);
    world.fail(Fault::CutOff);
    world.heal();
    world.expect(BAD, "P.", &[1]);
}

#[test]
fn a_node_that_the_subscribers_node_had_not_heard_of_counts_only_what_was_missed() {
    for (has_published, is_group) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut world = World::of(&LIVING, false);
        for node in LIVING {
            let view = topology(node, &LIVING.into(), &LIVING.into());
            world.mesh.input(node, Input::Topology(view));
        }
        if is_group {
            world
                .mesh
                .send_frames(2, WRITER, &[b"$zmesh.subscribe", b"P.", b"billing", b"1"]);
            world.pass(500);
        } else {
            world.subscribe(2, "P.");
        }
        world.mesh.start(BAD);
        world.mesh.cut_off(BAD, &LIVING, Time::MAX);
        world.view(&[BAD], &[BAD]);
        world.join(BAD);
        if has_published {
            world.publish(BAD, "P.", 1, 0);
        }
        world.heal();
        world.publish(BAD, "P.", 2, 1);
        let missed = usize::from(has_published) * TOPICS;
        assert_eq!(world.dropped(BAD, InterestUnknown), missed);
    }
}

#[test]
fn nobody_waits_for_a_dead_process_that_gossip_has_replaced() {
    let mut world = World::of(&[1, 2, BAD], false);
    world.fail(Fault::CutOff);
    world.mesh.start(3);
    for node in LIVING {
        let view = topology(node, &LIVING.into(), &LIVING.into());
        world.mesh.input(node, Input::Topology(view));
    }
    world.pass(500);
    assert!(!world.mesh.nodes[&3].sessions().has_member(Instance(BAD)));
    assert_eq!(world.subscribe(1, "P."), (true, 0));
}

#[test]
fn a_pause_does_not_end_the_session_with_a_member_that_gossip_has_yet_to_report() {
    let mut world = World::of(&[1], false);
    world.mesh.start(2);
    world.mesh.view_of(2, &[1, 2][..], &[1]);
    world.pass(500);
    world.join(2);
    assert_eq!(world.subscribe(2, "P."), (true, 0));
    world.mesh.wait(Time::from_secs(7));
    world.send(1, "P.", 1);
    world.view(&[1, 2], &[1]);
    world.pass(4000);
    world.expect(2, "P.", &[1]);
}
