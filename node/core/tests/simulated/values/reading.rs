//! Subscribers and gets that read kept messages while an owner of them dies.

use zmesh_core::core::{ClientKind, Core, Input, Rules, Turn};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::settings::{TopicOrder, TopicRule};
use zmesh_core::wire::Carried;
use zmesh_core::wire::pubsub::Message;
use zmesh_partition::Partition;

use super::{NOW, ring};
use crate::mesh::{Ends, Mesh};
use crate::support::{is_fetch, nothing, plain_rules, wide_limits};

/// The node of the reader, and the owner that dies while it is asked.
pub(super) const READER: u64 = 1;
pub(super) const DYING: u64 = 2;
pub(super) const NEXT: u64 = 3;

/// The clients at the reader's node.
pub(super) const PUBLISHER: ClientId = ClientId(1);
const CLIENT: ClientId = ClientId(2);

/// Enough for each node to own some of them.
pub(super) const TOPICS: usize = 50;

/// A node that claims a partition before another one knows the new ring repeats this soon after.
const CLAIM_PAUSE: Time = Time::from_millis(50);

/// The time between two timeouts.
pub(super) const TICK: Time = Time::from_millis(250);

/// Three nodes whose links deliver everything at once.
pub(super) type Nodes = Mesh<Core>;

/// The rule that keeps one message of each topic.
pub(super) fn keep_one() -> TopicRule {
    TopicRule {
        keep: 1,
        order: TopicOrder::Topic,
        ..TopicRule::new("")
    }
}

/// A node with this rule.
pub(super) fn new_core(me: Instance) -> Core {
    let limits = wide_limits();
    let rules = Rules {
        topics: &[keep_one()],
        ..plain_rules(&limits)
    };
    let mut core = Core::new(me, limits, NOW);
    core.handle(Input::Rules(rules), NOW);
    core
}

/// When `DYING` is asked for kept messages, its answer and all that it sends later to the reader
/// are delayed.
fn delay_answer(mesh: &mut Nodes, (_, to): Ends, message: &mut Carried) {
    if to == DYING && is_fetch(message) {
        mesh.separated.insert((DYING, READER));
    }
}

/// `DYING` does not even get the request.
fn drop_request(mesh: &mut Nodes, ends: Ends, message: &mut Carried) {
    delay_answer(mesh, ends, message);
    if ends.1 == DYING && is_fetch(message) {
        *message = nothing();
    }
}

impl Nodes {
    /// A mesh with a value of each topic.
    pub(super) fn with_values() -> Self {
        let all = [READER, DYING, NEXT];
        let mut mesh = Self::apart(3, NOW, new_core);
        mesh.tick = TICK;
        all.iter().for_each(|node| mesh.update_view(*node));
        mesh.move_links();
        mesh.carry_all();
        all.iter().for_each(|node| mesh.input(*node, Input::Joined));
        mesh.carry_all();
        for node in all {
            mesh.open(node, PUBLISHER, ClientKind::Publisher);
        }
        for topic in 0..TOPICS {
            mesh.publish(READER, &topic.to_string(), "value");
        }
        mesh.carry_all();
        mesh
    }

    pub(super) fn publish(&mut self, node: u64, topic: &str, value: &str) {
        self.send_frames(node, PUBLISHER, &[topic.as_bytes(), value.as_bytes()]);
    }

    /// The number of values that the client has received since the last call.
    fn received(&mut self) -> usize {
        let is_value = |it: &&Vec<Vec<u8>>| it.last().is_some_and(|last| last == b"value");
        self.read(READER, CLIENT).iter().filter(is_value).count()
    }
}

/// Checks that a client gets the values of a dead owner as soon as the members have changed.
fn check(kind: ClientKind, read: impl Fn(&mut Nodes)) {
    let rest = [READER, NEXT];
    for is_next_late in [false, true] {
        let mut mesh = Nodes::with_values();
        mesh.intercept = drop_request;
        mesh.open(READER, CLIENT, kind.clone());
        read(&mut mesh);
        mesh.carry_all();
        let before = mesh.received();
        assert!((1..TOPICS).contains(&before), "{before}");
        mesh.crash(DYING);
        if is_next_late {
            // The next owner knows the death, but not the new ring.
            mesh.view_of(NEXT, &rest[..], &[READER, DYING, NEXT]);
            mesh.view_of(READER, &rest, &rest);
            mesh.carry_all();
            mesh.view_of(NEXT, &rest, &rest);
            mesh.carry_all();
            mesh.now += CLAIM_PAUSE;
            rest.iter().for_each(|it| mesh.input(*it, Input::Timeout));
        } else {
            rest.iter().for_each(|it| mesh.view_of(*it, &rest, &rest));
        }
        mesh.carry_all();
        assert_eq!(before + mesh.received(), TOPICS, "late: {is_next_late}");
    }
}

#[test]
fn a_subscriber_gets_the_values_of_a_dead_owner_when_the_members_change() {
    check(ClientKind::Subscriber, |mesh| {
        mesh.subscribe(READER, CLIENT, b"");
    });
}

#[test]
fn a_late_page_of_a_former_owner_hides_no_new_topic() {
    let (all, rest) = ([READER, DYING, NEXT], [READER, NEXT]);
    let owner = |topic: &str, members: &[u64]| {
        let owner = ring(members).owner(Partition::of_topic(topic.as_bytes()));
        owner.expect("a ring with members").0
    };
    let mut topics = (0..).map(|number| format!("new{number}"));
    let topic = topics.find(|it| (owner(it, &all), owner(it, &rest)) == (DYING, NEXT));
    let topic = topic.expect("one of them has these owners");
    let mut mesh = Nodes::with_values();
    mesh.intercept = delay_answer;
    mesh.open(READER, CLIENT, ClientKind::Subscriber);
    mesh.subscribe(READER, CLIENT, topic.as_bytes());
    mesh.carry_all();
    // The reader's node does not know the new ring yet.
    [DYING, NEXT]
        .iter()
        .for_each(|it| mesh.view_of(*it, &all[..], &rest));
    mesh.carry_all();
    mesh.publish(NEXT, &topic, "value");
    mesh.carry_all();
    mesh.separated.clear();
    mesh.carry_all();
    mesh.pass(Time::from_secs(1));
    assert_eq!(mesh.received(), 1);
}

#[test]
fn a_client_that_reads_again_gets_the_values_of_its_other_subscriptions() {
    let mut mesh = Nodes::with_values();
    mesh.publish(READER, "large", &"x".repeat(300_000));
    mesh.carry_all();
    mesh.open(READER, CLIENT, ClientKind::Subscriber);
    for prefix in ["large", "48", "49"] {
        mesh.subscribe(READER, CLIENT, prefix.as_bytes());
        mesh.carry_all();
    }
    assert_eq!(mesh.received(), 0, "the large value takes all room");
    mesh.carry_all();
    assert_eq!(mesh.received(), 2);
}

#[test]
fn a_get_returns_the_values_of_a_dead_owner_when_the_members_change() {
    check(ClientKind::Dealer, |mesh| {
        mesh.send_frames(READER, CLIENT, &[b"$zmesh.get", b""])
    });
}

#[test]
fn a_node_that_becomes_the_owner_while_it_answers_has_more() {
    let (mut mesh, rest) = (Nodes::with_values(), [READER, NEXT]);
    mesh.intercept = drop_request;
    mesh.open(READER, CLIENT, ClientKind::Dealer);
    // This request arrives after the new ring.
    mesh.send_frames(READER, CLIENT, &[b"$zmesh.get", b""]);
    mesh.crash(DYING);
    rest.iter().for_each(|it| mesh.view_of(*it, &rest, &rest));
    mesh.carry_all();
    assert_eq!(mesh.received(), TOPICS);
}

#[test]
fn a_paused_owner_does_not_list_its_values_as_current() {
    let mut mesh = Nodes::with_values();
    mesh.pass(Time::from_secs(3));
    let is_complete = |mesh: &Nodes| {
        let kept = mesh.nodes[&READER].values();
        kept.readable() == *kept.owned()
    };
    assert!(is_complete(&mesh));
    mesh.wait(Time::from_secs(3));
    assert!(!is_complete(&mesh));
    mesh.pass(Time::from_secs(3));
    assert!(is_complete(&mesh));
}

#[test]
fn new_subscribers_share_a_large_value() {
    let mut mesh = Nodes::with_values();
    mesh.publish(READER, "large", &"x".repeat(300_000));
    for node in [READER, DYING, NEXT] {
        let [one, other] = [CLIENT, ClientId(3)].map(|client| {
            mesh.open(node, client, ClientKind::Subscriber);
            mesh.carry_all();
            mesh.subscribe(node, client, b"large");
            mesh.carry_all();
            let segment = mesh.at(node, |it, now| it.take_segment(client, now));
            segment.unwrap().bytes().clone()
        });
        assert!(one.len() > 300_000 && one.as_ptr() == other.as_ptr());
    }
}

#[test]
fn pages_that_wait_for_a_link_share_a_large_value() {
    let (mut mesh, ring) = (Nodes::with_values(), ring(&[READER, DYING, NEXT]));
    let owner = |it: &String| ring.owner(Partition::of_topic(it.as_bytes()));
    let mut topics = (0..).map(|number| format!("large{number}"));
    let topic = topics
        .find(|it| owner(it) == Some(Instance(DYING)))
        .unwrap();
    mesh.publish(READER, &topic, &"x".repeat(20_000));
    mesh.carry_all();
    mesh.intercept = delay_answer;
    for client in [CLIENT, ClientId(3)] {
        mesh.open(READER, client, ClientKind::Subscriber);
        mesh.subscribe(READER, client, topic.as_bytes());
    }
    mesh.carry_all();
    let next = || {
        mesh.at(DYING, |it, _| {
            it.take_message(Instance(READER), &mut Turn::default())
        })
    };
    let bodies = Vec::from_iter(std::iter::from_fn(next).filter_map(|it| match &*it {
        Carried::PubSub(Message::Page(page)) => page.batch.body.last().cloned(),
        _ => None,
    }));
    assert_eq!(bodies[0].as_ptr(), bodies[1].as_ptr());
}

#[test]
fn a_get_waits_for_an_owner_that_is_behind_unless_its_page_is_complete() {
    let mut mesh = Nodes::with_values();
    mesh.open(READER, ClientId(3), ClientKind::Subscriber);
    mesh.subscribe(READER, ClientId(3), b"");
    mesh.carry_all();
    // The last record of each origin was in a log that has lost a merge.
    mesh.intercept = |mesh, _, message| {
        if let Carried::PubSub(Message::Page(page)) = message {
            page.heard
                .iter_mut()
                .for_each(|it| it.number = it.number - 1);
            page.is_complete.0 &= mesh.now >= crate::mesh::START + Time::from_secs(60);
        }
    };
    mesh.open(READER, CLIENT, ClientKind::Dealer);
    for waits in [true, false] {
        mesh.send_frames(READER, CLIENT, &[b"$zmesh.get", b""]);
        mesh.carry_all();
        let at_once = mesh.received();
        mesh.pass(Time::from_secs(60));
        assert_eq!(
            (at_once < TOPICS, at_once + mesh.received()),
            (waits, TOPICS)
        );
    }
}

#[test]
fn a_get_of_one_topic_asks_only_its_owner_until_that_dies() {
    let owner =
        |topic: &String| ring(&[READER, DYING, NEXT]).owner(Partition::of_topic(topic.as_bytes()));
    let topic = (0..TOPICS)
        .map(|it| it.to_string())
        .find(|it| owner(it) == Some(Instance(DYING)));
    let topic = topic.expect("each node owns some");
    let mut mesh = Nodes::with_values();
    mesh.intercept = |mesh, ends, message| {
        assert!(ends.1 == DYING || !is_fetch(message), "{ends:?}");
        drop_request(mesh, ends, message);
    };
    mesh.open(READER, CLIENT, ClientKind::Dealer);
    mesh.send_frames(READER, CLIENT, &[b"$zmesh.get-topic", topic.as_bytes()]);
    mesh.carry_all();
    assert_eq!(mesh.received(), 0);

    mesh.intercept = |_, _, _| {};
    mesh.crash(DYING);
    let rest = [READER, NEXT];
    rest.iter().for_each(|it| mesh.view_of(*it, &rest, &rest));
    mesh.carry_all();
    assert_eq!(mesh.received(), 1);
}
