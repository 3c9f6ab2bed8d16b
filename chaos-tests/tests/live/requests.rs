//! Request/reply in a real mesh: a REQ socket at any node reaches a worker at any node. The
//! simulation checks that each request ends before its deadline.

use std::collections::BTreeSet;
use std::process::Stdio;

use chaos_tests::live::options::zmesh;
use chaos_tests::live::raw::{Raw, frame};
use chaos_tests::live::running::Running;
use chaos_tests::live::service::worker;
use chaos_tests::live::socket::{Message, connect, receive};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use zmesh_core::wire::RequestSeq;
use zmesh_core::wire::services::RequestId;
use zmesh_node::report;

fn text(frame: &[u8]) -> String {
    String::from_utf8_lossy(frame).into_owned()
}

/// A REQ socket at a node.
fn requester(node: &Node) -> zmq::Socket {
    connect(&zmq::Context::new(), zmq::REQ, &[node.endpoint()])
}

/// Sends a request, and waits for the outcome.
fn ask(socket: &zmq::Socket, service: &str, body: &[&str]) -> Message {
    let mut frames = vec![service];
    frames.extend(body);
    socket.send_multipart(frames, 0).unwrap();
    receive(socket, TIMEOUT).expect("it ends in time")
}

/// The code of an error.
fn code(answer: &Message) -> &str {
    match &answer[..] {
        [first, code, reason, _] if first == b"$zmesh.error" => {
            assert!(!reason.is_empty(), "an error has a reason");
            std::str::from_utf8(code).unwrap()
        }
        _ => "answered",
    }
}

/// Replies to one request with its own body after a word.
fn answer_one(socket: &zmq::Socket) -> Message {
    let request = receive(socket, TIMEOUT).expect("a request comes");
    let mut answer = vec![request[0].clone(), b"done".to_vec()];
    answer.extend_from_slice(&request[1..]);
    socket.send_multipart(answer, 0).unwrap();
    request
}

#[test]
fn a_request_at_one_node_is_answered_by_a_worker_at_another() {
    let mesh = Mesh::start(3);
    let service = mesh.topic_owned_by(1, "service");
    let worker = worker(&mesh.nodes[2], &service, "1");
    let asking = requester(&mesh.nodes[0]);
    std::thread::scope(|scope| {
        // The socket stays open until all replies have arrived, because closing it would drop
        // unsent ones.
        let worker = scope.spawn(move || {
            (0..101).for_each(|_| drop(answer_one(&worker)));
            worker
        });
        for number in 0..100 {
            let number = number.to_string();
            let answer = ask(&asking, &service, &[&number, ""]);
            assert_eq!(answer, [b"done", number.as_bytes(), b""]);
        }
        // A large body, and a request with an id of the requester.
        let dealer = connect(
            &zmq::Context::new(),
            zmq::DEALER,
            &[mesh.nodes[1].endpoint()],
        );
        let large = "x".repeat(3 << 20);
        let request = ["$zmesh.request", "my name", &service, &large];
        dealer.send_multipart(request, 0).unwrap();
        let answer = receive(&dealer, TIMEOUT).expect("it comes");
        assert_eq!(answer[..2], [&b"$zmesh.reply"[..], b"my name"]);
        assert_eq!(answer[3], large.as_bytes());
        drop(worker.join());
    });
    // The status of clients and links includes requests.
    let clients = mesh.nodes[0].clients();
    let counts = |it: &report::Connection| (it.taken_messages, it.delivered_messages);
    assert_eq!(clients.iter().map(counts).collect::<Vec<_>>(), [(100, 100)]);
    let on_link = |from: usize, to: &str| {
        let name = "zmesh_link_messages_total";
        mesh.nodes[from].metric(name, &format!("peer=\"{to}\""))
    };
    let (through_owner, direct) = (on_link(0, "n2"), on_link(0, "n3"));
    assert_eq!((through_owner + direct, on_link(2, "n1")), (100, 100));
    assert!(direct > 0, "later requests skip the owner");
}

#[test]
fn a_req_socket_with_correlation_never_accepts_a_late_reply() {
    let mesh = Mesh::start(3);
    let service = mesh.topic_owned_by(1, "service");
    let worker = worker(&mesh.nodes[2], &service, "2");
    let asking = zmq::Context::new().socket(zmq::REQ).unwrap();
    asking.set_req_relaxed(true).unwrap();
    asking.set_req_correlate(true).unwrap();
    asking.set_linger(0).unwrap();
    asking.connect(&mesh.nodes[0].endpoint()).unwrap();
    for body in ["given up", "asked instead"] {
        asking.send_multipart([&service, body], 0).unwrap();
    }
    // Replies arrive in order, so the first one is already there when the second one arrives.
    for _ in 0..2 {
        answer_one(&worker);
    }
    let answer = receive(&asking, TIMEOUT).expect("an answer");
    assert_eq!(answer, [&b"done"[..], b"asked instead"]);
    // Errors and the replies of Majordomo workers also reach the requester.
    assert_eq!(code(&ask(&asking, "nobody", &[])), "no_worker");
    let answer = ask(&asking, "MDPC01", &["mmi.service", &service]);
    assert_eq!(answer, [&b"MDPC01"[..], b"mmi.service", b"200"]);
}

#[test]
fn failed_requests_get_an_error() {
    let mesh = Mesh::start(2);
    let service = mesh.topic_owned_by(1, "service");
    let asking = requester(&mesh.nodes[0]);
    assert_eq!(code(&ask(&asking, &service, &[""])), "no_worker");
    let stalled = worker(&mesh.nodes[1], &service, "2");
    let answer = ask(&asking, &service, &["a"]);
    assert_eq!(code(&answer), "timeout");
    // Its id is the one that the worker has. A late reply reaches no client.
    let request = answer_one(&stalled);
    assert_eq!(text(&answer[3]), text(&request[0]));
    std::thread::scope(|scope| {
        scope.spawn(move || {
            receive(&stalled, TIMEOUT).expect("a request comes");
            drop(stalled);
        });
        assert_eq!(code(&ask(&asking, &service, &["b"])), "worker_lost");
    });
    assert_eq!(code(&ask(&asking, &service, &["c"])), "no_worker");
}

#[test]
fn idempotent_requests_are_retried_when_a_worker_is_lost() {
    let mesh = Mesh::start_with(3, &["--service", "twice:idempotent=yes"]);
    let first = worker(&mesh.nodes[1], "twice", "1");
    let asking = requester(&mesh.nodes[0]);
    asking.send_multipart(["twice", "body"], 0).unwrap();
    let request = receive(&first, TIMEOUT).expect("a request comes");
    let second = worker(&mesh.nodes[2], "twice", "1");
    drop(first);
    let again = answer_one(&second);
    assert_eq!(text(&again[0]), format!("{}.1", text(&request[0])));
    let answer = receive(&asking, TIMEOUT).expect("an answer");
    assert_eq!(answer, [&b"done"[..], b"body"]);
    assert_eq!(mesh.nodes[0].metric("zmesh_request_retries_total", ""), 1);
}

#[test]
fn a_service_has_its_own_deadline_and_its_failures_have_names_in_the_log() {
    let mesh = Mesh::start_with(2, &["--service", "quick:deadline=300ms"]);
    let _stalled = worker(&mesh.nodes[1], "quick", "1");
    let answer = ask(&requester(&mesh.nodes[0]), "quick", &["a"]);
    assert_eq!(code(&answer), "timeout");
    assert!(text(&answer[2]).starts_with("no answer within 0.3 s: "));
    let line = format!(
        "request={} service=\"quick\" code=\"timeout\"",
        text(&answer[3])
    );
    mesh.nodes[0].logged(&line);
}

/// Fails two requests. Returns the mesh and the requester if the third is refused. On a busy
/// machine, it can come so late that the breaker lets it pass as a trial.
fn mesh_with_open_breaker() -> Option<(Mesh, zmq::Socket)> {
    let mesh = Mesh::start_with(2, &["--service", "weak:breaker=2"]);
    let asking = requester(&mesh.nodes[0]);
    let mut failed_at = std::time::Instant::now();
    for _ in 0..2 {
        let worker = worker(&mesh.nodes[1], "weak", "1");
        asking.send_multipart(["weak", "body"], 0).unwrap();
        receive(&worker, TIMEOUT).expect("a request comes");
        failed_at = std::time::Instant::now();
        drop(worker);
        let answer = receive(&asking, TIMEOUT).expect("it ends in time");
        assert_eq!(code(&answer), "worker_lost");
    }
    let answer = ask(&asking, "weak", &["body"]);
    // The breaker first waits for a second.
    if code(&answer) != "busy" && failed_at.elapsed().as_secs() >= 1 {
        return None;
    }
    assert_eq!(code(&answer), "busy");
    assert!(text(&answer[2]).starts_with("the last 2 requests of this service failed"));
    Some((mesh, asking))
}

#[test]
fn the_circuit_breaker_opens_after_failures_and_closes_when_a_worker_succeeds() {
    let (mesh, asking) = wait::until("a refusal by the breaker", mesh_with_open_breaker);
    let open = || mesh.nodes[0].metric("zmesh_service_breakers_open", "");
    assert_eq!(open(), 1);
    let good = worker(&mesh.nodes[1], "weak", "1");
    std::thread::scope(|scope| {
        let good = scope.spawn(move || {
            answer_one(&good);
            good
        });
        wait::until_true("an answer", || {
            code(&ask(&asking, "weak", &["body"])) == "answered"
        });
        drop(good.join());
    });
    assert_eq!(open(), 0);
}

#[test]
fn rep_sockets_serve_the_service_of_their_port() {
    let flags = ["--service", "old:rep-port=0"];
    let mut mesh = Mesh::start(1);
    let options = mesh.next_options().flags(&flags);
    mesh.nodes.push(Node::start(options));
    mesh.settle();
    let endpoint = mesh.nodes[1].worker_endpoint();
    let context = zmq::Context::new();
    let rep = connect(&context, zmq::REP, std::slice::from_ref(&endpoint));
    mesh.nodes[0].wait_workers("old", 1);
    let asking = requester(&mesh.nodes[0]);
    std::thread::scope(|scope| {
        let rep = scope.spawn(move || {
            for _ in 0..20 {
                let request = receive(&rep, TIMEOUT).expect("a request comes");
                let answer = [&b"done"[..], &request[0], b""];
                rep.send_multipart(answer, 0).unwrap();
            }
            // One that it has when it goes is lost.
            receive(&rep, TIMEOUT).expect("a request comes");
        });
        for number in 0..20 {
            let number = number.to_string();
            let answer = ask(&asking, "old", &[&number, ""]);
            assert_eq!(answer, [b"done", number.as_bytes(), b""]);
        }
        let lost = ask(&asking, "old", &["last"]);
        assert_eq!(code(&lost), "worker_lost");
        drop(rep.join());
    });
    // The port refuses other socket types, and the client port refuses REP sockets.
    let refused = mesh.nodes[1].closed("unsupported_socket_type");
    let _other = connect(&context, zmq::REQ, &[endpoint]);
    let _elsewhere = connect(&context, zmq::REP, &[mesh.nodes[1].endpoint()]);
    wait::until_true("two refusals", || {
        mesh.nodes[1].closed("unsupported_socket_type") >= refused + 2
    });
}

#[test]
fn requests_fail_immediately_when_their_workers_node_dies() {
    let mut mesh = Mesh::start(3);
    let service = mesh.topic_owned_by(1, "service");
    let worker = worker(&mesh.nodes[2], &service, "1");
    let asking = requester(&mesh.nodes[0]);
    asking
        .send_multipart([service.as_str(), "body"], 0)
        .unwrap();
    receive(&worker, TIMEOUT).expect("a request comes");
    mesh.nodes.remove(2).kill();
    let answer = receive(&asking, TIMEOUT).expect("it ends in time");
    assert_eq!(code(&answer), "worker_lost");
}

#[test]
fn a_drain_waits_for_requests_in_flight() {
    let mut mesh = Mesh::start(2);
    let service = mesh.topic_owned_by(0, "service");
    // With more credit, it could get another request before the drain has begun.
    let worker = worker(&mesh.nodes[1], &service, "1");
    let asking = requester(&mesh.nodes[0]);
    asking
        .send_multipart([service.as_str(), "body"], 0)
        .unwrap();
    let request = receive(&worker, TIMEOUT).expect("a request comes");
    let leaving = mesh.nodes.remove(1);
    leaving.signal("TERM");
    leaving.logged("draining");
    let second = requester(&mesh.nodes[0]);
    wait::until_true("that it gets nothing more", || {
        code(&ask(&second, &service, &[""])) == "no_worker"
    });
    worker
        .send_multipart([&request[0], &b"late".to_vec()], 0)
        .unwrap();
    assert_eq!(receive(&asking, TIMEOUT).unwrap(), [b"late"]);
    let mut leaving = leaving;
    assert_eq!(leaving.wait_end(), Some(0));
}

#[test]
fn invalid_messages_get_an_error_without_other_effects() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    let long = "s".repeat(10 << 10);
    let bad: [&[&str]; 17] = [
        &["$zmesh.nope"],
        &["$zmesh.serve"],
        &["$zmesh.serve", "a"],
        &["$zmesh.serve", "a", "0"],
        &["$zmesh.serve", "a", "9223372036854775808"],
        &["$zmesh.serve", "a", "many"],
        &["$zmesh.serve", "a", "1", "more"],
        &["$zmesh.serve", "", "1"],
        &["$zmesh.serve", &long, "1"],
        &["$zmesh.serve", "0000000000000001-1", "1"],
        &["$zmesh.serve", "MDPW01", "1"],
        &["$zmesh.unserve"],
        &["$zmesh.unserve", "a"],
        &["$zmesh.unserve", "a", "more"],
        &["$zmesh.request", "id"],
        &["$zmesh.request", &long, "a"],
        &[&long, "body"],
    ];
    // A reply may arrive late, from a worker whose node has restarted. This is no error.
    let old = RequestId {
        requester: 1,
        number: RequestSeq::FIRST,
        attempt: 0,
    };
    let old = old.to_string();
    socket.send_multipart([&old, "body"], 0).unwrap();
    for frames in bad {
        socket.send_multipart(frames, 0).unwrap();
        let answer = receive(&socket, TIMEOUT).expect("an answer");
        assert_eq!(code(&answer), "bad_request", "{frames:?}");
    }
    socket
        .send_multipart(["$zmesh.serve", "a", "1"], 0)
        .unwrap();
    socket.send_multipart([&old, "body"], 0).unwrap();
    for id in ["nobody-1", "0000000000000001-1", &format!("{old}0")] {
        socket.send_multipart([id, "body"], 0).unwrap();
        let answer = receive(&socket, TIMEOUT).expect("an answer");
        assert_eq!(code(&answer), "bad_request", "{id}");
    }
    // The connection stays open, and other clients are not affected.
    let asking = requester(node);
    asking.send_multipart(["a", "body"], 0).unwrap();
    let request = answer_one(&socket);
    let answer = receive(&asking, TIMEOUT).unwrap();
    assert_eq!(answer, [&b"done"[..], b"body"]);
    // A repeated reply is no error, either.
    socket
        .send_multipart([&request[0], &request[1]], 0)
        .unwrap();
    asking.send_multipart(["a", "next"], 0).unwrap();
    assert_eq!(answer_one(&socket)[1], b"next");
    // A REQ socket that omits its delimiter counts as a DEALER.
    let mut raw = Raw::handshake(&node.client, "REQ");
    raw.send(&frame(b"nobody", false));
    assert_eq!(raw.frame().1, b"$zmesh.error");
}

#[test]
fn the_commands_request_and_reply_work() {
    let mesh = Mesh::start(2);
    let reply = zmesh()
        .args(["reply", "upper", "--command", "tr a-z A-Z"])
        .args(["--node", &mesh.nodes[1].client])
        .spawn();
    let _reply = Running(reply.unwrap());
    let request = |arguments: &[&str]| {
        let mut command = zmesh();
        command.arg("request").args(arguments);
        command.args(["--node", &mesh.nodes[0].client]);
        command.stdin(Stdio::null()).output().unwrap()
    };
    wait::until_true("the worker", || {
        mesh.nodes[1].metric("zmesh_workers", "") > 0
    });
    let answer = request(&["upper", "a b", "c"]);
    assert_eq!(text(&answer.stdout), "A B\tC\n", "{}", text(&answer.stderr));
    let services = mesh.nodes[0].services();
    let [upper] = &services[..] else {
        panic!("one service: {services:?}")
    };
    assert_eq!((upper.name.as_str(), upper.workers.len()), ("upper", 1));
    assert_eq!(upper.workers[0].node, "n2");
    let answer = request(&["upper", "x", "--json"]);
    assert_eq!(text(&answer.stdout), "{\"frames\":[\"X\"]}\n");
    let nobody = request(&["lower", "x"]);
    assert_eq!(nobody.status.code(), Some(1));
    assert!(
        text(&nobody.stderr).starts_with("no_worker: "),
        "{}",
        text(&nobody.stderr)
    );
}

#[test]
fn a_request_can_be_explained_by_its_id() {
    let mesh = Mesh::start(3);
    let service = mesh.topic_owned_by(1, "service");
    let worker = worker(&mesh.nodes[2], &service, "1");
    let asking = requester(&mesh.nodes[0]);
    asking.send_multipart([&service, "x"], 0).unwrap();
    let request = answer_one(&worker);
    receive(&asking, TIMEOUT).expect("an answer");
    let id = text(&request[0]);
    let trace = |node: usize, id: &str| {
        let address = &mesh.nodes[node].client;
        let mut command = zmesh();
        command.args(["trace", "--request", id, "--json", "--node", address]);
        command.output().unwrap()
    };
    let answer: report::RequestTrace = serde_json::from_slice(&trace(1, &id).stdout).unwrap();
    let steps = answer.steps.iter();
    let steps: BTreeSet<(&str, &str, &str)> = steps
        .map(|it| (&it.node[..], &it.what[..], &it.to[..]))
        .collect();
    let expected = [
        ("n1", "asked", "n2"),
        ("n2", "given", "n3"),
        ("n3", "handed", ""),
        ("n3", "answered", ""),
        ("n1", "done", ""),
    ];
    assert_eq!(steps, BTreeSet::from(expected));
    // The error of a request without workers contains its id, too.
    let error = ask(&asking, "nobody", &[]);
    let answer = trace(0, &text(&error[3]));
    assert!(text(&answer.stdout).contains("no_worker"), "{answer:?}");
    let old = RequestId {
        requester: 1,
        number: RequestSeq::FIRST,
        attempt: 0,
    };
    assert_eq!(trace(0, &old.to_string()).status.code(), Some(1));
    assert_eq!(trace(0, "0000000000000001-1").status.code(), Some(2));
}
