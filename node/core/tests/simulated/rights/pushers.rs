//! Pushers with rules have their own shares and idempotency keys.

use std::sync::Arc;

use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::settings::ClientRule;

use super::NODE;
use crate::mesh::Mesh;
use crate::support::wide_limits;

fn node(queue_tasks: usize) -> Mesh<Core> {
    let mut limits = wide_limits();
    (limits.queues.queue_tasks, limits.queues.uncommitted_bytes) = (queue_tasks, 64_000);
    let mut mesh = Mesh::of_seed(0, 1, move |me| Core::new(me, limits, Time::ZERO));
    mesh.input(NODE, Input::Joined);
    mesh.pass(Time::from_secs(5));
    mesh
}

fn open(mesh: &mut Mesh<Core>, number: u32, name: &str, scope: Option<&str>) -> ClientId {
    let rule = ClientRule {
        name: name.into(),
        idempotency_scope: scope.map(String::from),
        ..ClientRule::ANY
    };
    let client = ClientId(number);
    mesh.input(NODE, Input::ClientAllowed(client, Some(Arc::new(rule))));
    mesh.open(NODE, client, ClientKind::Dealer);
    client
}

/// Sends frames that are separated by spaces. Returns whether an ack follows.
fn send(mesh: &mut Mesh<Core>, client: ClientId, text: &str) -> bool {
    let frames = Vec::from_iter(text.split(' ').map(str::as_bytes));
    mesh.send_frames(NODE, client, &frames);
    mesh.pass(mesh.tick);
    let answers = mesh.read(NODE, client);
    answers.iter().any(|it| it[0] == b"$zmesh.pushed"[..])
}

#[test]
fn the_full_queues_of_a_client_leave_room_for_others_however_often_it_connects() {
    for has_notices in [true, false] {
        let (mesh, body) = (&mut node(1), "x".repeat(4000));
        for number in 0..50 {
            let photos = open(mesh, number, "photos", None);
            if has_notices {
                send(mesh, photos, "$zmesh.notices");
            }
            for id in 0..2 {
                send(
                    mesh,
                    photos,
                    &format!("$zmesh.push {id} photos.{number} {body}"),
                );
            }
            mesh.input(NODE, Input::ClientClosed(photos));
        }
        assert_eq!(mesh.nodes[&NODE].queues().stats().uncommitted, 8);
        let shop = open(mesh, 100, "shop", None);
        assert!(send(mesh, shop, "$zmesh.push 1 orders a"));
        assert!(mesh.at(NODE, |it, _| it.may_read(shop)));
        send(mesh, shop, "$zmesh.notices");
        assert!(send(mesh, shop, "$zmesh.push 2 bills a"));
    }
}

#[test]
fn clients_share_idempotency_keys_only_within_a_scope() {
    for (scopes, tasks) in [
        ([None, None], 2),
        ([Some("web"), Some("web")], 1),
        ([Some("web"), Some("shop")], 2),
        ([None, Some("web0")], 2),
    ] {
        let mesh = &mut node(10);
        for (number, scope) in (0..).zip(scopes) {
            let server = open(mesh, number, &format!("web{number}"), scope);
            assert!(send(
                mesh,
                server,
                "$zmesh.push-keyed 1 order-17 orders 0 a"
            ));
        }
        assert_eq!(
            mesh.nodes[&NODE].queues().list(1)[0].ready,
            tasks,
            "{scopes:?}"
        );
    }
}
