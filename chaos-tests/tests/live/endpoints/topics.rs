//! Which messages cross an endpoint for a publisher or subscriber.

use chaos_tests::live::raw::{Raw, frame};
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use zmq::{PUB, SUB, XPUB, XSUB};

use super::{ANY_PORT, Site, bound, connected, endpoint, next, next_text, reach, send, subscribed};

#[test]
fn a_publisher_is_only_asked_for_the_prefixes_and_no_other_topic_crosses() {
    let ((program, address), prefixes) = (bound(XPUB, ANY_PORT), r#"prefixes = ["a.", "b."]"#);
    let text =
        endpoint("connect", &address, XPUB, prefixes) + &endpoint("bind", ANY_PORT, PUB, prefixes);
    let site = Site::start(&[&text, ""]);
    let mut asked = [next_text(&program), next_text(&program)].concat();
    asked.sort();
    assert_eq!(asked, ["\u{1}a.", "\u{1}b."]);
    let reader = subscribed(connected(SUB, &site.node(1).endpoint()), "");
    reach(&program, &reader, &["a."]);
    // This publisher ignores subscriptions.
    let mut raw = Raw::handshake(site.address(0, 1).trim_start_matches("tcp://"), "PUB");
    for topic in ["a", "c.1", "a.1", "", "a.2"] {
        raw.send(&frame(topic.as_bytes(), false));
    }
    assert_eq!([next_text(&reader), next_text(&reader)], [["a.1"], ["a.2"]]);
}

#[test]
fn a_subscriber_to_everything_only_gets_the_prefixes() {
    let text = endpoint("bind", ANY_PORT, XSUB, r#"prefixes = ["a."]"#);
    let site = Site::start(&["", &text]);
    let mut program = connected(XSUB, &site.address(1, 0));
    for prefix in ["$zmesh.ready", "c.", ""] {
        program = subscribed(program, prefix);
    }
    site.node(1).wait_subscribed("a.");
    let sender = publisher(&zmq::Context::new(), site.node(0).endpoint());
    for topic in ["a", "c.1", "a.1", "b", "a.2"] {
        send(&sender, &[topic]);
    }
    let got = [next_text(&program), next_text(&program)];
    assert_eq!(got, [["a.1"], ["a.2"]]);
}

#[test]
fn a_subscriber_with_a_topic_gets_only_that_topic_and_its_own_prefixes_apply_to_the_rest() {
    let text = endpoint("bind", ANY_PORT, XSUB, r#"topic = "video""#);
    let site = Site::start(&["", &text]);
    let program = subscribed(connected(XSUB, &site.address(1, 0)), "key");
    site.node(1).wait_subscribed("video");
    let sender = publisher(&zmq::Context::new(), site.node(0).endpoint());
    send(&sender, &["video2", "key 1"]);
    send(&sender, &["key", "key 2"]);
    send(&sender, &["video", "delta 3"]);
    send(&sender, &["video"]);
    send(&sender, &["video", "key 4", "more"]);
    assert_eq!(next_text(&program), ["key 4", "more"]);
}

#[test]
fn the_topic_of_a_publisher_is_the_first_frame_for_other_clients() {
    let text = endpoint("bind", ANY_PORT, PUB, r#"topic = "video""#);
    let site = Site::start(&[&text, ""]);
    let reader = subscriber(&zmq::Context::new(), site.node(1).endpoint(), &["video"]);
    let program = connected(XPUB, &site.address(0, 0));
    assert_eq!(next(&program), [[1]]);
    send(&program, &["frame"]);
    let got = receive_data(&reader, TIMEOUT).unwrap();
    assert_eq!(got, [b"video", b"frame"]);
}

#[test]
fn a_topic_may_begin_with_a_dollar_unless_the_mesh_uses_it() {
    let site = Site::start(&["", ""]);
    let reader = subscribed(connected(SUB, &site.node(1).endpoint()), "$");
    let sender = connected(PUB, &site.node(0).endpoint());
    reach(&sender, &reader, &["$GPGGA"]);
    for topic in ["$zmesh.a", "$group.a", "$client.a", "$zmesh"] {
        send(&sender, &[topic]);
    }
    assert_eq!(next_text(&reader), ["$zmesh"]);
}
