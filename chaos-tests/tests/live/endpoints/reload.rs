//! A SIGHUP adds, changes and removes endpoints.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use chaos_tests::live::options::own_host;
use chaos_tests::live::socket::receive;
use chaos_tests::live::wait;
use zmq::{PUB, PULL, PUSH, REP, REQ, SUB};

use super::{
    ANY_PORT, Site, bound, connected, endpoint, endpoints, free_address, next_text, reach, send,
    subscribed,
};

fn wait_closed(address: &str) {
    let address = address.trim_start_matches("tcp://");
    wait::until_true("the port to close", || TcpStream::connect(address).is_err());
}

#[test]
fn endpoints_are_added_changed_and_removed_while_another_keeps_its_connection() {
    let (steady, address) = bound(PUB, ANY_PORT);
    let stays = endpoint("connect", &address, PUB, "topic = \"steady\"");
    let site = Site::start(&[&stays, ""]);
    let reader = |topic| subscribed(connected(SUB, &site.node(1).endpoint()), topic);
    reach(&steady, &reader("steady"), &[]);
    let ids = || Vec::from_iter(site.node(0).clients().iter().map(|it| it.id));
    let before = ids();
    let ((binding, its_own), port) = (bound(PUB, ANY_PORT), free_address());
    let connecting = connected(PUB, &port);
    for topic in ["added", "changed"] {
        let more = format!("topic = \"{topic}\"");
        let both = endpoint("connect", &its_own, PUB, &more) + &endpoint("bind", &port, PUB, &more);
        site.reload(0, &(both + &stays));
        let reader = reader(topic);
        reach(&binding, &reader, &[]);
        reach(&connecting, &reader, &[]);
    }
    site.reload(0, &stays);
    wait_closed(&port);
    wait::until_true("only the first connection", || ids() == before);
    assert_eq!(endpoints(site.node(0)).len(), 1);
    reach(&steady, &reader("steady"), &[]);
}

#[test]
fn a_rep_port_is_added_moved_to_another_service_and_removed() {
    let host = own_host();
    let site = Site::start_with(&[""], |it| it.at(&host, [0; 3]));
    let requester = connected(REQ, &site.node(0).endpoint());
    let mut address = String::new();
    for service in ["first", "second"] {
        let text = format!("[[service]]\nname = \"{service}\"\nrep-port = 0\n");
        site.reload(0, &text);
        address = site.node(0).worker_endpoint_of(service);
        let worker = connected(REP, &address);
        site.node(0).wait_workers(service, 1);
        send(&requester, &[service, "request"]);
        assert_eq!(next_text(&worker), ["request"]);
        send(&worker, &["reply"]);
        assert_eq!(next_text(&requester), ["reply"]);
    }
    site.reload(0, "");
    wait_closed(&address);
    assert_eq!(endpoints(site.node(0)), []);
}

#[test]
fn no_task_is_lost_when_the_endpoint_of_its_pusher_or_puller_is_removed() {
    let addresses = [free_address(), free_address()];
    let text = |side: usize, kind| endpoint("bind", &addresses[side], kind, "queue = \"jobs\"");
    let texts = [text(0, PUSH), text(1, PULL)];
    let site = Site::start(&[&texts[0], &texts[1]]);
    let pusher = connected(PUSH, &addresses[0]);
    let puller = connected(PULL, &addresses[1]);
    let (mut sent, mut missing) = (0, BTreeSet::new());
    let take = |missing: &mut BTreeSet<String>| {
        while let Some(task) = receive(&puller, Duration::ZERO) {
            missing.remove(&*String::from_utf8_lossy(&task[0]));
        }
    };
    for side in [0, 1] {
        let node = site.node(side);
        wait::until_true("its connection", || node.clients().len() == 1);
        thread::scope(|scope| {
            let reloads = scope.spawn(|| {
                site.reload(side, "");
                wait::until_true("its connection to end", || node.clients().is_empty());
                site.reload(side, &texts[side]);
            });
            wait::until_true("both reloads", || {
                for _ in 0..200 {
                    sent += 1;
                    send(&pusher, &[&sent.to_string()]);
                    missing.insert(sent.to_string());
                }
                take(&mut missing);
                reloads.is_finished()
            });
        });
        wait::comes_true(|| {
            take(&mut missing);
            missing.is_empty()
        });
        assert_eq!(missing.len(), 0, "of {sent}, at node {side}");
    }
}

#[test]
fn a_request_that_still_waits_at_a_removed_endpoint_is_logged() {
    let address = free_address();
    let site = Site::start(&[&endpoint("bind", &address, REQ, "service = \"absent\"")]);
    let (requester, node) = (connected(REQ, &address), site.node(0));
    send(&requester, &["request"]);
    let has_arrived = || node.clients().iter().any(|it| it.taken_messages == 1);
    wait::until_true("the request", has_arrived);
    site.reload(0, "");
    assert!(node.logged("gets no reply").contains("send it again"));
}
