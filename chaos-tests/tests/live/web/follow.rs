//! The event stream that resumes from a cursor.

use chaos_tests::live::web::Response;
use chaos_tests::live::{Mesh, wait};
use serde_json::json;

use super::{call, post};

/// The body of each next message, or the name of another event.
fn events<const N: usize>(stream: &mut Response) -> [String; N] {
    std::array::from_fn(|_| {
        let (name, data) = stream.event().unwrap();
        data["frames"][0].as_str().map_or(name, String::from)
    })
}

#[test]
fn a_stream_resumes_after_an_id_or_reports_a_gap() {
    let mesh = Mesh::start_with(1, &["--topic", "a=keep=2"]);
    let node = &mesh.nodes[0];
    let follow = |query: &str| call(node, &format!("GET follow?topic={query}"));
    let publish = |body: &str| post(node, "publish?topic=a", body);
    publish("old");
    let mut live = follow("a&after=now").send();
    assert_eq!(events(&mut live), ["ready"]);
    let mut ids = vec![live.last_event_id.clone()];
    for body in ["1", "2\n\nid: 0", "3"] {
        publish(body);
        assert_eq!(events(&mut live), [body]);
        ids.push(live.last_event_id.clone());
    }
    let resumed = follow("a&after=now").header("Last-Event-ID", &ids[2]);
    assert_eq!(events(&mut resumed.send()), ["ready", "3"]);
    let mut late = follow(&format!("a&after={}", ids[0])).send();
    assert_eq!(events(&mut late), ["ready"]);
    assert_eq!(late.last_event_id, ids[0], "the gap is still ahead");
    assert_eq!(late.event(), Some(("gap".into(), json!({}))));
    assert_eq!(events(&mut late), ["2\n\nid: 0", "3"]);
    let foreign = format!("ab&after={}", ids[3]);
    for query in [
        "b",
        "a&after=00",
        "a&after=%0a",
        "a&topic=a",
        "a&cursor=",
        &foreign,
    ] {
        let request = follow(query).header("Accept", "text/event-stream");
        assert_eq!(request.send().status, 400, "{query}");
    }
    node.signal("TERM");
    assert_eq!(events(&mut live), ["closed"]);
}

#[test]
fn a_polyfill_resumes_with_a_parameter_and_no_proxy_may_compress() {
    let mesh = Mesh::start_with(1, &["--topic", "a=keep=5"]);
    let node = &mesh.nodes[0];
    let mut first = call(node, "GET follow?topic=a&after=now").send();
    first.until_ready();
    post(node, "publish?topic=a", "1");

    let id = &first.last_event_id;
    let line = format!("GET follow?topic=a&after=now&lastEventId={id}&_=1");
    let mut resumed = call(node, &line).send();
    assert_eq!(events(&mut resumed), ["ready", "1"]);
    assert!(resumed.headers.contains("content-encoding: identity"));
}

#[test]
fn one_stream_resumes_several_topics_and_names_the_one_with_a_gap() {
    let mesh = Mesh::start_with(2, &["--topic", "=keep=2:feed=true"]);
    let follow = |query: &str| call(&mesh.nodes[1], &format!("GET follow?{query}"));
    let publish = |body: &str| {
        let path = format!("publish?topic={}", &body[..1]);
        post(&mesh.nodes[0], &path, body)
    };
    publish("a1");
    let mut stream = follow("topic=a&topic=b&caught-up=true").send();
    assert_eq!(events(&mut stream), ["ready", "a1", "caught-up"]);
    publish("b1");
    assert_eq!(events(&mut stream), ["b1"]);
    let id = stream.last_event_id.clone();

    ["b2", "b3", "b4", "c1"]
        .iter()
        .for_each(|it| _ = publish(it));
    let resumed = follow("topic=a&topic=b&caught-up=true").header("Last-Event-ID", &id);
    let mut resumed = resumed.send();
    assert_eq!(events(&mut resumed), ["ready"]);
    assert_eq!(resumed.event(), Some(("gap".into(), json!({"topic": "b"}))));
    assert_eq!(events(&mut resumed), ["b3", "b4", "caught-up"]);

    let id = &resumed.last_event_id;
    let mut wider = follow(&format!("topic=a&topic=b&topic=c&after={id}.")).send();
    assert_eq!(events(&mut wider), ["ready", "c1"]);
    for (query, error) in [
        (format!("topic=b&topic=a&after={id}"), "the cursor for b"),
        (format!("topic=a&after={id}"), "has 2 for 1"),
        ("topic=a&caught-up=yes".into(), "true or false"),
        (
            (0..33).map(|it| format!("topic={it}&")).collect(),
            "at most 32",
        ),
    ] {
        let (status, text) = follow(&query).send().text();
        assert!(status == 400 && text.contains(error), "{status} {text}");
    }
}

#[test]
fn a_stream_of_32_long_histories_has_each_message_once_before_it_has_caught_up() {
    let mesh = Mesh::start_with(2, &["--topic", "=keep=10:feed=true"]);
    for (topic, number) in (0..32).flat_map(|topic| (0..4).map(move |it| (topic, it))) {
        let body = format!("{number}{}", "x".repeat(100_000));
        post(&mesh.nodes[0], &format!("publish?topic={topic}"), body);
    }
    let topics = String::from_iter((0..32).map(|it| format!("topic={it}&")));
    let line = format!("GET follow?{topics}caught-up=true");

    let mut got = vec![String::new(); 32];
    let mut stream = call(&mesh.nodes[1], &line).send();
    loop {
        let (name, data) = stream.event().unwrap();
        match name.as_str() {
            "message" => {
                let topic: usize = data["topic"].as_str().unwrap().parse().unwrap();
                got[topic] += &data["frames"][0].as_str().unwrap()[..1];
            }
            "caught-up" => break,
            // A slow machine can exceed the time for a page.
            "closed" => {
                let request = call(&mesh.nodes[1], &line);
                stream = request
                    .header("Last-Event-ID", &stream.last_event_id)
                    .send();
            }
            _ => assert_eq!(name, "ready"),
        }
    }
    assert_eq!(got, ["0123"; 32]);
}

#[test]
fn a_browser_gets_a_passing_error_as_an_event_that_keeps_its_cursor() {
    let mesh = Mesh::start_with(1, &["--topic", "a=keep=2", "--max-connections", "4"]);
    let request = call(&mesh.nodes[0], "GET follow?topic=a");
    let mut streams = vec![request.clone().send()];
    streams[0].until_ready();
    let id = streams[0].last_event_id.clone();
    let request = request.header("Last-Event-ID", &id);
    let request = request.header("Accept", "text/event-stream");
    wait::until_true("a full node", || {
        let mut stream = request.clone().send();
        assert_eq!(stream.status, 200);
        let is_closed = events(&mut stream) == ["closed"];
        assert_eq!(stream.last_event_id, id);
        streams.push(stream);
        is_closed
    });
}
