//! The event stream that resumes from a cursor.

use chaos_tests::live::browser::Browser;
use chaos_tests::live::web::Response;
use chaos_tests::live::{Mesh, wait};
use serde_json::json;

use super::browser::serve_example;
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
    assert_eq!(events(&mut late), ["gap", "2\n\nid: 0", "3"]);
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
fn a_page_misses_nothing_while_its_node_restarts() {
    let origin = serve_example("chat.html");
    let mut mesh = Mesh::start_with(2, &["--topic", "CHAT.=keep=100", "--http-origin", &origin]);
    let browser = Browser::start(800, 600, false);
    browser.open(&format!("{origin}/?node={}", mesh.nodes[1].client));
    let mut sent = Vec::new();
    let mut publish = |mesh: &Mesh| {
        let body = sent.len().to_string();
        let request = call(&mesh.nodes[0], "POST publish?topic=CHAT.lobby");
        let request = request.header("Idempotency-Key", &body).body(&*body);
        wait::until_true("an ack", || request.clone().send().status == 200);
        sent.push(body);
        sent.len() - 1
    };
    browser.wait_text("#lines", &publish(&mesh).to_string());
    for signal in ["TERM", "KILL"] {
        mesh.nodes[1].signal(signal);
        publish(&mesh);
        mesh.nodes[1].wait_end();
        publish(&mesh);
        mesh.nodes[1].restart();
        mesh.settle();
        browser.wait_text("#lines", &publish(&mesh).to_string());
    }
    let script = "return [...lines.children].map((it) => it.textContent)";
    assert_eq!(browser.run(script, &[]), json!(sent));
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
