//! Majordomo clients and workers (ZeroMQ RFC 7, 18 and 8), frame by frame.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use rand::RngExt;
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::settings::ServiceRule;
use zmesh_core::wire::services::Message;
use zmesh_zmtp::excess::Excess;
use zmesh_zmtp::frames::{FrameError, Item, item_at};

use super::alone::{Alone, CLIENT, ME};
use super::{Client, SERVICES, World};
use crate::support::{FRAMES, message, new_ring};

const WORKER: ClientId = ClientId(8);

const SECOND: Duration = Duration::from_secs(1);

/// Both versions, with the first frames of a worker's messages, and the codes of its commands:
/// READY, the last reply, HEARTBEAT and DISCONNECT.
const VERSIONS: [(&[&[u8]], [u8; 4]); 2] = [
    (&[b"", b"MDPW01"], [1, 3, 4, 5]),
    (&[b"MDPW02"], [1, 4, 5, 6]),
];

type Frames = Vec<Vec<u8>>;

fn frames(head: &[&[u8]], rest: &[&[u8]]) -> Frames {
    let all = head.iter().chain(rest);
    all.map(|frame| frame.to_vec()).collect()
}

/// Interval of the heartbeats of Majordomo workers.
const BEAT: Time = Duration::from_millis(2500);

impl World {
    /// Registers a client as a Majordomo worker.
    pub(crate) fn be_ready(&mut self, client: u32) {
        let service = SERVICES[self.mesh.rng.random_range(0..SERVICES.len())];
        let now = self.mesh.now;
        let state = self.clients.get_mut(&client).expect("it is there");
        state.serves.insert(service.into(), 1);
        state.majordomo = Some(now);
        self.send(client, &[b"MDPW02", &[1], service.as_bytes()]);
    }

    /// Sends the heartbeats of all active workers, and disconnects those that were told to.
    pub(crate) fn beat(&mut self) {
        let now = self.mesh.now;
        let due = |client: &Client| client.majordomo.is_some_and(|at| now >= at + BEAT);
        let clients = self.clients.iter();
        let due = clients.filter(|(_, it)| !it.frozen && due(it));
        for client in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            let state = self.clients.get_mut(&client).expect("it is there");
            state.majordomo = Some(now);
            self.send(client, &[b"MDPW02", &[5]]);
        }
        for client in std::mem::take(&mut self.out) {
            self.disconnect(client);
        }
    }
}

impl Alone {
    fn worker_sends(&mut self, head: &[&[u8]], rest: &[&[u8]]) {
        let message = frames(head, rest);
        let message: Vec<&[u8]> = message.iter().map(|frame| &frame[..]).collect();
        self.send_from(WORKER, &message);
    }
}

fn with_worker(head: &[&[u8]]) -> Alone {
    let mut node = Alone::single();
    node.services.handle_client_opened(WORKER);
    node.worker_sends(head, &[&[1], b"echo"]);
    assert_eq!(
        node.received(WORKER),
        Vec::<Frames>::new(),
        "no response to a READY"
    );
    node
}

#[test]
fn clients_and_workers_of_all_protocols_work_together() {
    let clients: [[&[&[u8]]; 2]; 4] = [
        [&[b"", b"MDPC01", b"echo"], &[b"", b"MDPC01", b"echo"]],
        [&[b"MDPC02", &[1], b"echo"], &[b"MDPC02", &[3], b"echo"]],
        [&[b"", b"echo"], &[b""]],
        [
            &[b"$zmesh.request", b"7", b"echo"],
            &[b"$zmesh.reply", b"7"],
        ],
    ];
    for (head, [_, answer, ..]) in VERSIONS {
        let mut node = with_worker(head);
        for [asked, replied] in clients {
            let asked = frames(asked, &[b"a", b""]);
            node.send_from(CLIENT, &asked.iter().map(|it| &it[..]).collect::<Vec<_>>());
            let [request] = &node.received(WORKER)[..] else {
                panic!("one request")
            };
            let begin = frames(head, &[&[2]]);
            assert_eq!(request[..begin.len()], begin);
            let [id, empty, body @ ..] = &request[begin.len()..] else {
                panic!("an address and an empty frame: {request:?}")
            };
            assert_eq!(
                (&empty[..], body),
                (&b""[..], &frames(&[b"a", b""], &[])[..])
            );
            node.worker_sends(head, &[&[answer], id, b"", b"b", b""]);
            assert_eq!(node.received(CLIENT), [frames(replied, &[b"b", b""])]);
        }
    }
}

#[test]
fn partial_replies_reach_only_clients_that_support_them() {
    let head: &[&[u8]] = &[b"MDPW02"];
    let mut node = with_worker(head);
    let clients: [&[&[u8]]; 2] = [&[b"MDPC02", &[1], b"echo", b"a"], &[b"", b"echo", b"a"]];
    let mut replies = Vec::new();
    for asked in clients {
        node.send_from(CLIENT, asked);
        let id = node.received(WORKER)[0][2].clone();
        for part in [b"1", b"2"] {
            node.worker_sends(head, &[&[3], &id, b"", part]);
        }
        node.worker_sends(head, &[&[4], &id, b"", b"3"]);
        replies.extend(node.received(CLIENT));
    }
    let part = |kind, body: &[u8]| frames(&[b"MDPC02", &[kind], b"echo"], &[body]);
    let plain = frames(&[b""], &[b"3"]);
    assert_eq!(
        replies,
        [part(2, b"1"), part(2, b"2"), part(3, b"3"), plain]
    );
}

#[test]
fn an_idempotent_request_is_not_retried_after_a_part_of_its_reply() {
    let head: &[&[u8]] = &[b"MDPW02"];
    let mut node = with_worker(head);
    node.services.handle_rules(&[ServiceRule {
        idempotent: true,
        ..ServiceRule::named("echo")
    }]);
    node.send_from(CLIENT, &[b"MDPC02", &[1], b"echo", b"a"]);
    let id = node.received(WORKER)[0][2].clone();
    node.worker_sends(head, &[&[3], &id, b"", b"1"]);
    node.services.handle_client_closed(WORKER, node.now);
    let got = node.received(CLIENT);
    assert_eq!(got[0][3], b"1");
    assert_eq!(got[1][4], b"worker_lost");
}

#[test]
fn a_too_large_partial_reply_is_an_error_and_the_worker_continues() {
    let head: &[&[u8]] = &[b"MDPW02"];
    let mut node = with_worker(head);
    node.send_from(CLIENT, &[b"", b"echo", b"a"]);
    let id = node.received(WORKER)[0][2].clone();
    // The body was dropped, and an empty frame replaces it.
    let head_frames = message(&[b"MDPW02", &[3], &id, b"", b""]);
    let Ok(Item::Message(span)) = item_at(&head_frames, 0, FRAMES) else {
        panic!("it was just written")
    };
    let limit = FrameError::TooLarge;
    let excess = Excess {
        limit,
        head: head_frames,
        span,
    };
    let text = "too large".to_string();
    node.services.handle_excess(WORKER, &excess, text, node.now);
    assert_eq!(node.received(CLIENT)[0][2], b"worker_lost");
    node.send_from(CLIENT, &[b"", b"echo", b"b"]);
    assert!(node.received(WORKER).is_empty(), "it has one");
    node.worker_sends(head, &[&[4], &id, b"", b"rest"]);
    let id = node.received(WORKER)[0][2].clone();
    node.worker_sends(head, &[&[4], &id, b"", b"c"]);
    assert_eq!(node.received(CLIENT), [frames(&[b""], &[b"c"])]);
}

#[test]
fn a_worker_gets_heartbeats_and_is_removed_if_it_sends_none() {
    for (head, [.., heartbeat, disconnect]) in VERSIONS {
        let mut node = with_worker(head);
        let beats = |count| vec![frames(head, &[&[heartbeat]]); count];
        for _ in 0..20 {
            node.pass(SECOND);
            node.worker_sends(head, &[&[heartbeat]]);
        }
        assert_eq!(node.received(WORKER), beats(8), "one in 2.5 s");
        node.pass(SECOND * 8);
        let got = node.received(WORKER);
        assert_eq!(got.last(), Some(&frames(head, &[&[disconnect]])));
        // For a while, the worker may still return.
        node.send_from(CLIENT, &[b"", b"echo"]);
        assert!(node.received(CLIENT).is_empty());
        node.pass(SECOND * 3);
        assert_eq!(node.received(CLIENT)[0][2], b"no_worker");
    }
}

#[test]
fn a_worker_without_heartbeats_can_work_for_a_long_time() {
    for (head, [_, answer, heartbeat, _]) in VERSIONS {
        let mut node = with_worker(head);
        node.services.handle_rules(&[ServiceRule {
            deadline: SECOND * 60,
            ..ServiceRule::named("echo")
        }]);
        node.send_from(CLIENT, &[b"", b"echo", b"a"]);
        let request = node.received(WORKER).remove(0);
        node.pass(SECOND * 10);
        let beat = frames(head, &[&[heartbeat]]);
        assert!(node.received(WORKER).iter().all(|it| *it == beat));
        let id = &request[head.len() + 1];
        node.worker_sends(head, &[&[answer], id, b"", b"b"]);
        assert_eq!(node.received(CLIENT), [frames(&[b""], &[b"b"])]);
        node.send_from(CLIENT, &[b"", b"echo", b"a"]);
        assert_eq!(node.received(WORKER).len(), 1, "it gets the next request");
    }
}

#[test]
fn requests_of_a_disconnected_worker_fail() {
    for (head, [.., disconnect]) in VERSIONS {
        let mut node = with_worker(head);
        node.send_from(CLIENT, &[b"", b"MDPC01", b"echo", b"a"]);
        assert_eq!(node.received(WORKER).len(), 1);
        node.worker_sends(head, &[&[disconnect]]);
        let replies = node.received(CLIENT);
        assert_eq!(
            replies[0][..5],
            frames(
                &[b"", b"MDPC01", b"echo"],
                &[b"$zmesh.error", b"worker_lost"]
            )
        );
        assert_eq!(
            node.received(WORKER),
            Vec::<Frames>::new(),
            "it gets nothing more"
        );
    }
}

#[test]
fn an_unexpected_command_disconnects_a_worker() {
    for (head, [ready, answer, heartbeat, disconnect]) in VERSIONS {
        let unexpected: [&[&[u8]]; 9] = [
            &[&[ready], b"echo"],
            &[&[ready], b"other"],
            &[&[ready]],
            &[&[ready], b"echo", b"more"],
            &[&[answer], b"0000000000000002-99", b"", b"b"],
            &[&[answer], b"nonsense", b"", b"b"],
            &[&[2], b"0000000000000002-1", b"", b"b"],
            &[&[99]],
            &[],
        ];
        for input in unexpected {
            let mut node = with_worker(head);
            node.worker_sends(head, input);
            let out = frames(head, &[&[disconnect]]);
            assert_eq!(node.received(WORKER), [out], "{input:?}");
            node.worker_sends(head, &[&[ready], b"echo"]);
            node.pass(SECOND * 20);
            assert_eq!(
                node.received(WORKER),
                Vec::<Frames>::new(),
                "nothing after it"
            );
            node.send_from(CLIENT, &[b"", b"echo"]);
            assert_eq!(node.received(CLIENT)[0][2], b"no_worker");
        }
        // Messages before READY, and a READY with an invalid name.
        for input in [
            &[&[heartbeat][..]][..],
            &[&[ready], b"mmi.echo"],
            &[&[ready], b""],
        ] {
            let mut node = Alone::single();
            node.services.handle_client_opened(WORKER);
            node.worker_sends(head, input);
            assert_eq!(
                node.received(WORKER),
                [frames(head, &[&[disconnect]])],
                "{input:?}"
            );
        }
    }
}

#[test]
fn a_draining_node_waits_for_replies_and_disconnects_its_workers() {
    for (head, [_, answer, _, disconnect]) in VERSIONS {
        let mut node = with_worker(head);
        node.send_from(CLIENT, &[b"", b"echo", b"a"]);
        let request = node.received(WORKER).remove(0);
        node.services.handle_retiring(node.now);
        assert_eq!(node.received(WORKER), Vec::<Frames>::new());
        let id = &request[head.len() + 1];
        node.worker_sends(head, &[&[answer], id, b"", b"b"]);
        assert_eq!(node.received(CLIENT), [frames(&[b""], &[b"b"])]);
        let out = frames(head, &[&[disconnect]]);
        assert_eq!(node.received(WORKER), std::slice::from_ref(&out));
        // An idle worker is disconnected immediately.
        let mut node = with_worker(head);
        node.services.handle_retiring(node.now);
        assert_eq!(node.received(WORKER), [out]);
        assert!(node.services.is_drained());
    }
}

/// A node that has just become the owner of everything, and does not know the workers yet.
fn new_owner() -> Alone {
    let mut node = Alone::single();
    node.services.handle_client_opened(WORKER);
    let ring = new_ring(&BTreeSet::from([ME.0]));
    node.services.handle_members(HashSet::new(), ring, node.now);
    node
}

#[test]
fn a_query_for_a_service_is_answered_although_its_owner_changes() {
    let mut node = new_owner();
    node.send_from(CLIENT, &[b"", b"mmi.service", b"echo"]);
    let next = Instance(1);
    let ring = new_ring(&BTreeSet::from([next.0]));
    node.services
        .handle_members(HashSet::from([next]), ring, node.now);
    let passed_on = node.sent(next).into_iter().find_map(|it| match it {
        Message::Ask {
            id, service, body, ..
        } => Some((id.number, service, body)),
        _ => None,
    });
    let (number, service, body) = passed_on.expect("the question");
    assert_eq!(
        (&service[..], &body[..]),
        (&b"mmi.service"[..], &b"\0\x04echo"[..])
    );
    let body = message(&[b"200"]).into();
    let answer = Message::Answer { number, body };
    node.services.handle_message(next, answer, node.now);
    assert_eq!(node.received(CLIENT), [frames(&[b""], &[b"200"])]);
}

#[test]
fn every_client_can_query_whether_a_service_exists() {
    let mut node = with_worker(VERSIONS[0].0);
    let mut ask = |service: &[u8], body: &[u8]| {
        node.send_from(CLIENT, &[b"", b"MDPC01", service, body]);
        let answer = node.received(CLIENT).remove(0);
        assert_eq!(answer[..3], frames(&[b"", b"MDPC01"], &[service]));
        String::from_utf8(answer[3].clone()).unwrap()
    };
    assert_eq!(ask(b"mmi.service", b"echo"), "200");
    assert_eq!(ask(b"mmi.service", b"other"), "404");
    assert_eq!(ask(b"mmi.service", b""), "404");
    assert_eq!(ask(b"mmi.other", b"echo"), "501");
    // Queries may have additional frames. A new owner does not know the workers yet.
    node.send_from(CLIENT, &[b"", b"mmi.service", b"echo"]);
    assert_eq!(node.received(CLIENT), [frames(&[b""], &[b"200"])]);
    let mut node = new_owner();
    node.send_from(CLIENT, &[b"", b"mmi.service", b"echo"]);
    node.send_from(CLIENT, &[b"", b"mmi.service", b"other"]);
    node.worker_sends(VERSIONS[1].0, &[&[1], b"echo"]);
    node.pass(SECOND);
    assert_eq!(node.received(CLIENT), [frames(&[b""], &[b"200"])]);
    node.pass(SECOND * 2);
    assert_eq!(node.received(CLIENT), [frames(&[b""], &[b"404"])]);
}

#[test]
fn an_invalid_client_message_gets_an_error_with_the_remedy() {
    let mut node = Alone::single();
    let invalid: [&[&[u8]]; 4] = [
        &[b"", b"MDPC01"],
        &[b"MDPC02"],
        &[b"MDPC02", &[2], b"echo", b"a"],
        &[b"", b"MDPC01", b"$zmesh.serve", b"a"],
    ];
    for parts in invalid {
        node.send_from(CLIENT, parts);
        let [answer] = &node.received(CLIENT)[..] else {
            panic!("one answer to {parts:?}")
        };
        let [.., error, code, text, _] = &answer[..] else {
            panic!("{answer:?}")
        };
        assert_eq!(
            (&error[..], &code[..]),
            (&b"$zmesh.error"[..], &b"bad_request"[..])
        );
        assert!(!text.is_empty());
    }
}

/// The first frame of the reference implementation of MDP/0.2. It contains everything before the
/// body.
fn packed(number: u8, protocol: &[u8], command: u8, service: &[u8]) -> Vec<u8> {
    let mut frame = vec![0xAA, 0xA4, number, protocol.len() as u8];
    frame.extend_from_slice(protocol);
    frame.push(command);
    if !service.is_empty() {
        frame.push(service.len() as u8);
        frame.extend_from_slice(service);
    }
    frame
}

#[test]
fn programs_with_their_header_in_one_frame_get_the_same_format() {
    let mut node = Alone::single();
    node.services.handle_client_opened(WORKER);
    let from_worker = |number, command| packed(number, b"MDPW02", command, b"");
    node.send_from(WORKER, &[&packed(4, b"MDPW02", 1, b"echo")]);
    // Clients with and without such a header, and the first frames of their replies.
    let request = packed(1, b"MDPC02", 1, b"echo");
    let parts = [
        packed(2, b"MDPC02", 2, b"echo"),
        packed(3, b"MDPC02", 3, b"echo"),
    ];
    let clients = [
        (
            vec![&request[..]],
            vec![vec![parts[0].clone()], vec![parts[1].clone()]],
        ),
        (vec![b"", b"echo"], vec![frames(&[b""], &[])]),
    ];
    for (asked, replied) in clients {
        node.send_from(CLIENT, &[&asked[..], &[b"a", b""]].concat());
        let [given] = &node.received(WORKER)[..] else {
            panic!("one request")
        };
        let [head, id, body @ ..] = &given[..] else {
            panic!("an address")
        };
        assert_eq!(*head, from_worker(5, 2));
        assert_eq!(body, frames(&[b"", b"a", b""], &[]));
        node.send_from(WORKER, &[&from_worker(6, 3), id, b"", b"1"]);
        node.send_from(WORKER, &[&from_worker(7, 4), id, b"", b"2"]);
        let bodies = [b"1".to_vec(), b"2".to_vec()];
        let bodies = bodies.into_iter().skip(2 - replied.len());
        let expected = replied.into_iter().zip(bodies);
        let expected: Vec<Frames> = expected
            .map(|(head, body)| [head, vec![body]].concat())
            .collect();
        assert_eq!(node.received(CLIENT), expected);
        // Otherwise, the worker would disconnect, although it has just received a request.
        assert_eq!(node.received(WORKER), [[from_worker(8, 5)]]);
    }
    // It disconnects if it receives no heartbeat for three seconds.
    for _ in 0..10 {
        node.pass(SECOND * 2);
        node.send_from(WORKER, &[&from_worker(8, 5)]);
        assert!(node.received(WORKER).contains(&vec![from_worker(8, 5)]));
    }
    node.send_from(WORKER, &[&from_worker(9, 6)]);
    node.send_from(CLIENT, &[&request, b"a"]);
    node.pass(SECOND * 3);
    let got = node.received(CLIENT).remove(0);
    assert_eq!(got[..3], [&parts[1][..], b"$zmesh.error", b"no_worker"]);
}
