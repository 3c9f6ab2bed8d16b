//! What a change of the members costs, and that it hides no value in a large mesh.

mod budgets;
mod one_order;
mod overdue;
mod slow_return;
mod standby;

use std::cell::RefCell;
use std::collections::BTreeMap;

use rand::RngExt;
use zmesh_core::core::{ClientKind, Core, Input, Rules};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::settings::TopicRule;
use zmesh_core::wire::encode_carried;

use crate::each_seed;
use crate::mesh::{Ends, Mesh, START};
use crate::support::{plain_rules, wide_limits};

const CLIENT: ClientId = ClientId(1);
const SECOND: Time = Time::from_secs(1);
const TOPICS: usize = 60;

/// A message on an idle link causes four packets: itself, its ack, and TCP's ack of each.
const PACKET_BYTES: usize = 300;

/// Bytes by the kind of message.
type Costs = BTreeMap<String, usize>;

thread_local!(static COSTS: RefCell<Costs> = RefCell::default());
thread_local!(static LAST: RefCell<Option<(Ends, Time)>> = RefCell::default());

fn keeping(me: Instance) -> Core {
    let mut core = Core::new(me, wide_limits(), START);
    let topics = &[TopicRule {
        keep: 1,
        ..TopicRule::new("v")
    }];
    let rules = plain_rules(&wide_limits());
    core.handle(Input::Rules(Rules { topics, ..rules }), START);
    core.handle(Input::ClientOpened(CLIENT, ClientKind::Dealer), START);
    core
}

fn joined(seed: u64, count: u64) -> Mesh<Core> {
    let mut mesh = Mesh::of_seed(seed, count, keeping);
    mesh.accept_links();
    mesh.carry_all();
    (1..=count).for_each(|node| mesh.input(node, Input::Joined));
    mesh.pass(SECOND / 2);
    mesh
}

fn join(mesh: &mut Mesh<Core>) {
    mesh.join();
    let new = *mesh.ids().last().unwrap();
    for other in mesh.ids().into_iter().filter(|it| *it != new) {
        mesh.input(new, Input::LinkAccepted(Instance(other)));
        mesh.input(other, Input::LinkAccepted(Instance(new)));
    }
    mesh.input(new, Input::Joined);
}

/// Ends a process, and its sessions with the others.
fn end(mesh: &mut Mesh<Core>, node: u64) {
    mesh.end(node);
    for other in mesh.ids() {
        for input in [Input::LinkDown, Input::LinkClosed, Input::LinkRefused] {
            mesh.input(other, input(Instance(node)));
        }
    }
}

fn drain(mesh: &mut Mesh<Core>, node: u64) {
    mesh.leaving.insert(node);
    mesh.update_views();
    mesh.pass(SECOND / 2);
    end(mesh, node);
}

/// The messages of a change, after which each partition must have one owner.
fn costs(mesh: &mut Mesh<Core>, change: impl FnOnce(&mut Mesh<Core>)) -> Costs {
    mesh.intercept = |mesh, ends, message| {
        let debug = format!("{message:?}");
        let kind = debug.split(['(', ' ', ')']).nth(1).unwrap().to_string();
        // The question for an ack travels in the packet of the message before it, if there is one.
        let follows = LAST.replace(Some((ends, mesh.now))) == Some((ends, mesh.now));
        let mut bytes = if follows && kind == "Begin" {
            0
        } else {
            PACKET_BYTES
        };
        encode_carried(message, |slice| bytes += slice.len());
        COSTS.with_borrow_mut(|it| *it.entry(kind).or_default() += bytes);
    };
    COSTS.take();
    change(mesh);
    mesh.pass(2 * SECOND);
    let owned = mesh.nodes.values().map(|it| it.values().owned().len());
    assert_eq!(
        owned.sum::<usize>(),
        usize::from(zmesh_partition::PARTITIONS)
    );
    COSTS.take()
}

fn publish(mesh: &mut Mesh<Core>, node: u64, value: &str) {
    for number in 0..TOPICS {
        let (id, topic) = (format!("{value}{number}"), format!("v{number}"));
        let frames = ["$zmesh.publish", &id, &topic, value].map(str::as_bytes);
        mesh.send_frames(node, CLIENT, &frames);
    }
}

fn expect_acks(mesh: &mut Mesh<Core>, node: u64) {
    let answers = mesh.read(node, CLIENT);
    let acks = answers.iter().filter(|it| it[0] != b"$zmesh.error");
    assert_eq!(acks.count(), TOPICS);
}

/// A get must return this value for all topics within a time.
fn expect_values(mesh: &mut Mesh<Core>, node: u64, value: &str, within: Time) {
    mesh.send_frames(node, CLIENT, &[b"$zmesh.get", b"v"]);
    mesh.pass(within);
    let mut answers = mesh.read(node, CLIENT);
    assert_eq!(answers.pop().unwrap()[0], b"$zmesh.end");
    let current = answers.iter().filter(|it| it[2] == value.as_bytes());
    assert_eq!(current.count(), TOPICS);
}

#[test]
fn a_join_costs_in_proportion_to_the_members_and_an_end_little_for_each_pair() {
    let [few, many] = [15, 30].map(|count| {
        let mut mesh = joined(0, count - 1);
        // The periodic readings of the clock belong to no change.
        mesh.pass(SECOND);
        let [join, drain] = [costs(&mut mesh, join), costs(&mut mesh, |it| drain(it, 5))];
        // Without gossip, that end looks like a death. A second one now would leave data in doubt.
        mesh.pass(2 * SECOND);
        [join, drain, costs(&mut mesh, |it| end(it, 1))]
    });
    let total = |costs: &Costs| costs.values().sum::<usize>();
    println!("15 members: {few:?}\n30 members: {many:?}");
    assert!(total(&many[0]) < total(&few[0]) * 5 / 2);
    // All nodes get partitions, so each asks each. Their pings cost as much in a few seconds.
    for end in &many[1..] {
        assert!(total(end) < 29 * 28 * 2500);
    }
    let [few, answers] = [few[0]["Answer"] / 14, many[0]["Answer"] / 29];
    assert!(
        answers < few * 5 / 4,
        "answers list no members: {few}, {answers}"
    );
}

#[test]
fn new_owners_in_a_large_mesh_show_all_acked_values_at_once() {
    each_seed(|seed| {
        let mut mesh = joined(seed, 11);
        for value in ["first", "second"] {
            publish(&mut mesh, 11, value);
            mesh.pass(SECOND / 2);
            expect_acks(&mut mesh, 11);
            let node = Vec::from_iter(mesh.ids())[mesh.rng.random_range(0..3)];
            match mesh.rng.random_range(0..3) {
                0 => join(&mut mesh),
                1 => end(&mut mesh, node),
                _ => {
                    mesh.leaving.insert(node);
                    mesh.update_views();
                }
            }
            expect_values(&mut mesh, 11, value, 3 * SECOND);
        }
    });
}
