//! What a node reports about itself and the mesh: balanced metrics, events, and traces of messages.

use std::collections::BTreeSet;

use chaos_tests::live::http::{self, metric};
use chaos_tests::live::network::Network;
use chaos_tests::live::raw::Raw;
use chaos_tests::live::socket::{connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use zmesh_node::report;

/// Reads events until one has this kind and this subject.
fn until_event(socket: &zmq::Socket, event: &str, subject: &str) -> report::Event {
    loop {
        let message = receive(socket, TIMEOUT).expect("the event comes");
        let received: report::Event = serde_json::from_slice(&message[1]).expect("it is JSON");
        assert_eq!(
            message[0],
            format!("$zmesh.event.{}", received.event).as_bytes()
        );
        assert_eq!(message.len(), 2);
        if received.event == event && received.subject == subject {
            return received;
        }
    }
}

/// A SUB socket that subscribes to these system topics.
fn watching(node: &Node, prefixes: &[&str]) -> zmq::Socket {
    let socket = connect(&zmq::Context::new(), zmq::SUB, &[node.endpoint()]);
    for prefix in prefixes {
        socket.set_subscribe(prefix.as_bytes()).unwrap();
    }
    let wanted = prefixes.len() as u32;
    wait::until_true("the subscriptions", || {
        let mut clients = node.clients().into_iter();
        clients.any(|it| it.socket_type == "SUB" && it.subscriptions >= wanted)
    });
    socket
}

#[test]
fn a_plain_sub_socket_receives_events() {
    let mut mesh = Mesh::start(3);
    let events = watching(&mesh.nodes[0], &["$zmesh.event."]);
    mesh.nodes.remove(2).kill();
    let down = until_event(&events, "link.down", "n3");
    let dead = until_event(&events, "member.dead", "n3");
    assert_eq!(dead.node, "n1");
    assert!(
        dead.seq > down.seq && dead.at_ms >= down.at_ms,
        "{down:?} {dead:?}"
    );
    let moved = until_event(&events, "owner.moved", "n1");
    // Some partitions may also move between the live nodes, to balance their shares.
    assert!(moved.fields["cause"].ends_with("death"), "{moved:?}");
    assert_eq!(moved.fields["members"], "2");
    let gained: f64 = moved.fields["gained"].parse().unwrap();
    let counted = |cause: &str| {
        let labels = format!("cause=\"{cause}\",direction=\"gained\"");
        let name = "zmesh_partition_moves_total";
        metric(&mesh.nodes[0].client, name, &labels).unwrap()
    };
    assert!(counted("death") > 0.0);
    assert!(counted("death") + counted("balance") >= gained);
    // The HTTP API lists the same events, and they are counted.
    let listed: report::Events = mesh.nodes[0].ask("/api/v1/events").unwrap();
    assert!(listed.events.contains(&dead), "{listed:?}");
    let labels = "event=\"member.dead\"";
    let count = metric(&mesh.nodes[0].client, "zmesh_events_total", labels).unwrap();
    assert_eq!(count, 1.0);
}

#[test]
fn a_subscription_to_all_topics_excludes_events() {
    let mut mesh = Mesh::start(2);
    let context = zmq::Context::new();
    let all = subscriber(&context, mesh.nodes[0].endpoint(), &["", "$", "$zmesh"]);
    let some = watching(&mesh.nodes[0], &["$zmesh.event.member."]);
    mesh.nodes.remove(1).kill();
    let first = until_event(&some, "member.dead", "n2");
    assert!(first.event.starts_with("member."));
    let sender = publisher(&context, mesh.nodes[0].endpoint());
    sender.send_multipart(["last", ""], 0).unwrap();
    let message = receive_data(&all, TIMEOUT).expect("the message comes");
    assert_eq!(message[0], b"last", "nothing came before it");
}

#[test]
fn a_slow_subscriber_causes_one_event_and_another_when_it_has_caught_up() {
    let mesh = Mesh::start_with(1, &["--queue-size", "64KiB"]);
    let node = &mesh.nodes[0];
    let events = watching(node, &["$zmesh.event.slow."]);
    let mut slow = Raw::stuck(node, "T");
    let address = slow.stream.local_addr().unwrap().to_string();
    let full = until_event(&events, "slow.full", &address);
    assert_eq!(full.fields["policy"], "drop-newest");
    std::thread::scope(|scope| {
        scope.spawn(|| slow.until_closed());
        let relieved = until_event(&events, "slow.relieved", &address);
        let status = node.status();
        let dropped = status.dropped_messages["queue_full"].to_string();
        assert_eq!(relieved.fields["dropped"], dropped);
        let labels = "action=\"drop_newest\"";
        let times = metric(&node.client, "zmesh_slow_consumers_total", labels).unwrap();
        assert_eq!(times, 1.0);
        node.signal("TERM");
    });
}

/// Received minus delivered and dropped messages, at the origin, the owner and the subscriber's
/// node.
fn unaccounted(node: &Node) -> [f64; 3] {
    let value = |name: &str, labels: &str| metric(&node.client, name, labels).unwrap();
    let dropped = |labels: &str| value("zmesh_messages_dropped_total", labels);
    let unknown = dropped("reason=\"interest_unknown\"");
    [
        value("zmesh_messages_taken_total", "")
            - value("zmesh_messages_done_total", "")
            - dropped("place=\"origin\""),
        value("zmesh_messages_routed_total", "")
            - value("zmesh_messages_acked_total", "")
            - (dropped("place=\"owner\"") - unknown),
        value("zmesh_messages_matched_total", "")
            - value("zmesh_messages_delivered_total", "")
            - dropped("place=\"subscriber\""),
    ]
}

#[test]
fn the_counters_of_an_idle_mesh_balance() {
    let mut mesh = Mesh::start_with(3, &["--queue-size", "64KiB"]);
    let context = zmq::Context::new();
    let fast = subscriber(&context, mesh.nodes[1].endpoint(), &["", "$gro"]);
    let mut slow = Raw::handshake(&mesh.nodes[2].client, "SUB");
    slow.subscribe(b"T");
    let sender = publisher(&context, mesh.nodes[0].endpoint());
    let payload = vec![b'.'; 8 << 10];
    // Publish as fast as the fast subscriber reads, so that only the other one loses messages.
    for _ in 0..600 {
        for number in 0..5 {
            let topic = format!("T{number}");
            let frames = [topic.as_bytes(), &payload];
            sender.send_multipart(frames, 0).unwrap();
        }
        sender.send_multipart(["$group.forbidden", ""], 0).unwrap();
        for _ in 0..5 {
            receive_data(&fast, TIMEOUT).expect("the fast one gets all");
        }
    }
    let dropped = |mesh: &Mesh, labels: &str| {
        let all = mesh.nodes.iter();
        let counts = all.map(|it| metric(&it.client, "zmesh_messages_dropped_total", labels));
        counts.map(Result::unwrap).sum::<f64>()
    };
    assert_eq!(dropped(&mesh, "place=\"origin\""), 600.0);
    let taken = metric(&mesh.nodes[0].client, "zmesh_messages_taken_total", "");
    assert_eq!(taken.unwrap(), 3600.0);
    assert!(dropped(&mesh, "reason=\"queue_full\"") > 0.0);
    // Its queued messages are dropped when it disconnects.
    drop(slow);
    wait::until_true("rest", || {
        mesh.nodes.iter().all(|node| unaccounted(node) == [0.0; 3])
    });
    assert!(dropped(&mesh, "reason=\"subscriber_gone\"") > 0.0);
    // The counters of a dead node are lost, but those of the others still balance.
    mesh.nodes.remove(2).kill();
    for number in 0..1000 {
        let topic = format!("T{}", number % 50);
        sender.send_multipart([topic.as_bytes(), b"x"], 0).unwrap();
    }
    for _ in 0..1000 {
        receive_data(&fast, TIMEOUT).expect("all of them");
    }
    wait::until_true("rest without it", || {
        mesh.nodes.iter().all(|node| unaccounted(node) == [0.0; 3])
    });
}

#[test]
fn a_page_of_metrics_stays_small_with_a_thousand_topics_and_clients() {
    let mesh = Mesh::start(2);
    let node = &mesh.nodes[0];
    let clients: Vec<Raw> = (0..1000)
        .map(|number| {
            let mut client = Raw::handshake(&node.client, "SUB");
            client.subscribe(format!("topic.{number}.").as_bytes());
            client
        })
        .collect();
    let context = zmq::Context::new();
    let sender = publisher(&context, mesh.nodes[1].endpoint());
    let reader = subscriber(&context, node.endpoint(), &["topic."]);
    let series = || {
        // The node of the publisher counts topics.
        let (_, text) = http::page(&mesh.nodes[1].client, "/metrics").unwrap();
        let topics = text.lines().filter(|line| {
            line.starts_with("zmesh_topic_messages_total{") && !line.contains("topic=\"_other\"")
        });
        (topics.count(), text)
    };
    wait::until_true("twenty topics by name", || {
        for number in 0..1000 {
            let topic = format!("topic.{number}.x");
            sender.send_multipart([topic.as_bytes(), b"x"], 0).unwrap();
        }
        for _ in 0..1000 {
            receive_data(&reader, TIMEOUT).expect("all of them");
        }
        series().0 == 20
    });
    let (named, text) = series();
    assert_eq!(named, 20);
    assert!(text.len() < 200_000, "{} bytes", text.len());
    let labels = "socket_type=\"SUB\"";
    let connected = metric(&node.client, "zmesh_connections", labels).unwrap();
    assert_eq!(connected, (clients.len() + 1) as f64);
}

#[test]
fn every_metric_exists_and_has_the_labels_cluster_and_node() {
    let stored = chaos_tests::live::stored::StoredMesh::start(2, &[]);
    let mesh = &stored.mesh;
    let node = &mesh.nodes[0];
    let trace = post::<report::Trace>(node, "/api/v1/trace?topic=T");
    assert!(trace.done, "{trace:?}");
    // Services and queues have a series only if they exist.
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    let queue = mesh.topic_owned_by(0, "queue");
    socket
        .send_multipart(["$zmesh.work", &queue, "1"], 0)
        .unwrap();
    socket.send_multipart(["nobody", "body"], 0).unwrap();
    receive(&socket, TIMEOUT).expect("an error");
    let (_, text) = http::page(&node.client, "/metrics").unwrap();
    let whose = format!("cluster=\"{}\"", mesh.cluster);
    let mut names = BTreeSet::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        assert!(
            line.contains(&whose) && line.contains("node=\"n1\""),
            "{line}"
        );
        let end = line.find(['{', ' ']).unwrap();
        let name = line[..end].to_string();
        for suffix in ["_bucket", "_sum", "_count"] {
            names.extend(name.strip_suffix(suffix).map(String::from));
        }
        names.insert(name);
    }
    assert!(node.metric("process_resident_memory_bytes", "") > 0);
    // This mesh has no key, certificate, mute, uplink or waiting task. Tests of findings have them.
    let absent = [
        "zmesh_key_last_used_timestamp_seconds",
        "zmesh_certificate_valid_seconds",
        "zmesh_finding_muted",
        "zmesh_edge_info",
        "zmesh_uplink_up",
        "zmesh_uplink_overflow_total",
        "zmesh_work_queue_oldest_task_seconds",
    ];
    names.extend(absent.map(String::from));
    for metric in zmesh_node::metrics::METRICS {
        assert!(names.contains(metric.name), "{} has no series", metric.name);
    }
}

fn post<T: serde::de::DeserializeOwned>(node: &Node, path: &str) -> T {
    let url = format!("http://{}{path}", node.client);
    let mut response = ureq::post(url).send_empty().unwrap();
    let body = response.body_mut().read_to_string().unwrap();
    serde_json::from_str(&body).unwrap_or_else(|error| panic!("{error}: {body}"))
}

#[test]
fn a_node_without_a_link_to_the_owner_names_the_node_that_replaces_it() {
    let network = Network::new(3);
    let mesh = Mesh::start_each(3, |host, options| {
        let options = options.on(network.host(host), [5555, 5556, 5557]);
        options.flags(&["--topic", "T=topic"])
    });
    let topic = mesh.topic_owned_by(2, "T");
    let sends_to = || -> Option<Vec<String>> {
        // Ask a node that can reach all others.
        let path = format!("/api/v1/explain?topic={topic}");
        let explain: report::Explain = mesh.nodes[1].ask(&path)?;
        assert_eq!(explain.owner, "n3");
        Some(explain.nodes.into_iter().map(|it| it.sends_to).collect())
    };
    assert_eq!(sends_to().unwrap(), ["n3", "n3", "n3"]);
    // The link to n2 stays, so that n1 does not withdraw. But n1 cannot ask it to relay.
    network.drop_sent(0, "tcp dport 5557 tcp flags == syn");
    let owner = &network.host(2).address;
    network.drop_sent(0, &format!("ip daddr {owner} tcp dport 5557"));
    wait::until_true("another way round", || {
        sends_to().is_some_and(|it| it[0] != "n3" && it[1..] == ["n3", "n3"])
    });
}

#[test]
fn any_node_reports_every_other_node_and_the_whole_mesh() {
    let mut mesh = Mesh::start(3);
    let one = &mesh.nodes[0];
    let other: report::Node = one.ask("/api/v1/node?node=n3").unwrap();
    assert_eq!(other.client, mesh.nodes[2].client);
    let (status, text) = http::page(&one.client, "/api/v1/node?node=nobody").unwrap();
    assert_eq!(
        (status, &*text),
        (404, "no living member of this name: nobody\n")
    );
    let whole: report::Mesh = one.ask("/api/v1/mesh").unwrap();
    let names: Vec<&str> = whole.nodes.iter().map(|node| &*node.name).collect();
    assert_eq!(names, ["n1", "n2", "n3"]);
    for node in &whole.nodes {
        let overview = node.overview.as_ref().expect("it answered");
        assert_eq!((overview.links_up, &*overview.node.state), (2, "ready"));
    }
    let reach: report::Reach = post(one, "/api/v1/reach?node=n2");
    assert_eq!((&*reach.node, reach.attempts.len()), ("n2", 6));
    assert!(
        reach.attempts.iter().all(|it| it.error.is_none()),
        "{reach:?}"
    );
    mesh.nodes.remove(1).kill();
    wait::until_true("the dead node to be reported", || {
        let whole: Option<report::Mesh> = mesh.nodes[1].ask("/api/v1/mesh");
        whole.is_some_and(|whole| {
            let dead = whole
                .members
                .iter()
                .any(|it| it.name == "n2" && it.state == "dead");
            let mut events = whole.events.iter();
            dead && events.any(|it| it.event == "member.dead" && it.node == "n1")
        })
    });
}

#[test]
fn the_mesh_is_streamed_and_the_stream_ends_with_the_node() {
    use std::io::{BufRead, BufReader};
    let mesh = Mesh::start(2);
    let url = format!("http://{}/api/v1/stream", mesh.nodes[0].client);
    let response = ureq::get(url).call().unwrap();
    let mut lines = BufReader::new(response.into_body().into_reader()).lines();
    let mut meshes = Vec::new();
    while meshes.len() < 3 {
        let line = lines.next().expect("the stream continues").expect("text");
        if let Some(json) = line.strip_prefix("data: ") {
            meshes.push(serde_json::from_str::<report::Mesh>(json).unwrap());
        }
    }
    let times: BTreeSet<u64> = meshes.iter().map(|mesh| mesh.at_ms).collect();
    assert_eq!(times.len(), 3, "each is another");
    mesh.nodes[0].signal("TERM");
    // The stream may contain more lines, but it must end.
    lines.map_while(Result::ok).for_each(drop);
}

#[test]
fn a_page_of_another_site_cannot_make_a_node_connect_anywhere() {
    let mesh = Mesh::start(2);
    // A forwarded request would come from a node.
    let elsewhere = "/api/v1/reach?node=n2";
    for path in [
        "/api/v1/trace?topic=T",
        "/api/v1/drain",
        "/api/v1/reach",
        elsewhere,
    ] {
        let url = format!("http://{}{path}", mesh.nodes[0].client);
        let request = ureq::post(url).header("origin", "http://example.org");
        let request = request.config().http_status_as_error(false).build();
        let response = request.send_empty().unwrap();
        assert_eq!(response.status().as_u16(), 403, "{path}");
    }
}

#[test]
fn links_are_counted_over_a_restart_of_their_peer() {
    let mut mesh = Mesh::start(2);
    let came_up = |mesh: &Mesh| {
        let name = "zmesh_link_sessions_total";
        metric(&mesh.nodes[0].client, name, "peer=\"n2\"").unwrap()
    };
    let before = came_up(&mesh);
    assert!(before >= 1.0);
    mesh.nodes[1].kill();
    mesh.nodes[1].restart();
    mesh.settle();
    assert!(came_up(&mesh) > before);
}

#[test]
fn the_end_of_a_link_is_an_event_also_when_its_peer_is_declared_dead() {
    let mesh = Mesh::start(3);
    let events = watching(&mesh.nodes[0], &["$zmesh.event."]);
    // Its connections stay open: it is declared dead before the time-out of its link.
    mesh.nodes[2].signal("STOP");
    until_event(&events, "member.dead", "n3");
    let down = until_event(&events, "link.down", "n3");
    assert!(!down.fields["why"].is_empty());
    mesh.nodes[2].signal("CONT");
    mesh.settle();
}

#[test]
fn incomplete_requests_count_as_bad_http_but_a_closed_page_does_not() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let connect = |request: &str| {
        let mut raw = Raw::connect(&node.client);
        raw.send(request.as_bytes());
        raw
    };
    let mut page = connect("GET /api/v1/stream HTTP/1.1\r\nHost: n\r\n\r\n");
    let begins = std::io::Read::read_exact(&mut page.stream, &mut [0; 100]);
    begins.expect("the stream begins");
    drop(page);
    let answer = connect("GET /livez HTTP/1.1\r\nHost: n\r\n\r\n").until_closed();
    assert!(answer.starts_with(b"HTTP/1.1 200"), "{answer:?}");
    // If one of these counts, this happens long before the next ones are closed.
    let incomplete = [
        "GET / HT",
        "GET /livez HTTP/1.1\r\nHo",
        "GET / HTTP/1.1\r\nHost: a\r\n",
    ];
    for mut half in incomplete.map(connect) {
        half.until_closed();
    }
    wait::until_true("the count", || node.closed("bad_http") == 3);
}
