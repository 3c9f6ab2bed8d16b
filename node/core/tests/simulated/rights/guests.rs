//! A restricted client cannot affect other clients, at its own node or at another one.

use std::sync::Arc;

use zmesh_core::core::{ClientKind, Core, Input, Rules};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::output::Output;
use zmesh_core::settings::{ClientRule, ServiceRule, TopicRule};

use super::{LIMITED, NODE, Node, OTHER, Parts, list};
use crate::mesh::Mesh;
use crate::support::{plain_rules, wide_limits};

const WORKER: ClientId = ClientId(4);
const PUSHER: ClientId = ClientId(5);

/// A rule that allows only names that begin with `guest`.
fn guest() -> ClientRule {
    let own = || list(&["guest"]);
    ClientRule {
        name: "guest".into(),
        publish: own(),
        subscribe: own(),
        request: own(),
        serve: own(),
        push: own(),
        work: own(),
        ..ClientRule::ANY
    }
}

/// Two nodes. The second or the first one has the guest, and the first one all other clients.
fn mesh(guests_node: u64) -> Mesh<Core> {
    let mut limits = wide_limits();
    limits.queues.queues = 20;
    let mut mesh = Mesh::of_seed(0, 2, move |me| Core::new(me, limits, Time::ZERO));
    mesh.accept_links();
    let topics = [TopicRule {
        keep: 1,
        ..TopicRule::new("")
    }];
    let services = [ServiceRule {
        deadline: Time::from_secs(60),
        in_flight: 10,
        ..ServiceRule::named("guest.common")
    }];
    for node in mesh.ids() {
        let rules = Rules {
            topics: &topics,
            services: &services,
            ..plain_rules(&limits)
        };
        mesh.input(node, Input::Rules(rules));
        mesh.input(node, Input::ClientRules(&[guest()]));
        mesh.input(node, Input::Joined);
    }
    let rule = Some(Arc::new(guest()));
    mesh.input(guests_node, Input::ClientAllowed(LIMITED, rule));
    mesh.open(guests_node, LIMITED, ClientKind::Dealer);
    mesh.open(NODE, OTHER, ClientKind::Dealer);
    mesh.open(NODE, WORKER, ClientKind::Dealer);
    mesh.open(NODE, PUSHER, ClientKind::Pusher);
    mesh.pass(Time::from_secs(5));
    mesh
}

/// Sends a message whose frames are separated by spaces. `ID` stands for an id.
fn send(mesh: &mut Mesh<Core>, (node, client): (u64, ClientId), text: &str, id: &[u8]) {
    let frames = text.split(' ');
    let frames: Vec<&[u8]> =
        (frames.map(|it| if it == "ID" { id } else { it.as_bytes() })).collect();
    mesh.send_frames(node, client, &frames);
    mesh.pass(mesh.tick);
}

/// A client at the first node sends a message. Returns what another one receives.
fn exchange(mesh: &mut Mesh<Core>, from: ClientId, text: &str, to: ClientId) -> Vec<Parts> {
    send(mesh, (NODE, from), text, b"");
    mesh.read(NODE, to)
}

#[test]
fn every_command_of_a_dealer_needs_the_right_for_what_it_affects() {
    for node in [1, 2] {
        let mesh = &mut mesh(node);
        for text in ["serve risk 9", "work bills 1", "subscribe BILL. billing 9"] {
            exchange(mesh, WORKER, &format!("$zmesh.{text}"), WORKER);
        }
        let [request, task, message] = [
            (OTHER, "risk a"),
            (PUSHER, "bills 1"),
            (OTHER, "$zmesh.publish 1 BILL.1 a"),
        ]
        .map(|(client, text)| exchange(mesh, client, text, WORKER).remove(0).remove(0));
        exchange(mesh, PUSHER, "bills 2", OTHER);
        let commands: [(&str, &[u8]); 17] = [
            ("$zmesh.publish 1 BILL.1 forged", b""),
            ("$zmesh.subscribe BILL. billing 9", b""),
            ("$zmesh.unsubscribe BILL. billing", b""),
            ("$zmesh.work bills 9", b""),
            ("$zmesh.unwork bills", b""),
            ("$zmesh.request 1 risk forged", b""),
            ("risk forged", b""),
            ("$zmesh.get BILL.", b""),
            ("$zmesh.serve risk 9", b""),
            ("$zmesh.unserve risk", b""),
            (" MDPC01 risk forged", b""),
            (" MDPW01 \x01 risk", b""),
            ("$zmesh.done ID", &task),
            ("$zmesh.failed ID forged", &task),
            ("$zmesh.done ID", &message),
            ("$zmesh.failed ID forged", &message),
            ("ID forged", &request),
        ];
        for (text, id) in commands {
            mesh.outputs.clear();
            send(mesh, (node, LIMITED), text, id);
            let is_denied = |it: &(u64, Output)| matches!(it.1, Output::Denied(LIMITED, ..));
            // Another node ignores an id without a word, because it does not know the client.
            let is_checked_elsewhere = node != NODE && !id.is_empty();
            let has_denial = mesh.outputs.iter().any(is_denied);
            assert!(has_denial || is_checked_elsewhere, "{text} at {node}");
            for client in [WORKER, OTHER] {
                assert_eq!(mesh.read(NODE, client), [[b""]; 0], "{text} at {node}");
            }
        }
        send(mesh, (NODE, WORKER), "ID true", &request);
        assert_eq!(mesh.read(NODE, OTHER).concat().concat(), b"true");
        // Both are still there, so they return when the worker fails.
        for id in [task, message] {
            send(mesh, (NODE, WORKER), "$zmesh.failed ID why", &id);
            // Jitter can move the retry into the next tick.
            mesh.pass(mesh.tick);
            assert_eq!(mesh.read(NODE, WORKER).len(), 1);
        }
    }
}

#[test]
fn a_guest_cannot_use_up_the_message_ids_of_others_but_its_resends_are_recognized() {
    let mesh = &mut mesh(NODE);
    let subscriber = ClientId(9);
    mesh.open(NODE, subscriber, ClientKind::Subscriber);
    mesh.subscribe(NODE, subscriber, b"");
    mesh.pass(Time::from_secs(1));
    let mut publish = |client, text| exchange(mesh, client, text, subscriber).len();
    assert_eq!(publish(LIMITED, "$zmesh.publish 7 guest.1 a"), 1);
    assert_eq!(publish(LIMITED, "$zmesh.publish 7 guest.1 a"), 0);
    assert_eq!(publish(OTHER, "$zmesh.publish 7 BILL.1 a"), 1);
}

#[test]
fn a_guest_leaves_room_for_the_requests_queues_and_values_of_others() {
    let mesh = &mut mesh(NODE);
    exchange(mesh, WORKER, "$zmesh.serve guest.common 1", WORKER);
    exchange(mesh, OTHER, "$zmesh.publish 0 BILL.1 a", OTHER);
    for number in 0..100 {
        let value = format!(
            "$zmesh.publish {number} guest.{number} {}",
            "x".repeat(50_000)
        );
        let queue = format!("$zmesh.work guest.{number} 1");
        for text in ["guest.common a", &queue, &value] {
            send(mesh, (NODE, LIMITED), text, b"");
        }
    }
    assert_eq!(exchange(mesh, OTHER, "guest.common a", OTHER).len(), 0);
    assert_eq!(exchange(mesh, OTHER, "$zmesh.get BILL.", OTHER).len(), 2);
    exchange(mesh, OTHER, "$zmesh.work bills 1", OTHER);
    assert_eq!(exchange(mesh, PUSHER, "bills 1", OTHER).len(), 1);
}

#[test]
fn a_guest_leaves_room_for_the_subscriptions_of_others() {
    let Node(mut mesh) = Node::new();
    let mut fill = |client: u32, rule: Option<ClientRule>| {
        let client = ClientId(client);
        mesh.input(NODE, Input::ClientAllowed(client, rule.map(Arc::new)));
        mesh.open(NODE, client, ClientKind::Subscriber);
        (0..100).all(|number| {
            let prefix = format!("guest.{}.{number:04000}", client.0);
            mesh.at(NODE, |it, now| {
                it.subscribe(client, prefix.as_bytes(), now).is_ok()
            })
        })
    };
    let refused = (1..1000).find(|client| !fill(*client, Some(guest())));
    assert!(refused.is_some() && fill(1000, None));
}

#[test]
fn a_wide_subscription_does_not_take_the_name_of_a_client() {
    let mut node = Node::new();
    let rule = ClientRule {
        subscribe: list(&["$zmesh.client.desk"]),
        ..ClientRule::default()
    };
    node.open(ClientKind::Subscriber);
    node.0.subscribe(NODE, OTHER, b"$zmesh.client.desk");
    node.open_limited(ClientKind::Subscriber, rule);
    node.0.subscribe(NODE, LIMITED, b"$zmesh.");
    let name = |client| node.0.nodes[&NODE].router().client_stats(client)?.name;
    assert!(name(OTHER).is_some() && name(LIMITED).is_none());
}
