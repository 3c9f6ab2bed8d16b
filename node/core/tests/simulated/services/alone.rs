//! Tests of a single core: limits, and links that accept nothing.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::output::Output;
use zmesh_core::services::{Limits, Services};
use zmesh_core::settings::ServiceRule;
use zmesh_core::wire::RequestSeq;
use zmesh_core::wire::services::{Margin, Message, Patience, Registration, RequestId};
use zmesh_zmtp::frames::{Item, item_at};

use crate::mesh::Driven;
use crate::support::{FRAMES, message, messages, ring};

/// A single node with a client, and the messages of the client.
pub(crate) struct Alone {
    pub(crate) services: Driven<Services>,
    pub(crate) now: Time,
}

fn request(number: u64) -> RequestId {
    RequestId {
        requester: 1,
        number: RequestSeq::new(number),
        attempt: 0,
    }
}

pub(crate) const ME: Instance = Instance(2);
pub(crate) const CLIENT: ClientId = ClientId(7);

impl Alone {
    /// A node without others.
    pub(crate) fn single() -> Self {
        let mut node = Self::beside(&[ME.0], Limits::default());
        // After this time, it considers the list of workers complete.
        node.pass(Duration::from_secs(3));
        node
    }

    /// A node that knows these others. The first of them owns everything.
    pub(crate) fn beside(others: &[u64], limits: Limits) -> Self {
        let mut services = Driven::new(ME, Services::new(ME, limits));
        let now = Duration::from_secs(10);
        let others_but_me = others.iter().filter(|it| **it != ME.0);
        let here = others_but_me.map(|it| Instance(*it)).collect();
        services.handle_members(here, ring(&BTreeSet::from([others[0]])), now);
        services.handle_client_opened(CLIENT);
        Self { services, now }
    }

    fn send(&mut self, parts: &[&[u8]]) {
        self.send_from(CLIENT, parts);
    }

    pub(crate) fn send_from(&mut self, client: ClientId, parts: &[&[u8]]) {
        let chunk = message(parts);
        let Ok(Item::Message(span)) = item_at(&chunk, 0, FRAMES) else {
            panic!("it was just written")
        };
        let services = &mut self.services;
        services.handle_client_message(client, &chunk, &span, self.now);
    }

    fn replies(&mut self) -> Vec<Vec<Vec<u8>>> {
        self.received(CLIENT)
    }

    /// The messages for a client since the last call.
    pub(crate) fn received(&mut self, client: ClientId) -> Vec<Vec<Vec<u8>>> {
        let segments = std::iter::from_fn(|| self.services.take_segment(client));
        segments.flat_map(|it| messages(&it)).collect()
    }

    /// Simulates this period, with all timers.
    pub(crate) fn pass(&mut self, time: Time) {
        let until = self.now + time;
        while let Some(due) = self.services.next_deadline().filter(|due| *due <= until) {
            self.now = self.now.max(due);
            self.services.handle_timeout(self.now);
        }
        self.now = until;
    }

    /// Receives a request for its worker from the first of the other nodes.
    fn work(&mut self, number: u64) {
        let work = Message::Work {
            id: request(number),
            worker: CLIENT,
            patience: Patience(Duration::from_secs(5)),
            margin: Margin::NONE,
            service: "risk".into(),
            body: Bytes::new().into(),
        };
        self.services.handle_message(Instance(1), work, self.now);
    }

    pub(crate) fn sent(&mut self, to: Instance) -> Vec<Message> {
        let sent = std::iter::from_fn(|| self.services.take_message(to));
        sent.map(|it| it.split_caller().0).collect()
    }
}

#[test]
fn messages_for_a_blocked_link_have_a_limit_even_without_a_body() {
    let limits = Limits {
        bytes: 10_000,
        ..Limits::default()
    };
    let mut node = Alone::beside(&[1, 3], limits);
    for _ in 0..100 {
        node.send(&[b"risk"]);
    }
    let refused = node.replies();
    let busy = |it: &&Vec<Vec<u8>>| it[1] == b"busy";
    assert_eq!(refused.iter().filter(busy).count(), refused.len());
    let waits = node.sent(Instance(1)).len();
    assert_eq!(waits + refused.len(), 100);
    assert!(
        (10..=40).contains(&waits),
        "{waits} messages of at least 256 bytes"
    );
    // When there is space again, it continues.
    node.send(&[b"risk"]);
    assert_eq!((node.replies().len(), node.sent(Instance(1)).len()), (0, 1));
}

#[test]
fn a_request_that_timed_out_during_a_blocked_link_is_not_sent() {
    let mut node = Alone::beside(&[1], Limits::default());
    node.send(&[b"risk", b"late"]);
    node.pass(Duration::from_secs(3));
    node.send(&[b"risk", b"new"]);
    node.pass(Duration::from_secs(4));
    // One has a reply: the error.
    assert_eq!(node.replies().len(), 1);
    node.services.handle_link_up(Instance(1), node.now);
    let sent = node.sent(Instance(1)).into_iter();
    let asked = sent.filter_map(|message| match message {
        Message::Ask { patience, .. } => Some(patience.0),
        _ => None,
    });
    assert_eq!(asked.collect::<Vec<_>>(), [Duration::from_secs(1)]);
}

#[test]
fn a_request_that_timed_out_is_not_executed_when_its_owner_is_declared_dead() {
    let mut node = Alone::beside(&[1], Limits::default());
    let worker = ClientId(8);
    node.services.handle_client_opened(worker);
    node.send(&[b"risk", b"late"]);
    node.pass(Duration::from_secs(3));
    node.send(&[b"risk", b"new"]);
    node.pass(Duration::from_secs(4));
    node.send_from(worker, &[b"$zmesh.serve", b"risk", b"2"]);
    let own = ring(&BTreeSet::from([ME.0]));
    node.services.handle_members(HashSet::new(), own, node.now);
    let given = node.received(worker).into_iter().map(|it| it[1].clone());
    assert_eq!(given.collect::<Vec<_>>(), [b"new"]);
}

#[test]
fn an_idempotent_request_is_retried_if_its_owner_gives_it_to_a_node_that_has_gone() {
    let [owner, gone] = [1, 3].map(Instance);
    let mut node = Alone::beside(&[owner.0], Limits::default());
    node.services.handle_rules(&[ServiceRule {
        idempotent: true,
        ..ServiceRule::named("risk")
    }]);
    node.send(&[b"risk", b"a"]);
    let asked = |node: &mut Alone| match &node.sent(owner)[..] {
        [Message::Ask { id, .. }] => *id,
        other => panic!("{other:?}"),
    };
    let RequestId {
        number, attempt, ..
    } = asked(&mut node);
    let placed = Message::Placed {
        number,
        attempt,
        node: gone.0,
    };
    node.services.handle_message(owner, placed, node.now);
    node.pass(Duration::from_secs(1));
    assert_eq!(asked(&mut node).attempt, attempt + 1);
}

#[test]
fn requests_of_the_previous_owner_wait_until_this_node_knows_that_it_is_the_owner() {
    let [previous, requester] = [1, 3].map(Instance);
    let mut node = Alone::beside(&[previous.0, requester.0], Limits::default());
    node.pass(Duration::from_secs(3));
    let ask = |number, service: &'static str, body| Message::Ask {
        id: RequestId {
            requester: requester.0,
            ..request(number)
        },
        passed_on: true,
        patience: Patience(Duration::from_secs(5)),
        margin: Margin::NONE,
        service: service.into(),
        body: message(body).into(),
    };
    for ask in [ask(1, "risk", &[]), ask(2, "mmi.service", &[b"risk"])] {
        node.services.handle_message(previous, ask, node.now);
    }
    assert_eq!(node.sent(requester), []);
    let here = HashSet::from([previous, requester]);
    let own = ring(&BTreeSet::from([ME.0]));
    node.services.handle_members(here, own, node.now);
    node.send(&[b"$zmesh.serve", b"risk", b"1"]);
    assert_eq!(node.replies().len(), 1);
    node.pass(Duration::from_secs(1));
    let messages_out = node.sent(requester);
    let [Message::Placed { .. }, Message::Answer { body, .. }] = &messages_out[..] else {
        panic!("{messages_out:?}")
    };
    assert_eq!(body[..], message(&[b"200"])[..]);
}

#[test]
fn a_request_at_a_node_that_does_not_become_the_owner_goes_to_the_owner() {
    let owner = Instance(1);
    let mut node = Alone::beside(&[owner.0, 3], Limits::default());
    node.pass(Duration::from_secs(3));
    let ask = Message::Ask {
        id: request(1),
        passed_on: true,
        patience: Patience(Duration::from_secs(5)),
        margin: Margin::NONE,
        service: "risk".into(),
        body: Bytes::new().into(),
    };
    node.services.handle_message(Instance(3), ask, node.now);
    assert_eq!(node.sent(owner), []);
    node.pass(Duration::from_secs(3));
    let sent = node.sent(owner);
    assert!(matches!(sent[..], [Message::Ask { .. }]), "{sent:?}");
}

#[test]
fn a_worker_gets_no_request_whose_deadline_has_passed() {
    let mut node = Alone::beside(&[1], Limits::default());
    node.send(&[b"$zmesh.serve", b"risk", b"1"]);
    node.sent(Instance(1));
    let work = |number, seconds| Message::Work {
        id: request(number),
        worker: CLIENT,
        patience: Patience(Duration::from_secs(seconds)),
        margin: Margin::NONE,
        service: "risk".into(),
        body: Bytes::new().into(),
    };
    let now = node.now;
    node.services.handle_message(Instance(1), work(1, 0), now);
    assert_eq!(node.replies().len(), 0);
    let sent = node.sent(Instance(1));
    assert!(matches!(sent[..], [Message::Room { .. }]), "{sent:?}");
    node.services.handle_message(Instance(1), work(2, 5), now);
    assert_eq!(node.replies().len(), 1);
}

#[test]
fn registrations_during_a_blocked_link_are_announced_later() {
    let limits = Limits {
        bytes: 2000,
        ..Limits::default()
    };
    let mut node = Alone::beside(&[1], limits);
    for _ in 0..50 {
        node.send(&[b"$zmesh.serve", b"risk", b"2"]);
        node.send(&[b"$zmesh.unserve", b"risk"]);
    }
    node.send(&[b"$zmesh.serve", b"risk", b"3"]);
    let messages_out = node.sent(Instance(1));
    assert!(messages_out.len() < 20, "{}", messages_out.len());
    let Some(Message::Registrations(registrations)) = messages_out.last() else {
        panic!("{messages_out:?}")
    };
    assert_eq!(
        registrations.iter().map(|it| it.credit).collect::<Vec<_>>(),
        [3]
    );
    assert_eq!(node.sent(Instance(1)), []);
}

#[test]
fn a_worker_behind_a_blocked_link_gets_no_requests() {
    let limits = Limits {
        bytes: 3000,
        ..Limits::default()
    };
    let mut owner = Driven::new(ME, Services::new(ME, limits));
    let now = Duration::from_secs(10);
    let here = HashSet::from([Instance(1), Instance(3)]);
    owner.handle_members(here, ring(&BTreeSet::from([ME.0])), now);
    for node in [1, 3] {
        let registration = Registration {
            service: "risk".into(),
            worker: CLIENT,
            credit: 1000,
            room: 1000,
        };
        owner.handle_message(Instance(node), Message::Registration(registration), now);
    }
    let mut at_3 = 0;
    for number in 0..200 {
        let ask = Message::Ask {
            id: request(number),
            passed_on: false,
            patience: Patience(Duration::from_secs(5)),
            margin: Margin::NONE,
            service: "risk".into(),
            body: Bytes::new().into(),
        };
        owner.handle_message(Instance(1), ask, now);
        // Only this node reads.
        while let Some(message) = owner.take_message(Instance(3)) {
            at_3 += usize::from(matches!(message, Message::Work { .. }));
        }
    }
    assert!(at_3 > 180, "{at_3} of 200");
}

#[test]
fn replies_during_a_link_failure_are_sent_once() {
    let owner = Instance(1);
    let mut node = Alone::beside(&[1], Limits::default());
    node.send(&[b"$zmesh.serve", b"risk", b"2"]);
    for number in 1..3 {
        node.work(number);
        let id = request(number);
        node.send(&[id.to_string().as_bytes(), b"done"]);
    }
    // No message was sent before.
    node.services.handle_link_up(owner, node.now);
    let messages_out = node.sent(owner);
    let room = |it: &Message| match it {
        Message::Registrations(registrations) => registrations[0].room,
        Message::Room { count, .. } => *count,
        _ => 0,
    };
    assert_eq!(
        messages_out.iter().map(room).sum::<u32>(),
        2,
        "{messages_out:?}"
    );
}

#[test]
fn a_draining_node_refuses_new_requests_and_delivers_earlier_replies() {
    let mut node = Alone::single();
    node.send(&[b"$zmesh.serve", b"orders", b"5"]);
    node.send(&[b"$zmesh.request", b"first", b"orders", b"body"]);
    let request = node.replies().remove(0);
    node.services.handle_withdrawal();
    node.send(&[b"$zmesh.request", b"second", b"orders", b"body"]);
    let refused = node.replies().remove(0);
    assert_eq!(refused[1], b"busy");
    assert_eq!(refused[3], b"second");
    assert!(!node.services.is_idle(CLIENT));
    node.send(&[&request[0], b"done"]);
    assert_eq!(node.replies().remove(0)[2], b"done");
    assert!(node.services.is_idle(CLIENT) && node.services.is_drained());
}

#[test]
fn a_slow_worker_gets_fewer_requests_and_is_not_disconnected() {
    let limits = Limits {
        bytes: 10_000,
        ..Limits::default()
    };
    let mut node = Alone::beside(&[ME.0], limits);
    let worker = ClientId(8);
    node.services.handle_client_opened(worker);
    node.send_from(worker, &[b"$zmesh.serve", b"risk", b"100"]);
    let body = [0; 3000];
    for _ in 0..10 {
        node.send(&[b"risk", &body]);
    }
    let refused = node.replies();
    assert!(refused.iter().all(|it| it[1] == b"busy"), "{refused:?}");
    let outputs: Vec<Output> = std::iter::from_fn(|| node.services.poll_output()).collect();
    assert!(!outputs.contains(&Output::CloseClient(worker)));
    let given = node.received(worker);
    assert_eq!((given.len(), refused.len()), (4, 6));
    // When there is space again, it continues.
    node.send(&[b"risk", &body]);
    assert_eq!(node.received(worker).len(), 1);
}

#[test]
fn the_requests_of_one_lost_worker_are_one_failure() {
    let mut node = Alone::single();
    node.services.handle_rules(&[ServiceRule {
        breaker: 2,
        ..ServiceRule::named("risk")
    }]);
    for (worker, is_open) in [(ClientId(8), false), (ClientId(9), true)] {
        node.services.handle_client_opened(worker);
        node.send_from(worker, &[b"$zmesh.serve", b"risk", b"9"]);
        (0..3).for_each(|_| node.send(&[b"risk"]));
        node.pass(Duration::from_millis(10));
        node.services.handle_client_closed(worker, node.now);
        let lost = node.replies();
        assert!(lost.len() >= 3 && lost.iter().all(|it| it[1] == b"worker_lost"));
        node.send(&[b"risk"]);
        let refused = node.replies();
        assert_eq!(refused.iter().any(|it| it[1] == b"busy"), is_open);
    }
}

#[test]
fn a_worker_that_reduces_its_credit_first_completes_its_requests() {
    let owner = Instance(1);
    let mut node = Alone::beside(&[owner.0], Limits::default());
    node.send(&[b"$zmesh.serve", b"risk", b"10"]);
    for number in 1..6 {
        node.work(number);
    }
    node.send(&[b"$zmesh.serve", b"risk", b"1"]);
    node.sent(owner);
    let is_room = |it: &Message| matches!(it, Message::Room { .. });
    for number in 1..6 {
        let id = request(number);
        node.send(&[id.to_string().as_bytes(), b"done"]);
        let messages_out = node.sent(owner);
        assert_eq!(messages_out.iter().any(is_room), number == 5, "{number}");
    }
}

#[test]
fn a_requester_gets_an_error_if_the_link_had_no_space_for_the_reply() {
    let limits = Limits {
        bytes: 10_000,
        ..Limits::default()
    };
    let requester = Instance(1);
    let mut node = Alone::beside(&[requester.0], limits);
    node.send(&[b"$zmesh.serve", b"risk", b"10"]);
    for number in 1..9 {
        node.work(number);
        let id = request(number);
        node.send(&[id.to_string().as_bytes(), &[0; 3000]]);
    }
    let messages_out = node.sent(requester);
    let count = |is: fn(&Message) -> bool| messages_out.iter().filter(|it| is(it)).count();
    let answered = count(|it| matches!(it, Message::Answer { .. }));
    let lost = count(|it| matches!(it, Message::Fail { .. }));
    assert_eq!((answered, lost), (3, 5));
}

#[test]
fn an_invalid_error_message_gets_no_answer_but_the_requester_gets_an_error() {
    let mut node = Alone::single();
    node.send(&[b"$zmesh.error", b"busy", b"text", b""]);
    assert!(node.replies().is_empty());
    node.send(&[b"", b"$zmesh.error", b"body"]);
    assert_eq!(node.replies()[0][2], b"bad_request");
}
