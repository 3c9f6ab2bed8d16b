//! The hub's limits, against packets that no sound edge sends.

use std::sync::Arc;

use serde::Serialize;
use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::ClientId;
use zmesh_core::settings::ClientRule;
use zmesh_zmtp::frames::last_frame;

use super::{Client, HUB, World};

// The numbers of the variants in docs/design/protocol.md.
pub(super) const HELLO: u8 = 0;
const REFUSED: u8 = 1;
pub(super) const PING: u8 = 3;
pub(super) const SESSION: u8 = 6;
pub(super) const ALIASES: u8 = 7;
pub(super) const OPEN: u8 = 0;
const CLOSE: u8 = 2;
const DATA: u8 = 3;
const CLOSE_FROM: u8 = 6;
pub(super) const TOPICS: u8 = 0;
const DEALER: u8 = 4;
const RETIRE: u8 = 15;

pub(super) fn send(world: &mut World, edge: Client, packet: impl Serialize) {
    let packet = last_frame(&postcard::to_vec(&packet).unwrap());
    world.mesh(HUB).send_chunk(edge.0, edge.1, &packet);
}

fn connect(world: &mut World, name: &str) -> Client {
    let allowed = Input::ClientAllowed(ClientId(world.last_client + 1), world.rule.clone());
    world.mesh(HUB).input(HUB, allowed);
    let edge = world.open(HUB, ClientKind::Uplink);
    send(world, edge, (HELLO, 1_u8, name, "1"));
    send(world, edge, (PING, 0_u8, false));
    edge
}

/// Opens a session, and sends a frame without its last bytes.
fn begin(world: &mut World, edge: Client, session: (u8, u8), frame: &[u8], missing: u32) {
    send(world, edge, (SESSION, session, OPEN, DEALER));
    let data = [&(frame.len() as u32 + missing).to_le_bytes(), frame].concat();
    for (at, piece) in data.chunks(1 << 15).enumerate() {
        send(
            world,
            edge,
            (SESSION, session, DATA, at << 15, false, piece),
        );
    }
}

fn closed(world: &mut World, edge: Client) -> usize {
    let packets = world.mesh(HUB).read(HUB, edge.1).concat();
    packets
        .iter()
        .filter(|it| matches!(it[..], [SESSION, _, _, CLOSE]))
        .count()
}

#[test]
fn the_edge_with_the_most_data_loses_sessions_at_once() {
    let mut world = World::new(&[1]);
    let [modest, greedy] = ["a", "b"].map(|it| connect(&mut world, it));
    begin(&mut world, modest, (7, 1), &[0], 400_000);
    (0..100).for_each(|it| begin(&mut world, greedy, (8, it), &[0], 200_000));
    assert_eq!(closed(&mut world, modest), 0);
    assert!(closed(&mut world, greedy) > 50);
}

#[test]
fn a_long_list_ends_its_session() {
    let mut world = World::new(&[1]);
    let edge = connect(&mut world, "a");
    for (number, count) in [(0, 8192), (1, 8193)] {
        let frame = postcard::to_vec(&(RETIRE, vec!["q"; count])).unwrap();
        begin(&mut world, edge, (7, number), &frame, 0);
        assert_eq!(closed(&mut world, edge), usize::from(number));
    }
}

#[test]
fn a_hub_refuses_its_own_member() {
    let mut world = World::new(&[2]);
    let edge = connect(&mut world, "a");
    send(&mut world, edge, (SESSION, HUB + 1, 1_u8, OPEN, DEALER));
    assert_eq!(
        world.mesh(HUB).read(HUB, edge.1).pop().unwrap()[0][0],
        REFUSED
    );
}

#[test]
fn an_edge_that_returns_under_the_name_of_another_node_is_listed_once() {
    let mut world = World::new(&[2]);
    let before = connect(&mut world, "a");
    world.close(before);
    world.pass(1);
    let edge = connect(&mut world, "b");
    send(&mut world, edge, (ALIASES, vec!["a"]));
    send(&mut world, edge, (PING, 0_u8, false));
    world.pass(1);
    assert_eq!(world.core(HUB + 1).known_edges().len(), 1);
}

#[test]
fn only_a_later_epoch_of_the_same_edge_and_rule_ends_a_session() {
    let mut world = World::new(&[1]);
    let first = connect(&mut world, "a");
    send(
        &mut world,
        first,
        (SESSION, [7_u8, 1], OPEN, TOPICS, [1_u8, 5]),
    );
    let other = Some(Arc::new(ClientRule {
        name: "other".into(),
        ..ClientRule::ANY
    }));
    for (node, rule, epoch, count) in [
        (10_u8, None, [1_u8, 4], 0),
        (11, None, [1, 5], 0),
        (12, None, [2, 6], 0),
        (13, other, [1, 6], 0),
        (14, None, [1, 6], 1),
    ] {
        world.rule = rule;
        let edge = connect(&mut world, "a");
        send(&mut world, edge, (SESSION, [node, 1], OPEN, TOPICS, epoch));
        if world.rule.is_some() {
            send(&mut world, edge, (SESSION, [7_u8, 9], CLOSE_FROM, 0_u8));
        }
        assert_eq!(closed(&mut world, first), count, "{node}");
    }
}

#[test]
fn a_connection_opens_one_session_for_topics_at_a_time() {
    let mut world = World::new(&[1]);
    let edge = connect(&mut world, "a");
    for number in 0..10_u8 {
        send(
            &mut world,
            edge,
            (SESSION, [7, number], OPEN, TOPICS, [number, 0]),
        );
    }
    assert_eq!(closed(&mut world, edge), 9);
}
