//! Sockets behind ROUTER/DEALER proxies. Their messages begin with the addresses that the proxies
//! use, and the answers must begin with the same.

use std::time::Duration;

use zmesh_core::mesh::ClientId;
use zmesh_core::services::Limits;

use super::alone::{Alone, CLIENT, ME};

const WORKER: ClientId = ClientId(8);

/// Addresses as ZeroMQ generates them.
const NEAR: &[u8] = b"\0\x91\x02\x03\x04";
const FAR: &[u8] = b"\0\0\0\0\0";

/// The number that `ZMQ_REQ_CORRELATE` adds to a request.
const NUMBER: &[u8] = b"\x07\xe5a\0";

type Frames<'a> = &'a [&'a [u8]];

/// Lets a worker reply to each request with "done" and the body.
fn answer(node: &mut Alone) {
    for request in node.received(WORKER) {
        let [id, body @ ..] = &request[..] else {
            panic!("a message has a frame")
        };
        let mut frames = vec![&id[..], b"done"];
        frames.extend(body.iter().map(|it| &it[..]));
        node.send_from(WORKER, &frames);
    }
}

fn with_worker(service: &[u8]) -> Alone {
    let mut node = Alone::single();
    node.services.handle_client_opened(WORKER);
    node.send_from(WORKER, &[b"$zmesh.serve", service, b"100"]);
    node
}

/// The answers that the proxy gets after a socket behind it has sent this message.
fn exchange(node: &mut Alone, request: Frames<'_>) -> Vec<Vec<Vec<u8>>> {
    node.send_from(CLIENT, request);
    answer(node);
    node.received(CLIENT)
}

#[test]
fn a_reply_begins_with_the_addresses_of_its_request() {
    let cases: [(Frames<'_>, Frames<'_>); 8] = [
        (&[b"", b"time", b"x"], &[b"", b"done", b"x"]),
        (&[b"time", b"x"], &[b"done", b"x"]),
        (&[b"time", b"", b"x"], &[b"done", b"", b"x"]),
        (&[NUMBER, b"", b"time", b"x"], &[NUMBER, b"", b"done", b"x"]),
        (
            &[b"$zmesh.request", b"7", b"time", b"x"],
            &[b"$zmesh.reply", b"7", b"done", b"x"],
        ),
        (
            &[b"", b"MDPC01", b"time", b"x"],
            &[b"", b"MDPC01", b"time", b"done", b"x"],
        ),
        (
            &[b"MDPC02", &[1], b"time", b"x"],
            &[b"MDPC02", &[3], b"time", b"done", b"x"],
        ),
        (&[b"", b"mmi.service", b"time"], &[b"", b"200"]),
    ];
    let mut node = with_worker(b"time");
    for addresses in [&[NEAR][..], &[NEAR, FAR], &[FAR; 9]] {
        for (request, answered) in cases {
            let replies = exchange(&mut node, &[addresses, request].concat());
            assert_eq!(replies, [[addresses, answered].concat()], "{request:?}");
        }
    }
    let replies = exchange(&mut node, &[b"time", b"", b"x"]);
    assert_eq!(replies, [[&b"done"[..], b"", b"x"]]);
    // The number of this request looks like the name of a service.
    let replies = exchange(&mut node, &[NEAR, b"abcd", b"", b"time", b"x"]);
    assert_eq!(replies, [[NEAR, b"abcd", b"", b"done", b"x"]]);
    let replies = exchange(&mut node, &[NEAR, b"abcd", b"", b"nobody", b"x"]);
    assert_eq!(replies[0][3..5], [&b"$zmesh.error"[..], b"no_worker"]);
}

#[test]
fn an_error_passes_through_proxies() {
    let mut node = Alone::single();
    let cases: [(Frames<'_>, Frames<'_>, &[u8]); 6] = [
        (&[b"", b"nobody", b"x"], &[b""], b"no_worker"),
        (&[b"nobody", b"x"], &[], b"no_worker"),
        (&[NUMBER, b"", b"nobody"], &[NUMBER, b""], b"no_worker"),
        (&[b"$zmesh.request", b"7", b"nobody"], &[], b"no_worker"),
        (&[b"", b"$zmesh.nope"], &[b""], b"bad_request"),
        // This registration fails, because the node must notice when a worker disconnects.
        (&[b"$zmesh.serve", b"time", b"1"], &[], b"bad_request"),
    ];
    for (request, begin, code) in cases {
        let replies = exchange(&mut node, &[&[NEAR, FAR], request].concat());
        let begin = [&[NEAR, FAR], begin, &[b"$zmesh.error", code]].concat();
        assert_eq!(replies.len(), 1, "{request:?}");
        assert_eq!(replies[0][..begin.len()], begin, "{request:?}");
    }
}

#[test]
fn a_probe_is_not_answered() {
    let mut node = with_worker(b"time");
    // The proxy has this option, and the sockets behind it have it, too.
    for probe in [&[&b""[..]][..], &[NEAR, b""], &[NEAR, FAR, b""]] {
        assert!(exchange(&mut node, probe).is_empty(), "{probe:?}");
    }
    assert_eq!(
        exchange(&mut node, &[b"time", b"x"])[0],
        [b"done", &b"x"[..]]
    );
    // Only a new socket sends a probe.
    assert_eq!(exchange(&mut node, &[b""])[0][1], b"bad_request");
}

#[test]
fn a_requester_over_its_limit_does_not_block_others_behind_the_same_proxy() {
    let limits = Limits {
        client_in_flight: 5,
        proxied_in_flight: 10,
        ..Limits::default()
    };
    let mut node = Alone::beside(&[ME.0], limits);
    node.pass(Duration::from_secs(3));
    node.services.handle_client_opened(WORKER);
    node.send_from(WORKER, &[b"$zmesh.serve", b"time", b"100"]);
    for _ in 0..12 {
        node.send_from(CLIENT, &[NEAR, b"time"]);
    }
    let refused = node.received(CLIENT);
    assert_eq!(refused.len(), 2);
    assert!(refused.iter().all(|it| it[2] == b"busy"), "{refused:?}");
    assert!(node.services.may_read(CLIENT) && !node.services.is_idle(CLIENT));
    node.send_from(CLIENT, &[FAR, b"time"]);
    answer(&mut node);
    assert_eq!(node.received(CLIENT).len(), 11);
    assert!(node.services.is_idle(CLIENT));
}
