//! Clients with restricted permissions, at a single node.

mod guests;
mod pushers;

use std::sync::Arc;

use zmesh_core::core::{ClientKind, Core, Input, Rules};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::output::Output;
use zmesh_core::settings::{ClientRule, Right, TopicRule};

use crate::mesh::Mesh;
use crate::support::{plain_rules, wide_limits};

const NODE: u64 = 1;
/// The ring changed long before this time, so no queue waits for its former owner.
const NOW: Time = Time::from_secs(60);
/// A client with a rule, and one without.
const LIMITED: ClientId = ClientId(1);
const OTHER: ClientId = ClientId(2);

type Parts = Vec<Vec<u8>>;

struct Node(Mesh<Core>);

fn list(prefixes: &[&str]) -> Option<Vec<String>> {
    Some(prefixes.iter().map(ToString::to_string).collect())
}

impl Node {
    fn new() -> Self {
        let mut mesh = Mesh::apart(1, Time::ZERO, |me| Core::new(me, wide_limits(), Time::ZERO));
        mesh.update_view(NODE);
        mesh.input(NODE, Input::Joined);
        mesh.now = NOW;
        Self(mesh)
    }

    /// Connects the client with a rule.
    fn open_limited(&mut self, kind: ClientKind, rule: ClientRule) {
        self.allow(rule);
        self.0.open(NODE, LIMITED, kind);
    }

    fn allow(&mut self, rule: ClientRule) {
        let rule = Some(Arc::new(rule));
        self.0.input(NODE, Input::ClientAllowed(LIMITED, rule));
    }

    fn open(&mut self, kind: ClientKind) {
        self.0.open(NODE, OTHER, kind);
    }

    /// Another client pushes a task.
    fn open_pusher(&mut self, queue: &[u8], task: &[u8]) {
        const PUSHER: ClientId = ClientId(3);
        self.0.open(NODE, PUSHER, ClientKind::Pusher);
        self.send(PUSHER, &[queue, task]);
    }

    fn send(&mut self, client: ClientId, parts: &[&[u8]]) {
        self.0.send_frames(NODE, client, parts);
    }

    /// The missing permissions that the core has reported.
    fn denied(&mut self) -> Vec<Right> {
        let outputs = self.0.outputs.drain(..);
        let denied = outputs.filter_map(|(_, output)| match output {
            Output::Denied(LIMITED, right, _) => Some(right),
            _ => None,
        });
        denied.collect()
    }

    /// The messages for a client.
    fn received(&mut self, client: ClientId) -> Vec<Parts> {
        self.0.outputs.clear();
        self.0.read(NODE, client)
    }
}

#[test]
fn an_ambiguous_request_needs_the_permission_for_both_meanings() {
    let mut node = Node::new();
    let rule = ClientRule {
        request: list(&["ri"]),
        ..ClientRule::default()
    };
    node.open_limited(ClientKind::Dealer, rule);
    node.open(ClientKind::Dealer);
    node.send(OTHER, &[b"$zmesh.serve", b"secret", b"9"]);
    node.send(OTHER, &[b"$zmesh.serve", b"risk", b"9"]);
    // Behind a proxy, four bytes can be a service or the number of a request.
    let hop = b"\0\x01\x02\x03\x04";
    node.send(LIMITED, &[hop, b"rizz", b"", b"secret", b"x"]);
    assert_eq!(node.received(OTHER), Vec::<Parts>::new());
    node.send(LIMITED, &[hop, b"abcd", b"", b"risk", b"x"]);
    assert_eq!(node.received(OTHER).len(), 1);
    node.send(LIMITED, &[hop, b"abcd", b"", b"secret", b"x"]);
    assert_eq!(node.denied(), [Right::Request]);
    assert_eq!(node.received(OTHER), Vec::<Parts>::new());
}

#[test]
fn a_rep_socket_with_only_the_permission_to_serve_can_reply() {
    let mut node = Node::new();
    let rule = ClientRule {
        serve: list(&["upper"]),
        request: list(&[]),
        ..ClientRule::default()
    };
    node.open_limited(ClientKind::Rep("upper".into()), rule);
    node.open(ClientKind::Dealer);
    node.send(OTHER, &[b"upper", b"a"]);
    let requests = node.received(LIMITED);
    let [request] = &requests[..] else {
        panic!("one request, not {requests:?}")
    };
    let envelope = request.len() - 1;
    let mut answer: Vec<&[u8]> = request[..envelope].iter().map(Vec::as_slice).collect();
    answer.push(b"A");
    node.send(LIMITED, &answer);
    assert_eq!(node.denied(), []);
    let answers = node.received(OTHER);
    assert_eq!(answers[0].last().map(Vec::as_slice), Some(&b"A"[..]));
}

#[test]
fn a_majordomo_worker_without_the_permission_is_disconnected_according_to_its_protocol() {
    let mut node = Node::new();
    let rule = ClientRule {
        serve: list(&[]),
        ..ClientRule::default()
    };
    node.open_limited(ClientKind::Dealer, rule);
    node.send(LIMITED, &[b"", b"MDPW01", b"\x01", b"upper"]);
    assert_eq!(node.denied(), [Right::Serve]);
    let disconnect = [&b""[..], b"MDPW01", b"\x05"].map(<[u8]>::to_vec);
    assert_eq!(node.received(LIMITED), [disconnect.to_vec()]);
}

#[test]
fn a_member_of_a_group_stays_when_it_loses_a_permission_to_publish() {
    let mut node = Node::new();
    node.open_limited(ClientKind::Dealer, ClientRule::default());
    node.send(LIMITED, &[b"$zmesh.subscribe", b"ORDER.", b"billing", b"9"]);
    node.received(LIMITED);
    let rule = ClientRule {
        publish: list(&[]),
        ..ClientRule::default()
    };
    node.allow(rule);
    node.open(ClientKind::Publisher);
    node.send(OTHER, &[b"ORDER.1", b"new"]);
    let received = node.received(LIMITED);
    assert_eq!(received.len(), 1, "{received:?}");
}

#[test]
fn a_subscription_changes_with_the_rule_and_its_client_is_notified() {
    let mut node = Node::new();
    let rule = |subscribe: &[&str]| ClientRule {
        subscribe: list(subscribe),
        ..ClientRule::default()
    };
    node.open_limited(ClientKind::Subscriber, rule(&["A"]));
    node.open(ClientKind::Publisher);
    for prefix in [&b""[..], b"$zmesh.denied"] {
        node.0.subscribe(NODE, LIMITED, prefix);
    }
    let denied = |frames: &[&str]| {
        let frames = ["$zmesh.denied"].iter().chain(frames);
        frames.map(|it| it.as_bytes().to_vec()).collect::<Parts>()
    };
    assert_eq!(node.received(LIMITED), [denied(&["", "A"])]);
    let topics = |node: &mut Node| {
        for topic in [b"A", b"B"] {
            node.send(OTHER, &[topic]);
        }
        node.received(LIMITED).concat()
    };
    assert_eq!(topics(&mut node), [b"A"]);
    node.allow(rule(&["A", "B"]));
    assert_eq!(topics(&mut node), [b"A", b"B"]);
    node.0.subscribe(NODE, LIMITED, b"B");
    node.allow(rule(&["A"]));
    assert_eq!(node.denied(), [Right::Subscribe; 2]);
    assert_eq!(node.received(LIMITED), [denied(&["", "A"]), denied(&["B"])]);
    assert_eq!(topics(&mut node), [b"A"]);
    // "B" is still part of the subscription to "", while "A" is not part of any other.
    node.allow(rule(&["A", "B"]));
    node.0.input(NODE, Input::Unsubscribe(LIMITED, b"B"));
    assert_eq!(topics(&mut node), [b"A", b"B"]);
    node.0.input(NODE, Input::Unsubscribe(LIMITED, b""));
    assert_eq!(topics(&mut node), Vec::<Vec<u8>>::new());
}

#[test]
fn a_client_without_permission_to_work_cannot_answer_or_finish_anything() {
    let mut node = Node::new();
    let rule = ClientRule {
        serve: list(&[]),
        work: list(&[]),
        subscribe: list(&[]),
        ..ClientRule::default()
    };
    node.open_limited(ClientKind::Dealer, rule);
    node.open(ClientKind::Dealer);
    node.send(OTHER, &[b"$zmesh.work", b"thumbs", b"1"]);
    node.open_pusher(b"thumbs", b"1");
    let tasks = node.received(OTHER);
    let id = &tasks[0][0];
    node.send(LIMITED, &[b"$zmesh.done", id]);
    node.send(LIMITED, &[b"$zmesh.failed", id, b"no"]);
    assert_eq!(node.denied(), [Right::Work; 2]);
    node.send(OTHER, &[b"$zmesh.serve", b"upper", b"1"]);
    node.send(OTHER, &[b"upper", b"a"]);
    let requests = node.received(OTHER);
    let id = &requests[0][0];
    node.send(LIMITED, &[id, b"false"]);
    assert_eq!(node.denied(), [Right::Serve]);
    assert_eq!(node.received(OTHER), Vec::<Parts>::new());
}

#[test]
fn a_push_socket_cannot_push_to_other_queues() {
    let mut node = Node::new();
    let rule = ClientRule {
        push: list(&["thumbs"]),
        ..ClientRule::default()
    };
    node.open_limited(ClientKind::Pusher, rule);
    node.send(LIMITED, &[b"bills", b"1"]);
    node.send(LIMITED, &[b"thumbs", b"2"]);
    assert_eq!(node.denied(), [Right::Push]);
    node.open(ClientKind::Puller("thumbs".into()));
    assert_eq!(node.received(OTHER).len(), 1);
    node.open(ClientKind::Puller("bills".into()));
    assert_eq!(node.received(OTHER), Vec::<Parts>::new());
}

#[test]
fn a_waiting_read_ends_with_its_permission() {
    let mut node = Node::new();
    let rules = Rules {
        topics: &[TopicRule {
            keep: 5,
            ..TopicRule::new("")
        }],
        ..plain_rules(&wide_limits())
    };
    node.0.input(NODE, Input::Rules(rules));
    node.0.pass(Time::from_secs(5));
    node.open_limited(ClientKind::Dealer, ClientRule::default());
    node.open(ClientKind::Dealer);
    for topic in [b"a", b"b"] {
        node.send(LIMITED, &[b"$zmesh.read", topic, topic, b"now"]);
        node.0.carry_all();
        let cursor = node.received(LIMITED).remove(0).remove(3);
        node.send(LIMITED, &[b"$zmesh.read", topic, topic, &cursor]);
    }

    node.allow(ClientRule {
        subscribe: list(&["a"]),
        ..ClientRule::default()
    });
    assert_eq!(node.denied(), [Right::Subscribe]);
    for topic in [b"a", b"b"] {
        node.send(OTHER, &[b"$zmesh.publish", topic, topic, b"new"]);
    }
    node.0.carry_all();
    let answers = node.received(LIMITED);
    let pages = answers.iter().filter(|it| it.last().unwrap() == b"new");
    assert_eq!(Vec::from_iter(pages.map(|it| &it[1])), [b"a"]);
}
