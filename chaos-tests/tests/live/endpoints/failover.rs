//! Several nodes with `failover` for one publisher.

use std::collections::BTreeSet;
use std::time::Duration;

use chaos_tests::live::mesh::settle;
use chaos_tests::live::socket::receive;
use chaos_tests::live::{Mesh, Node, wait};
use zmq::{PUB, SUB, Socket};

use super::{
    ANY_PORT, Site, bound, connected, endpoint, endpoints, send, subscribed, wait_error, wait_state,
};

/// A program that publishes numbers, and a subscriber at a node that is no candidate.
struct Feed {
    mesh: Mesh,
    flag: String,
    publisher: Socket,
    subscriber: Socket,
    sent: u32,
    received: BTreeSet<u32>,
}

impl Feed {
    fn start(candidates: usize) -> Self {
        let (publisher, address) = bound(PUB, ANY_PORT);
        let flag = format!("--endpoint=connect={address},socket=PUB,topic=feed,failover=true");
        let mesh = Mesh::start_each(1 + candidates, |node, options| match node {
            0 => options,
            _ => options.flags(&[&flag]),
        });
        let subscriber = subscribed(connected(SUB, &mesh.nodes[0].endpoint()), "feed");
        mesh.nodes[0].wait_subscribed("feed");
        let mut feed = Self {
            mesh,
            flag,
            publisher,
            subscriber,
            sent: 0,
            received: BTreeSet::new(),
        };
        feed.flow();
        feed
    }

    /// Publishes until the condition is true. No number may arrive twice.
    fn publish_until(&mut self, what: &str, condition: impl Fn(&mut Self) -> bool) {
        wait::until_true(what, || {
            self.sent += 1;
            send(&self.publisher, &[&self.sent.to_string()]);
            while let Some(message) = receive(&self.subscriber, Duration::ZERO) {
                let number = String::from_utf8_lossy(&message[1]).parse().unwrap();
                assert!(self.received.insert(number), "{number} arrived twice");
            }
            condition(self)
        });
    }

    /// Publishes until ten new numbers have arrived.
    fn flow(&mut self) {
        let new = self.sent + 1..;
        self.publish_until("the feed", |it| {
            it.received.range(new.clone()).count() >= 10
        });
    }

    /// The only node that is connected, while all other candidates stand by.
    fn holder(&self) -> usize {
        let candidates = self.mesh.nodes[1..].iter();
        let states: Vec<_> = candidates.map(|it| endpoints(it).remove(0).state).collect();
        let standing_by = states.iter().filter(|it| *it == "standby").count();
        assert_eq!(standing_by, states.len() - 1, "{states:?}");
        1 + states.iter().position(|it| it == "connected").unwrap()
    }
}

#[test]
fn nothing_arrives_twice_or_is_lost_while_further_candidates_join() {
    let mut feed = Feed::start(2);
    let holder = feed.holder();
    for _ in 0..2 {
        let options = feed.mesh.next_options().flags(&[&feed.flag]);
        feed.mesh.nodes.push(Node::spawn(options));
        feed.publish_until("the new node", |it| {
            it.mesh.nodes.last().unwrap().stdout().contains("ready ")
        });
        feed.mesh.nodes.last_mut().unwrap().wait_ready();
    }
    // Every new candidate stands by at first.
    feed.publish_until("the last candidate to have had its chance", |it| {
        endpoints(it.mesh.nodes.last().unwrap())[0].state_seconds > 1.0
    });
    feed.flow();
    assert_eq!(feed.holder(), holder);
    let (first, last) = (feed.received.first(), feed.received.last());
    assert_eq!(
        feed.received.len() as u32,
        last.unwrap() - first.unwrap() + 1
    );
}

#[test]
fn a_feed_continues_after_its_node_has_drained_and_after_the_next_is_killed() {
    let mut feed = Feed::start(3);
    let first = feed.holder();
    feed.mesh.nodes[first].signal("TERM");
    feed.publish_until("the drain", |it| !it.mesh.nodes[first].is_running());
    assert_eq!(feed.mesh.nodes.remove(first).wait_end(), Some(0));
    feed.flow();
    let second = feed.holder();
    feed.mesh.nodes.remove(second).kill();
    feed.flow();
    assert_eq!(feed.holder(), 1);
}

#[test]
fn a_node_that_was_paused_and_replaced_drops_its_backlog() {
    let mut feed = Feed::start(2);
    let paused = feed.holder();
    feed.mesh.nodes[paused].signal("STOP");
    settle(&[&feed.mesh.nodes[0], &feed.mesh.nodes[3 - paused]]);
    feed.flow();
    feed.mesh.nodes[paused].signal("CONT");
    feed.mesh.settle();
    wait_state(&feed.mesh.nodes[paused], 0, "standby");
    feed.flow();
}

#[test]
fn a_node_that_cannot_connect_leaves_the_endpoint_to_another() {
    let (_publisher, address) = bound(PUB, ANY_PORT);
    let right = endpoint("connect", &address, PUB, "failover = true");
    let site = Site::start(&[&format!("{right}username = \"wrong\""), ""]);
    wait_error(site.node(0), 0, "username");
    site.reload(1, &right);
    wait_state(site.node(1), 0, "connected");
    wait_state(site.node(0), 0, "standby");
}
