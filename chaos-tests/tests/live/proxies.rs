//! Clients behind ROUTER/DEALER proxies, and clients that probe routers. They must get their
//! answers as if they were connected directly.

use chaos_tests::live::proxy::Proxy;
use chaos_tests::live::service::{StopOnDrop, serve};
use chaos_tests::live::socket::{Message, connect, receive, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Mesh, wait};
use std::sync::atomic::AtomicBool;

/// Sets the options of a socket before it connects.
type SetUp = fn(&zmq::Socket) -> zmq::Result<()>;

/// Sockets that can send requests.
const ASKERS: [(zmq::SocketType, SetUp); 5] = [
    (zmq::REQ, |_| Ok(())),
    (zmq::REQ, |it| it.set_probe_router(true)),
    (zmq::REQ, |it| {
        it.set_req_relaxed(true)?;
        it.set_req_correlate(true)
    }),
    (zmq::DEALER, |_| Ok(())),
    (zmq::DEALER, |it| it.set_probe_router(true)),
];

/// Sends a request, and returns the first received message.
fn ask(socket: &zmq::Socket, frames: &[&str]) -> Message {
    socket.send_multipart(frames, 0).unwrap();
    receive(socket, TIMEOUT).expect("it ends in time")
}

#[test]
fn requests_through_proxies_get_their_reply() {
    let mesh = Mesh::start(2);
    let (stop, context) = (AtomicBool::new(false), zmq::Context::new());
    let mut proxies: Vec<Proxy> = Vec::new();
    let mut endpoints = vec![mesh.nodes[0].endpoint()];
    for _ in 0..3 {
        let proxy = Proxy::start(&endpoints[endpoints.len() - 1]);
        endpoints.push(proxy.endpoint.clone());
        proxies.push(proxy);
    }
    std::thread::scope(|scope| {
        let _stopper = StopOnDrop(&stop);
        scope.spawn(|| serve(&stop, &mesh.nodes[1].endpoint(), "time"));
        wait::until_true("the worker", || {
            mesh.nodes[1].metric("zmesh_workers", "") > 0
        });
        for (hops, endpoint) in endpoints.iter().enumerate() {
            for (number, (kind, set)) in ASKERS.into_iter().enumerate() {
                let socket = connect(&context, kind, &[]);
                set(&socket).unwrap();
                socket.connect(endpoint).unwrap();
                for body in ["", "a"] {
                    let answer = ask(&socket, &["time", body, "x"]);
                    let right = [body.as_bytes(), b"x"];
                    assert_eq!(answer, right, "requester {number} behind {hops} proxies");
                }
                let error = ask(&socket, &["nobody", "x"]);
                assert_eq!(error[..2], [&b"$zmesh.error"[..], b"no_worker"]);
            }
        }
    });
}

#[test]
fn messages_published_through_a_proxy_are_acked() {
    let mesh = Mesh::start(2);
    let proxy = Proxy::start(&mesh.nodes[0].endpoint());
    let context = zmq::Context::new();
    let listening = subscriber(&context, mesh.nodes[1].endpoint(), &["news."]);
    let desks =
        [0, 1].map(|_| connect(&context, zmq::DEALER, std::slice::from_ref(&proxy.endpoint)));
    // The same id of two publishers belongs to two messages, while a resent message is one.
    for (desk, body) in [(0, "first"), (1, "second"), (0, "first")] {
        let answer = ask(&desks[desk], &["$zmesh.publish", "7", "news.a", body]);
        assert_eq!(answer, [&b"$zmesh.published"[..], b"7", b"1"]);
    }
    let wrong = ask(&desks[0], &["$zmesh.publish", "8", "$zmesh.own"]);
    assert_eq!([&wrong[1][..], &wrong[3]], [&b"bad_request"[..], b"8"]);
    ask(&desks[0], &["$zmesh.publish", "9", "news.a", "last"]);
    for body in ["first", "second", "last"] {
        let message = receive_data(&listening, TIMEOUT).expect("a message");
        assert_eq!(message[1], body.as_bytes());
    }
}

#[test]
fn a_worker_behind_a_proxy_is_told_to_connect_directly() {
    let mesh = Mesh::start(1);
    let proxy = Proxy::start(&mesh.nodes[0].endpoint());
    let context = zmq::Context::new();
    let socket = connect(&context, zmq::DEALER, std::slice::from_ref(&proxy.endpoint));
    let frames: [&[&str]; 4] = [
        &["$zmesh.serve", "time", "1"],
        &["$zmesh.work", "jobs", "1"],
        &["$zmesh.subscribe", "news.", "desk"],
        &["MDPW02", "\u{1}", "time"],
    ];
    for frames in frames {
        let answer = ask(&socket, frames);
        assert_eq!(answer[1], b"bad_request", "{frames:?}");
        let text = String::from_utf8_lossy(&answer[2]);
        assert!(text.contains("connect to a node themselves"), "{text}");
    }
    assert!(mesh.nodes[0].services().is_empty());
}
