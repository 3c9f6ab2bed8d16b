//! Every socket type, bound and connected, over TCP and IPC: messages cross two nodes unchanged.

use chaos_tests::live::socket::Message;
use tempfile::TempDir;
use zmq::{DEALER, PUB, PULL, PUSH, REP, REQ, ROUTER, SUB, Socket, SocketType, XPUB, XSUB};

use super::{ANY_PORT, Site, bound, endpoint, ipc, next, open, reach, subscribed};

/// What the node does, and whether it uses `ipc://`.
const WAYS: [(&str, bool); 4] = [
    ("bind", false),
    ("bind", true),
    ("connect", false),
    ("connect", true),
];

/// A sender at the first node, and its receiver at the second.
struct Case {
    /// Their topic, service or queue.
    name: String,
    sockets: [Socket; 2],
}

/// Starts two nodes with each pair of sockets in each way. `key` is the setting for their name.
fn cases(pairs: &[[SocketType; 2]], key: Option<&str>) -> (Vec<Case>, Site, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let (mut cases, mut texts) = (Vec::new(), [String::new(), String::new()]);
    for (pair, way) in pairs.iter().flat_map(|it| (0..4).map(move |way| (it, way))) {
        let ways = [WAYS[way], WAYS[(way + 1) % 4]];
        let name = format!("{:?}-{:?}-{}-{}.", pair[0], pair[1], ways[0].0, way);
        let more = key.map_or(String::new(), |key| format!("{key} = \"{name}\""));
        let sockets = [0, 1].map(|side| {
            let ((role, is_ipc), kind) = (ways[side], pair[side]);
            let address = match is_ipc {
                true => ipc(&folder, &format!("{}-{side}", cases.len())),
                false => ANY_PORT.into(),
            };
            let (socket, address) = match role {
                "bind" => (open(kind), address),
                _ => bound(kind, &address),
            };
            texts[side] += &endpoint(role, &address, kind, &more);
            socket
        });
        cases.push(Case { name, sockets });
    }
    let site = Site::start(&[&texts[0], &texts[1]]);
    for (index, case) in cases.iter().enumerate() {
        for side in (0..2).filter(|side| WAYS[(index + side) % 4].0 == "bind") {
            let address = site.address(side, index);
            case.sockets[side].connect(&address).unwrap();
        }
    }
    (cases, site, folder)
}

/// Messages that a node could take for something else.
fn messages() -> Vec<Message> {
    let bytes = |length: usize| (0..length).map(|it| (it % 257) as u8).collect();
    let texts: [&[&str]; 9] = [
        &["one frame"],
        &[""],
        &["", "", ""],
        &["a", "", "b", ""],
        &["\u{1}a subscription"],
        &["$zmesh.error", "timeout", "no error"],
        &["$zmesh.serve", "other", "1"],
        &["$zmesh.ready"],
        &["MDPC02", "\u{1}", "other", "body"],
    ];
    let frames = |it: &[&str]| it.iter().map(|it| it.as_bytes().to_vec()).collect();
    let binary = [
        vec![bytes(255), bytes(256)],
        vec![bytes(70_000)],
        vec![bytes(1), bytes(2 << 20), bytes(0)],
        vec![bytes(2); 40],
    ];
    texts.map(frames).into_iter().chain(binary).collect()
}

/// Compares without printing megabytes.
fn assert_same(got: &[Vec<u8>], sent: &[Vec<u8>], name: &str) {
    let short = |message: &[Vec<u8>]| -> Vec<String> {
        let start = |it: &Vec<u8>| it[..it.len().min(20)].escape_ascii().to_string();
        let shown = |it: &Vec<u8>| format!("{} ({})", start(it), it.len());
        message.iter().map(shown).collect()
    };
    assert!(got == sent, "{name} {:?} != {:?}", short(got), short(sent));
}

fn assert_passed(sender: &Socket, receiver: &Socket, messages: &[Message], name: &str) {
    for message in messages {
        sender.send_multipart(message, 0).unwrap();
    }
    for message in messages {
        assert_same(&next(receiver), message, name);
    }
}

#[test]
fn publishers_and_subscribers_with_a_topic_exchange_any_message_unchanged() {
    let (cases, _site, _folder) = cases(&[[PUB, SUB], [XPUB, XSUB]], Some("topic"));
    let messages = messages();
    for Case { name, sockets } in cases {
        let [publisher, subscriber] = sockets;
        let subscriber = subscribed(subscriber, "");
        reach(&publisher, &subscriber, &[&name]);
        assert_passed(&publisher, &subscriber, &messages, &name);
    }
}

#[test]
fn publishers_and_subscribers_without_a_topic_exchange_their_own_topics_unchanged() {
    let (cases, _site, _folder) = cases(&[[PUB, XSUB], [XPUB, SUB]], None);
    for Case { name, sockets } in cases {
        let [publisher, subscriber] = sockets;
        let subscriber = subscribed(subscriber, &name);
        reach(&publisher, &subscriber, &[&name]);
        let mut messages = messages();
        for message in &mut messages {
            message[0].splice(..0, name.bytes());
        }
        // An XSUB socket does not filter, so it would show this.
        publisher.send("another topic", 0).unwrap();
        assert_passed(&publisher, &subscriber, &messages, &name);
    }
}

#[test]
fn pushers_and_pullers_exchange_any_task_unchanged() {
    let (cases, _site, _folder) = cases(&[[PUSH, PULL]], Some("queue"));
    for Case { name, sockets } in cases {
        assert_passed(&sockets[0], &sockets[1], &messages(), &name);
    }
}

#[test]
fn requesters_and_workers_exchange_any_request_and_reply_unchanged() {
    let pairs = [[REQ, REP], [DEALER, ROUTER], [REQ, ROUTER], [DEALER, REP]];
    let (cases, _site, _folder) = cases(&pairs, Some("service"));
    let messages = messages();
    for Case { name, sockets } in cases {
        let [requester, worker] = sockets;
        let own: Message = match requester.get_socket_type().unwrap() {
            DEALER => vec![b"number 7".to_vec(), Vec::new()],
            _ => Vec::new(),
        };
        for (request, reply) in messages.iter().zip(messages.iter().rev()) {
            let sent = own.iter().chain(request);
            requester.send_multipart(sent, 0).unwrap();
            let got = next(&worker);
            // A ROUTER socket sees its peer, and the empty frame of a REQ socket.
            let is_router = worker.get_socket_type().unwrap() == ROUTER;
            let (envelope, body) = got.split_at(if is_router { 2 } else { 0 });
            assert_same(body, request, &name);
            let sent = envelope.iter().chain(reply);
            worker.send_multipart(sent, 0).unwrap();
            assert_same(&next(&requester), &[&own[..], reply].concat(), &name);
        }
    }
}
