//! Unchanged subscribers at an endpoint with a group.

use chaos_tests::live::socket::publisher;
use zmq::{SUB, XSUB};

use super::{ANY_PORT, Site, connected, endpoint, next_text, reach, send, subscribed, wait_until};

#[test]
fn a_subscriber_gets_what_was_published_during_its_deployment() {
    let text = endpoint("bind", ANY_PORT, SUB, "group = \"billing\"")
        + &endpoint("bind", ANY_PORT, XSUB, "group = \"tv\"\ntopic = \"video\"");
    let site = Site::start(&["", &text]);
    let sender = publisher(&zmq::Context::new(), site.node(0).endpoint());
    for (index, socket, topic, prefix) in [(0, SUB, "ORDER.new", "ORDER."), (1, XSUB, "video", "")]
    {
        let start = || subscribed(connected(socket, &site.address(1, index)), prefix);
        reach(&sender, &start(), &[topic]);
        wait_until(site.node(1), index, "its end", |it| it.connections == 0);
        // These are more than the credit, and some are large.
        let body = |number: usize| number.to_string().repeat(1 + number % 100 / 99 * 50_000);
        for number in 0..300 {
            send(&sender, &[topic, &body(number)]);
            send(&sender, &["videos", "other"]);
        }
        let program = start();
        let messages = std::iter::repeat_with(|| next_text(&program));
        let messages = messages.filter(|it| !it.last().unwrap().ends_with("probe"));
        for (number, message) in messages.take(300).enumerate() {
            assert_eq!(message, [topic, &body(number)][index..]);
        }
    }
}

#[test]
fn a_starting_program_can_renew_its_prefixes_one_by_one() {
    let text = endpoint("bind", ANY_PORT, SUB, "group = \"plain\"")
        + &endpoint("bind", ANY_PORT, SUB, "group = \"tv\"\ntopic = \"video\"");
    let site = Site::start(&["", &text]);
    let sender = publisher(&zmq::Context::new(), site.node(0).endpoint());
    for index in 0..2 {
        let start = || subscribed(connected(SUB, &site.address(1, index)), "a");
        let topic = |prefix| ["video", prefix][1 - index..].to_vec();
        let program = subscribed(start(), "b");
        reach(&sender, &program, &topic("b"));
        send(&sender, &[&topic("a")[..], &["last"]].concat());
        while next_text(&program) != ["a", "last"] {}
        drop(program);
        wait_until(site.node(1), index, "its end", |it| it.connections == 0);

        let sent = [["a", "1"], ["b", "2"], ["a", "3"], ["b", "4"]];
        for [prefix, body] in sent {
            send(&sender, &[&topic(prefix)[..], &[body]].concat());
        }
        let program = start();
        while next_text(&program) != sent[0] {}
        let program = subscribed(program, "b");
        assert_eq!([(); 3].map(|()| next_text(&program)), sent[1..]);
    }
}
