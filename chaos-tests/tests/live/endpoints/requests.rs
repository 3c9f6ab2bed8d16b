//! Requests at endpoints: credit, waiting, errors and lost workers.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpListener;

use chaos_tests::live::raw::{Raw, frame, greeting, ready};
use chaos_tests::live::service::worker;
use chaos_tests::live::socket::Message;
use chaos_tests::live::wait;
use zmq::{DEALER, REP, REQ, ROUTER, Socket};

use super::{ANY_PORT, Site, bound, connected, endpoint, next, next_text, send, wait_until};

const SERVICE: &str = "service = \"resize\"";
const CREDIT: &str = "service = \"resize\"\ncredit = 3";

/// Sends four requests to a ROUTER socket with a credit of three. Returns the first three.
fn use_credit(site: &Site, router: &Socket) -> [Message; 3] {
    let requester = connected(DEALER, &site.address(0, 0));
    for number in ["1", "2", "3", "4"] {
        send(&requester, &[number, "", number]);
    }
    let held = [(); 3].map(|()| next(router));
    wait::until_true("the fourth request to wait", || {
        let nodes = site.mesh.nodes.iter();
        let waiting = nodes.map(|it| it.metric("zmesh_requests_waiting", ""));
        waiting.sum::<u64>() == 1
    });
    let answer = |request: &Message| {
        router.send_multipart(request, 0).unwrap();
        let number = &request.last().unwrap()[..];
        assert_eq!(next(&requester), [number, b"", number]);
    };
    held.iter().rev().for_each(answer);
    answer(&next(router));
    held
}

#[test]
fn a_router_that_binds_sees_as_many_req_clients_as_it_has_credit() {
    let (router, address) = bound(ROUTER, ANY_PORT);
    let site = Site::start(&[
        &endpoint("bind", ANY_PORT, DEALER, SERVICE),
        &endpoint("connect", &address, ROUTER, CREDIT),
    ]);
    wait_until(site.node(1), 0, "3 connections", |it| it.connections == 3);
    let held = use_credit(&site, &router);
    assert!(held.iter().all(|it| it.len() == 3 && it[1].is_empty()));
    assert_eq!(BTreeSet::from_iter(held.iter().map(|it| &it[0])).len(), 3);
}

#[test]
fn a_router_that_connects_gets_as_many_requests_with_ids_as_it_has_credit() {
    let site = Site::start(&[
        &endpoint("bind", ANY_PORT, DEALER, SERVICE),
        &endpoint("bind", ANY_PORT, ROUTER, CREDIT),
    ]);
    let held = use_credit(&site, &connected(ROUTER, &site.address(1, 0)));
    assert!(held.iter().all(|it| it.len() == 4 && it[2].is_empty()));
    assert_eq!(BTreeSet::from_iter(held.iter().map(|it| &it[1])).len(), 3);
}

#[test]
fn a_dealer_without_an_envelope_gets_its_reply_without_one() {
    let site = Site::start(&[
        &endpoint("bind", ANY_PORT, DEALER, SERVICE),
        &endpoint("bind", ANY_PORT, REP, SERVICE),
    ]);
    let requester = connected(DEALER, &site.address(0, 0));
    let program = connected(REP, &site.address(1, 0));
    send(&requester, &["a", "b"]);
    assert_eq!(next_text(&program), ["a", "b"]);
    send(&program, &["c"]);
    assert_eq!(next_text(&requester), ["c"]);
}

#[test]
fn a_request_outlasts_the_deadline_unless_its_endpoint_wants_errors() {
    let rules = "[[service]]\nname = \"resize\"\ndeadline = \"100ms\"\n\
                 [[service]]\nname = \"mute\"\ndeadline = \"700ms\"\n";
    let requesters = [
        endpoint("bind", ANY_PORT, REQ, SERVICE),
        endpoint("bind", ANY_PORT, REQ, "service = \"resize\"\nerrors = true"),
        endpoint("bind", ANY_PORT, REQ, "service = \"mute\"\nerrors = true"),
    ];
    let workers = endpoint("bind", ANY_PORT, REP, SERVICE);
    let site = Site::start(&[&(requesters.concat() + rules), &(workers + rules)]);
    let [patient, hasty, clock] = [0, 1, 2].map(|it| connected(REQ, &site.address(0, it)));
    let _mute = worker(site.node(1), "mute", "9");
    let pass_a_longer_deadline = || {
        send(&clock, &["tick"]);
        assert_eq!(next_text(&clock)[..2], ["$zmesh.error", "timeout"]);
    };
    send(&patient, &["patient"]);
    send(&hasty, &["hasty"]);
    // Its code depends on whether the new owner of the service still expects workers.
    assert_eq!(next_text(&hasty)[0], "$zmesh.error");
    pass_a_longer_deadline();
    let late = connected(REP, &site.address(1, 0));
    assert_eq!(next_text(&late), ["patient"]);
    pass_a_longer_deadline();
    send(&late, &["reply"]);
    assert_eq!(next_text(&patient), ["reply"]);
}

#[test]
fn a_lost_worker_is_logged_and_counted_and_its_requester_gets_no_reply() {
    let site = Site::start(&[
        &endpoint("bind", ANY_PORT, DEALER, SERVICE),
        &endpoint("bind", ANY_PORT, REP, SERVICE),
    ]);
    let requester = connected(DEALER, &site.address(0, 0));
    send(&requester, &["", "lost"]);
    assert_eq!(next_text(&connected(REP, &site.address(1, 0))), ["lost"]);
    let lost = || site.node(0).metric("zmesh_requests_total", "worker_lost");
    wait::until_true("the count", || lost() == 1);
    assert!(site.node(0).logged("worker_lost").contains("resize"));
    let second = connected(REP, &site.address(1, 0));
    send(&requester, &["", "next"]);
    assert_eq!(next_text(&second), ["next"]);
    send(&second, &["reply"]);
    assert_eq!(next_text(&requester), ["", "reply"]);
}

#[test]
fn a_router_that_replies_twice_or_never_harms_no_other_requester() {
    let (router, address) = bound(ROUTER, ANY_PORT);
    let rule = "[[service]]\nname = \"resize\"\ndeadline = \"1h\"\n";
    let site = Site::start(&[
        &(endpoint("bind", ANY_PORT, REQ, SERVICE) + rule),
        &(endpoint("connect", &address, ROUTER, SERVICE) + rule),
    ]);
    let mut requests = Vec::new();
    for body in ["first", "ignored", "second", "third"] {
        let requester = connected(REQ, &site.address(0, 0));
        send(&requester, &[body]);
        requests.push(next(&router));
        if body != "ignored" {
            for request in &requests {
                router.send_multipart(request, 0).unwrap();
            }
            assert_eq!(next_text(&requester), [body]);
        }
    }
}

#[test]
fn the_reply_of_a_worker_that_was_paused_reaches_its_requester() {
    let both = [REQ, REP].map(|it| endpoint("bind", ANY_PORT, it, SERVICE));
    let site = Site::start(&[&both.concat()]);
    let mut paused = Raw::modern(site.address(0, 1).trim_start_matches("tcp://"), "REP");
    let requester = connected(REQ, &site.address(0, 0));
    send(&requester, &["request"]);
    let mut reply = Vec::new();
    loop {
        match paused.frame() {
            (_, body) if body == b"request" => break,
            (1, address) => reply.extend(frame(&address, true)),
            _ping => {}
        }
    }
    site.node(0).logged("does not answer PINGs");
    paused.send(&[reply, frame(b"late", false)].concat());
    assert_eq!(next_text(&requester), ["late"]);
    site.node(0).wait_workers("resize", 1);
}

#[test]
fn the_log_names_a_tunnel_for_refused_pair_and_router_sockets() {
    let site = Site::start(&[""]);
    for kind in [zmq::PAIR, ROUTER] {
        let _refused = connected(kind, &site.node(0).endpoint());
        let line = site.node(0).logged(&format!("a {kind:?} socket needs"));
        assert!(line.contains("[[tunnel]]"), "{line}");
    }
}

#[test]
fn a_paused_router_gets_the_whole_request_of_a_requester_that_has_left() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = format!("tcp://{}", listener.local_addr().unwrap());
    let both = [
        endpoint("bind", ANY_PORT, REQ, SERVICE),
        endpoint("connect", &address, ROUTER, SERVICE),
    ];
    let site = Site::start(&[&both.concat()]);
    // The node gives the first connection up before it uses the third.
    let [mut first, ..] = [6_000_000, 1000, 1000].map(|size| {
        let mut stream = wait::until("a connection", || listener.accept().ok()).0;
        stream.set_read_timeout(Some(wait::TIMEOUT)).unwrap();
        stream
            .write_all(&[&greeting(0)[..], &ready("ROUTER")].concat())
            .unwrap();
        let requester = connected(REQ, &site.address(0, 0));
        requester.send(vec![7_u8; size], 0).unwrap();
        wait::until_true("the request", || {
            stream.peek(&mut [0; 1000]).unwrap() == 1000
        });
        stream
    });
    let mut bytes = Vec::new();
    first.read_to_end(&mut bytes).unwrap();
    assert!(bytes.ends_with(&vec![7; 6_000_000]));
}
