//! A message that exceeds a limit of its node is dropped alone. Clients that expect an answer get
//! an error, and other messages of the same socket are handled normally.

use chaos_tests::live::options::zmesh;
use chaos_tests::live::raw::Raw;
use chaos_tests::live::service::worker;
use chaos_tests::live::socket::{Message, connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Mesh, Node, wait};

const LIMITS: [&str; 4] = ["--max-message", "1MiB", "--max-frames", "10"];

/// Messages that exceed each limit: a frame that is too large, a message that is too large, and one
/// with too many frames. Each needs more than one read.
fn excesses() -> [Message; 3] {
    [
        vec![vec![b'x'; 3 << 20]],
        vec![vec![b'x'; 300 << 10]; 5],
        vec![b"x".to_vec(); 100_000],
    ]
}

/// Sends these frames, followed by too much data.
fn send(socket: &zmq::Socket, head: &[&[u8]], excess: &Message) {
    let head = head.iter().copied();
    let frames: Vec<&[u8]> = head.chain(excess.iter().map(|it| &it[..])).collect();
    socket.send_multipart(frames, 0).unwrap();
}

fn dealer(node: &Node) -> zmq::Socket {
    connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()])
}

fn next_message(socket: &zmq::Socket) -> Message {
    receive(socket, TIMEOUT).expect("an answer")
}

/// Checks that the error names the limit and the remedy.
fn is_refused(answer: &[Vec<u8>]) {
    let text = String::from_utf8_lossy(&answer[2]);
    assert_eq!(answer[..2], [&b"$zmesh.error"[..], b"bad_request"]);
    assert!(text.contains("raise --max-"), "{text}");
}

#[test]
fn other_messages_and_tasks_are_delivered() {
    let mesh = Mesh::start_with(2, &LIMITS);
    let [first, second] = &mesh.nodes[..] else {
        unreachable!("two were started")
    };
    let context = zmq::Context::new();
    let subscriber = subscriber(&context, second.endpoint(), &["topic"]);
    let publisher = publisher(&context, first.endpoint());
    let pusher = connect(&context, zmq::PUSH, &[first.endpoint()]);
    let puller = dealer(second);
    let work = ["$zmesh.work", "topic", "1000"];
    puller.send_multipart(work, 0).unwrap();
    for (number, excess) in excesses().iter().enumerate() {
        for socket in [&publisher, &pusher] {
            socket.send_multipart(["topic", "before"], 0).unwrap();
            send(socket, &[b"topic"], excess);
            socket.send_multipart(["topic", "after"], 0).unwrap();
        }
        for body in [b"before", &b"after"[..]] {
            let message = receive_data(&subscriber, TIMEOUT).expect("a message");
            assert_eq!(message, [b"topic", body]);
            assert_eq!(next_message(&puller)[1], body);
        }
        let dropped = first.metric("zmesh_messages_dropped_total", "reason=\"over_limit\"");
        assert_eq!(dropped, number as u64 + 1);
        let refused = first.metric("zmesh_tasks_ended_total", "outcome=\"refused\"");
        assert_eq!(refused, number as u64 + 1);
    }
    first.logged("was dropped: a message has at most 1048576 bytes");
}

#[test]
fn a_requester_gets_an_error_and_can_use_the_same_socket_again() {
    let mesh = Mesh::start_with(2, &LIMITS);
    let worker = worker(&mesh.nodes[1], "service", "1");
    let asking = connect(&zmq::Context::new(), zmq::REQ, &[mesh.nodes[0].endpoint()]);
    let dealer = dealer(&mesh.nodes[0]);
    for excess in &excesses() {
        send(&asking, &[b"service"], excess);
        is_refused(&next_message(&asking));
        asking.send_multipart(["service", "body"], 0).unwrap();
        let request = next_message(&worker);
        worker
            .send_multipart([&request[0][..], b"done"], 0)
            .unwrap();
        assert_eq!(next_message(&asking), [b"done"]);

        // The error contains the id that the client has chosen.
        for frames in [[&b"$zmesh.request"[..], b"7"], [b"$zmesh.publish", b"7"]] {
            send(&dealer, &[&frames[..], &[b"service"]].concat(), excess);
            let answer = next_message(&dealer);
            is_refused(&answer);
            assert_eq!(answer[3], b"7");
        }
        for verb in ["$zmesh.serve", "$zmesh.done", "$zmesh.subscribe", "service"] {
            send(&dealer, &[verb.as_bytes()], excess);
            is_refused(&next_message(&dealer));
        }
    }
    let closed =
        mesh.nodes[0].closed("message_too_large") + mesh.nodes[0].closed("too_many_frames");
    assert_eq!(closed, 0);
}

#[test]
fn a_requester_gets_an_error_if_the_reply_exceeds_a_limit() {
    let mut mesh = Mesh::start_with(1, &LIMITS);
    let rep_port = ["--service", "rep:rep-port=0"];
    let options = mesh.next_options().flags(&LIMITS).flags(&rep_port);
    mesh.nodes.push(Node::start(options));
    mesh.settle();
    let [first, second] = &mesh.nodes[..] else {
        unreachable!("two were started")
    };
    let plain = worker(second, "plain", "1");
    let majordomo = dealer(second);
    let ready: [&[u8]; 4] = [b"", b"MDPW01", &[1], b"majordomo"];
    majordomo.send_multipart(ready, 0).unwrap();
    let rep = connect(&zmq::Context::new(), zmq::REP, &[second.worker_endpoint()]);
    for service in ["plain", "majordomo", "rep"] {
        first.wait_workers(service, 1);
    }
    let asking = connect(&zmq::Context::new(), zmq::REQ, &[first.endpoint()]);
    // The first frames of each worker's reply, derived from the request.
    let plain_envelope = |request: &Message| vec![request[0].clone()];
    let majordomo_envelope =
        |request: &Message| [&request[..2], &[vec![3]], &request[3..5]].concat();
    let rep_envelope = |_: &Message| Vec::new();
    type Envelope<'a> = &'a dyn Fn(&Message) -> Message;
    let workers: [(&str, &zmq::Socket, Envelope); 3] = [
        ("plain", &plain, &plain_envelope),
        ("majordomo", &majordomo, &majordomo_envelope),
        ("rep", &rep, &rep_envelope),
    ];
    let good = vec![b"done".to_vec()];
    for (service, worker, envelope) in workers {
        for excess in &excesses() {
            for answer in [excess, &good] {
                asking.send_multipart([service, "body"], 0).unwrap();
                // Skip heartbeats, and the error for the previous reply.
                let request = std::iter::repeat_with(|| next_message(worker));
                let mut request = request.filter(|it| it.last().is_some_and(|it| it == b"body"));
                let frames = envelope(&request.next().unwrap());
                let frames: Vec<&[u8]> = frames.iter().map(|it| &it[..]).collect();
                send(worker, &frames, answer);
                let received = next_message(&asking);
                match answer == &good {
                    true => assert_eq!(received, good, "{service}"),
                    false => {
                        assert_eq!(received[1], b"worker_lost", "{service}");
                        let text = String::from_utf8_lossy(&received[2]);
                        assert!(text.contains("answer was dropped"), "{text}");
                    }
                }
            }
        }
    }
}

#[test]
fn a_too_large_message_is_dropped_as_soon_as_its_size_is_known() {
    let mesh = Mesh::start_with(1, &LIMITS);
    let node = &mesh.nodes[0];
    let frame_of_2_63_bytes = [2, 0x80, 0, 0, 0, 0, 0, 0, 0, 1, 2, 3];
    for (before, bytes) in [&frame_of_2_63_bytes[..], &[1, 0].repeat(1_000_000)]
        .iter()
        .enumerate()
    {
        let mut raw = Raw::handshake(&node.client, "PUB");
        raw.send(bytes);
        wait::until_true("it to be counted", || {
            let dropped = node.metric("zmesh_messages_dropped_total", "reason=\"over_limit\"");
            dropped == before as u64 + 1
        });
        raw.end();
        raw.until_closed();
    }
}

#[test]
fn the_command_line_reports_messages_over_the_limits_and_sends_the_others() {
    let mesh = Mesh::start_with(1, &LIMITS);
    let node = &mesh.nodes[0];
    let pushes = |body: &[&str]| {
        let mut command = zmesh();
        command.args(["push", "--node", &node.client, "jobs"]);
        let output = command.args(body).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status.code(), stderr)
    };
    let (code, stderr) = pushes(&["x"; 10]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains("--max-frames"), "{stderr}");
    assert_eq!(pushes(&["x"; 9]), (Some(0), String::new()));
    wait::until_true("the task", || {
        node.metric("zmesh_tasks", "state=\"ready\"") == 1
    });
}
