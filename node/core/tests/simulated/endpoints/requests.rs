//! Requesters at an endpoint wait like plain ZeroMQ sockets, and get nothing but replies.

use std::collections::BTreeSet;

use rand::RngExt;
use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::ClientId;
use zmesh_core::output::Output;
use zmesh_core::wire::services::Code;

use super::{joined, seconds};
use crate::each_seed;
use crate::mesh::Mesh;

const REQUESTER: ClientId = ClientId(1);
const WORKER: ClientId = ClientId(2);

fn with_requester(seed: u64, errors: bool) -> Mesh<Core> {
    let (mut mesh, service) = (joined(seed, 4, 10), format!("resize{seed}").into());
    mesh.open(1, REQUESTER, ClientKind::Requester { service, errors });
    mesh
}

fn open_rep(mesh: &mut Mesh<Core>, seed: u64) {
    mesh.open(2, WORKER, ClientKind::Rep(format!("resize{seed}").into()));
}

fn frames(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|it| it.as_bytes().to_vec()).collect()
}

#[test]
fn requests_wait_for_a_worker_while_owners_die_and_each_is_answered_once() {
    each_seed(|seed| {
        let mut mesh = with_requester(seed, false);
        let sent: BTreeSet<String> = (0..mesh.rng.random_range(1..9))
            .map(|it| format!("{it}"))
            .collect();
        for body in &sent {
            mesh.send_frames(1, REQUESTER, &[body.as_bytes()]);
        }
        for node in [3, 4] {
            let time = seconds(mesh.rng.random_range(1..5));
            mesh.pass(time);
            mesh.end(node);
        }
        open_rep(&mut mesh, seed);
        for _ in 0..10 + sent.len() {
            mesh.pass(seconds(1) / 4);
            for request in mesh.read(2, WORKER) {
                mesh.send_frames(2, WORKER, &[b"", &request[1]]);
            }
        }
        let mut replies = mesh.read(1, REQUESTER).concat();
        replies.sort();
        assert_eq!(
            replies,
            sent.into_iter().map(String::into_bytes).collect::<Vec<_>>()
        );
    });
}

#[test]
fn callers_count_as_giving_up_only_if_they_have_waited_and_keep_doing_so() {
    for (waited, is_reported) in [(seconds(1) / 4, false), (seconds(1), true)] {
        let mut mesh = with_requester(0, false);
        let is_given_up = |mesh: &Mesh<Core>| {
            let mut waiting = mesh.nodes[&1].services().waiting_requests(mesh.now);
            waiting.any(|it| it.caller.is_none())
        };
        mesh.send_frames(1, REQUESTER, &[b"x"]);
        mesh.pass(waited);
        mesh.input(1, Input::ClientClosed(REQUESTER));
        mesh.pass(seconds(100));
        assert_eq!(is_given_up(&mesh), is_reported);
        mesh.pass(seconds(30));
        assert!(!is_given_up(&mesh));
    }
}

#[test]
fn a_slow_reply_arrives_in_its_envelope_whatever_the_payload_looks_like() {
    let mut mesh = with_requester(0, false);
    open_rep(&mut mesh, 0);
    for envelope in [&[][..], &[""], &["hop", "1234", ""]] {
        let request = frames(&[envelope, &["$zmesh.serve", "x"]].concat());
        let request: Vec<&[u8]> = request.iter().map(Vec::as_slice).collect();
        mesh.send_frames(1, REQUESTER, &request);
        mesh.pass(seconds(20));
        assert_eq!(mesh.read(2, WORKER), [frames(&["", "$zmesh.serve", "x"])]);
        mesh.send_frames(2, WORKER, &[b"", b"$zmesh.done", b""]);
        mesh.pass(seconds(1));
        let reply = frames(&[envelope, &["$zmesh.done", ""]].concat());
        assert_eq!(mesh.read(1, REQUESTER), [reply]);
    }
}

#[test]
fn a_lost_worker_is_reported_to_the_driver_and_only_on_request_to_the_program() {
    for errors in [false, true] {
        let mut mesh = with_requester(0, errors);
        open_rep(&mut mesh, 0);
        mesh.pass(seconds(1));
        mesh.send_frames(1, REQUESTER, &[b"", b"a"]);
        mesh.pass(seconds(1));
        mesh.end(2);
        mesh.pass(seconds(10));
        let is_lost = |it: &&(u64, Output)| {
            matches!(
                it.1,
                Output::Failed {
                    code: Code::WorkerLost,
                    ..
                }
            )
        };
        assert_eq!(mesh.outputs.iter().filter(is_lost).count(), 1);
        let replies = mesh.read(1, REQUESTER);
        let starts: Vec<&[Vec<u8>]> = replies.iter().map(|it| &it[..3]).collect();
        let error = frames(&["", "$zmesh.error", "worker_lost"]);
        assert_eq!(starts, Vec::from_iter(errors.then_some(&error[..])));
    }
}

#[test]
fn a_router_answers_in_any_order_within_its_credit() {
    let mut mesh = with_requester(0, false);
    let (service, credit) = ("resize0".into(), 2);
    mesh.open(2, WORKER, ClientKind::Router { service, credit });
    for body in [b"a", b"b", b"c"] {
        mesh.send_frames(1, REQUESTER, &[body, b"", body]);
    }
    mesh.pass(seconds(1));
    let requests = mesh.read(2, WORKER);
    assert_eq!(requests.len(), 2);
    mesh.send_frames(2, WORKER, &[b"no id", b"", b"ignored"]);
    for request in requests.iter().rev() {
        mesh.send_frames(2, WORKER, &[&request[0], &request[1], &request[2]]);
    }
    mesh.pass(seconds(1));
    let replies = [frames(&["b", "", "b"]), frames(&["a", "", "a"])];
    assert_eq!(mesh.read(1, REQUESTER), replies);
    assert_eq!(mesh.read(2, WORKER).concat()[1..], frames(&["", "c"]));
}
