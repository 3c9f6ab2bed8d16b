//! Tests of the console in a headless Chromium.

mod contrast;
mod health;
mod made_up;
mod pages;

use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::Duration;

use chaos_tests::live::browser::Browser;
use chaos_tests::live::raw::Raw;
use chaos_tests::live::service::{self, StopOnDrop};
use chaos_tests::live::socket::{connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node, http};
use made_up::made_up;
use serde_json::{Value, json};
use zmesh_node::findings;
use zmesh_node::report::current as report;

use crate::web::browser::click;

const ESCAPE: &str = "\u{e00c}";
const ENTER: &str = "\u{e007}";

/// A name that would run a script if the console inserted it as markup.
const HOSTILE: &str = "<img src=x onerror=\"window.hurt=1\">";

fn looking_at(node: &Node) -> Browser {
    let browser = Browser::start(1280, 800, false);
    browser.open(&format!("http://{}/", node.client));
    let live = format!("live, seen from {}", node.options.name);
    browser.wait_text("#live", &live);
    browser
}

fn expect_no_complaints(browser: &Browser) {
    let complaints = browser.complaints();
    assert!(complaints.is_empty(), "{complaints:#?}");
}

/// The selector of the findings with this name.
pub(crate) fn finding(name: &str) -> String {
    format!("#health [data-finding={name}]")
}

/// The first number in an element's text.
fn number(browser: &Browser, selector: &str) -> f64 {
    let text = browser.text(selector);
    let digits: String = text
        .chars()
        .skip_while(|it| !it.is_ascii_digit())
        .take_while(|it| it.is_ascii_digit() || *it == '.')
        .collect();
    digits.parse().unwrap_or(0.0)
}

/// Shows this data, with the findings that a node would add.
pub(crate) fn render(browser: &Browser, data: &report::Mesh) {
    let findings = findings::of_mesh(data);
    browser.run(
        "render(arguments[0])",
        &[json!({"mesh": data, "findings": findings})],
    );
}

#[test]
fn the_page_uses_only_files_of_the_node() {
    let mesh = Mesh::start(1);
    let address = &mesh.nodes[0].client;
    let response = ureq::get(format!("http://{address}/")).call().unwrap();
    let policy = response.headers()["content-security-policy"]
        .to_str()
        .unwrap();
    assert!(policy.starts_with("default-src 'none';"), "{policy}");
    assert!(!policy.contains("unsafe"), "{policy}");
    assert_eq!(response.headers()["cache-control"], "no-cache");
    let (status, _) = http::page(address, "/console/nothing.js").unwrap();
    assert_eq!(status, 404);
}

#[test]
fn every_node_shows_all_three_and_a_killed_one_turns_dead() {
    let mut mesh = Mesh::start(3);
    for node in &mesh.nodes[1..] {
        let browser = looking_at(node);
        wait::until_true("three members", || browser.count("#members tbody tr") == 3);
        browser.wait_text("#health .good", "No findings: 3 members alive, 6 links up");
        assert_eq!(browser.count("#ring path"), 3);
        browser.run("document.querySelector('summary').click()", &[]);
        let legend = browser.text("#ring .legend");
        assert!(
            ["n1", "n2", "n3"].iter().all(|it| legend.contains(it)),
            "{legend}"
        );
        assert!(browser.text("#rates").contains("Latency p50"));
        expect_no_complaints(&browser);
    }
    let browser = looking_at(&mesh.nodes[0]);
    mesh.nodes.remove(2).kill();
    browser.wait_text("#health li:first-child", "n3 is dead");
    assert_eq!(browser.count("#health .good"), 0);
    assert_eq!(browser.count("#picture > svg .down"), 2);
    browser.wait_text("#members tbody tr:first-child", "✕ dead");
    // An event that both nodes report is shown once.
    browser.wait_text("#events", "member n3 is dead – seen by n1, n2");
    wait::until_true("a ring of two", || browser.count("#ring path") == 2);

    // The page asks for the links of n3 until it learns of the death.
    let mut complaints = browser.complaints();
    complaints.retain(|it| !it.contains("/api/v1/links?node=n3 - Failed to load"));
    assert!(complaints.is_empty(), "{complaints:#?}");

    browser.run("location.hash = 'node=n3'", &[]);
    browser.wait_text("#detail-health", "n3 is dead");
    browser.wait_text("#detail-body", "member n3 is dead");
}

#[test]
fn the_page_shows_rates_and_a_click_explains_a_topic() {
    let mesh = Mesh::start_with(3, &["--topic", "ORDER=topic"]);
    let (topic, ordered) = ("T", mesh.topic_owned_by(1, "ORDER"));
    let context = zmq::Context::new();
    let reader = subscriber(&context, mesh.nodes[2].endpoint(), &["T"]);
    let sender = publisher(&context, mesh.nodes[0].endpoint());
    let browser = looking_at(&mesh.nodes[0]);
    let (taken, delivered) = (
        "#rates .chart:nth-child(1) strong",
        "#rates .chart:nth-child(2) strong",
    );
    wait::until_true("rates above zero", || {
        for _ in 0..20 {
            sender.send_multipart([topic, "x"], 0).unwrap();
            receive_data(&reader, TIMEOUT).expect("the message comes");
        }
        number(&browser, taken) > 0.0 && number(&browser, delivered) > 0.0
    });
    wait::until_true("a latency", || {
        number(&browser, "#rates .chart:nth-child(5) strong") > 0.0
    });
    // A histogram only gives a bound, and the page has not been open for two minutes.
    browser.wait_text("#rates .chart:nth-child(5) strong", "≤ ");
    browser.wait_text("#rates .chart small", " s: ");
    browser.wait_text("#topics tbody", "n1");
    browser.run("document.querySelector('#topics tbody a').click()", &[]);
    browser.wait_text("#detail-title", &format!("Topic {topic}"));
    browser.wait_text("#detail-body", "Each publisher's messages stay in order");
    browser.wait_text(".way", "Subscribers at n3 (1)");
    browser.run(&format!("location.hash = 'topic={ordered}'"), &[]);
    browser.wait_text("#detail-body", "owner n2");
    browser.wait_text(".way", "n2, the owner");
    // The rate returns to zero when no messages are published.
    wait::until_true("rest", || browser.text(taken) == "0/s");
    expect_no_complaints(&browser);
}

#[test]
fn services_and_queues_are_shown_with_their_workers_and_findings() {
    let mesh = Mesh::start(3);
    let endpoints: Vec<String> = mesh.nodes.iter().map(Node::endpoint).collect();
    let pusher = connect(&zmq::Context::new(), zmq::PUSH, &endpoints[..1]);
    for queue in ["nightly", "nightly", "thumbs"] {
        pusher.send_multipart([queue, "a task"], 0).unwrap();
    }
    let worker = connect(&zmq::Context::new(), zmq::DEALER, &endpoints[2..]);
    let frames = ["$zmesh.work", "thumbs", "10"];
    worker.send_multipart(frames, 0).unwrap();
    let browser = looking_at(&mesh.nodes[0]);
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stopper = StopOnDrop(&stop);
        let (stop, endpoints) = (&stop, &endpoints);
        scope.spawn(|| service::serve(stop, &endpoints[1], "risk"));
        // Requests without a worker would fail, and the page would report this for a while.
        browser.wait_text("#services tbody", "1: n2");
        for name in ["risk", "typo"] {
            let pause = Duration::from_millis(10);
            scope.spawn(move || service::ask(stop, &endpoints[0], name, pause));
        }
        browser.wait_text("#services tbody tr:first-child", "• typo");
        browser.wait_text("#services tbody", "no_worker");
        browser.wait_text(&finding("service_unknown"), "requests to typo fail");
        wait::until_true("requests and their time", || {
            number(&browser, "#rates .chart:nth-child(6) strong") > 0.0
                && number(&browser, "#rates .chart:nth-child(8) strong") > 0.0
        });
    });
    browser.wait_text("#queues tbody", "1: n3");
    browser.wait_text("#queues tbody", "! nightly\t2\t");
    browser.wait_text(&finding("queue_without_workers"), "2 tasks wait in nightly");
    assert_eq!(browser.text("#rates .chart:nth-child(10) strong"), "2");
    let task = receive(&worker, TIMEOUT).expect("a task comes");
    let done = [&b"$zmesh.done"[..], &task[0]];
    worker.send_multipart(done, 0).unwrap();
    // A client that only pushes is not idle: it has sent three messages.
    browser.run("location.hash = 'node=n1'", &[]);
    let pushed = "return [...document.querySelectorAll('#detail tr')].some((row) => \
                  row.children[1].textContent === 'PUSH' && row.children[6].textContent === '3')";
    wait::until_true("what the pusher has sent", || {
        browser.run(pushed, &[]) == json!(true)
    });
    expect_no_complaints(&browser);
}

#[test]
fn the_last_drop_of_a_topic_is_visible_without_scrolling() {
    let mesh = Mesh::start_with(1, &["--queue-size", "64KiB"]);
    let node = &mesh.nodes[0];
    let _slow = Raw::stuck(node, "BULK.1");
    let browser = looking_at(node);
    browser.wait_text(&finding("subscriber_slow"), "1 slow subscriber");
    browser.run("location.hash = 'topic=BULK.1'", &[]);
    browser.wait_text("#detail tbody td:last-child", "queue_full, ");
    let wider = "const it = document.querySelector('#detail .scroll'); \
                 return it.scrollWidth > it.clientWidth";
    assert_eq!(browser.run(wider, &[]), json!(false));
}

#[test]
fn the_keyboard_is_sufficient_for_topics_and_nodes() {
    let mesh = Mesh::start(2);
    let context = zmq::Context::new();
    let _reader = subscriber(&context, mesh.nodes[1].endpoint(), &["prices."]);
    let browser = looking_at(&mesh.nodes[0]);
    browser.run("document.querySelector('#topic').focus()", &[]);
    browser.press(&format!("prices.eu & more{ENTER}"));
    browser.wait_text("#detail-title", "Topic prices.eu & more");
    browser.wait_text("#detail-body table", "prices.");
    browser.press(ESCAPE);
    wait::until_true("the end of the details", || {
        browser.count("#detail[hidden]") == 1
    });
    wait::until_true("members", || browser.count("#members tbody a") == 2);
    browser.run("document.querySelectorAll('#members a')[1].focus()", &[]);
    browser.press(ENTER);
    browser.wait_text("#detail-title", "Node n2");
    browser.wait_text("#detail-body", "✓ up");
    browser.wait_text("#detail-body", "SUB");
    browser.wait_text("#detail-body", "prices.");
    expect_no_complaints(&browser);
}

#[test]
fn names_that_look_like_markup_stay_text() {
    let mesh = Mesh::start(1);
    let context = zmq::Context::new();
    let reader = subscriber(&context, mesh.nodes[0].endpoint(), &["<"]);
    let sender = publisher(&context, mesh.nodes[0].endpoint());
    // The partition key of a topic ends at the first space.
    let topic = "<svg/onload=window.hurt=1>";
    let browser = looking_at(&mesh.nodes[0]);
    // The page only shows topics with recent messages.
    wait::until_true("the topic", || {
        sender.send_multipart([topic, "x"], 0).unwrap();
        receive_data(&reader, TIMEOUT).expect("the message comes");
        browser.text("#topics tbody").contains(topic)
    });
    browser.run("document.querySelector('#topics tbody a').click()", &[]);
    browser.wait_text("#detail-title", topic);
    browser.wait_text("#detail-body table", "<");
    let hash = format!(
        "location.hash = 'node=' + encodeURIComponent({})",
        json!(HOSTILE)
    );
    browser.run(&hash, &[]);
    browser.wait_text("#detail-say", HOSTILE);
    // The browser logs the node's response that this member does not exist. There must be no other
    // message.
    let complaints = browser.complaints();
    assert!(
        complaints.iter().all(|it| it.contains("404")),
        "{complaints:?}"
    );
    browser.press(ESCAPE);
    let mut hostile = made_up(2);
    hostile.cluster = HOSTILE.into();
    hostile.members[1].name = HOSTILE.into();
    hostile.members[1].state = HOSTILE.into();
    hostile.nodes[1].name = HOSTILE.into();
    hostile.services[1].name = HOSTILE.into();
    hostile.queues[1].name = HOSTILE.into();
    let endpoint = &mut hostile.nodes[1].overview.as_mut().unwrap().endpoints[0];
    endpoint.address = HOSTILE.into();
    (endpoint.name, endpoint.last_error) = (Some(HOSTILE.into()), Some(HOSTILE.into()));
    for event in &mut hostile.events {
        event.subject = HOSTILE.into();
        event.node = HOSTILE.into();
    }
    render(&browser, &hostile);
    click(&browser, "#health button");
    let lists = ["#members tbody", "#services tbody", "#queues tbody"];
    for part in ["#cluster", "#links", "#events"].into_iter().chain(lists) {
        browser.wait_text(part, HOSTILE);
    }
    browser.wait_text("#endpoints tbody td:last-child", HOSTILE);
    browser.wait_text(&finding("endpoint_down"), HOSTILE);
    assert_eq!(browser.run("return window.hurt ?? null", &[]), Value::Null);
    assert_eq!(browser.count("main img, aside img"), 0);
    assert_eq!(browser.count("td svg, th svg"), 0);
}

#[test]
fn the_runbook_and_made_up_data_are_shown() {
    let mesh = Mesh::start(1);
    let page = format!("http://{}/", mesh.nodes[0].client);
    let browser = Browser::start(1280, 800, false);
    the_runbook_opens_at_the_section_of_an_alert(&browser, &page);
    browser.open(&page);
    the_page_is_usable_with_a_hundred_nodes(&browser);
    // The page also asks for the links of the few members that follow. The browser complains,
    // because the node does not know them.
    browser.size(1280, 800);
    decreasing_counters_mean_a_restart_and_no_negative_rate(&browser);
    the_default_name_of_a_cluster_is_not_shown(&browser);
    the_links_of_a_member_that_left_are_no_warning(&browser);
    health::many_findings_leave_the_worst_on_a_phone(&browser);
    health::only_complete_data_without_findings_is_green(&browser);
    an_endpoint_that_is_down_comes_first(&browser);
}

fn an_endpoint_that_is_down_comes_first(browser: &Browser) {
    render(browser, &made_up(3));
    let text = "endpoint connect tcp://feed:1 of node001 is down: connection refused";
    assert_eq!(
        browser.text(&(finding("endpoint_down") + ".warning a")),
        text
    );
    assert!(browser.text("#endpoints tbody").contains("passive for"));
    assert_eq!(browser.count("#endpoints tbody tr"), 3);
    let first = browser.text("#endpoints tbody tr:first-child");
    assert!(first.contains("ago: connection refused"), "{first}");
}

fn decreasing_counters_mean_a_restart_and_no_negative_rate(browser: &Browser) {
    let mut data = made_up(1);
    for (taken, uptime) in [(1000, 50.0), (30, 1.0)] {
        let overview = data.nodes[0].overview.as_mut().unwrap();
        overview.node.taken_messages = taken;
        overview.node.uptime_seconds = uptime;
        data.at_ms += 1000;
        render(browser, &data);
    }
    assert_eq!(browser.text("#rates .chart strong"), "30/s");
}

fn the_default_name_of_a_cluster_is_not_shown(browser: &Browser) {
    for (cluster, title) in [("zmesh", "zmesh"), ("blue", "zmesh blue")] {
        let mut data = made_up(1);
        data.cluster = cluster.into();
        render(browser, &data);
        assert_eq!(browser.run("return document.title", &[]), title);
        let heading = browser.text("h1");
        let words: Vec<&str> = heading.split_whitespace().collect();
        assert_eq!(words.join(" "), title);
    }
}

fn the_links_of_a_member_that_left_are_no_warning(browser: &Browser) {
    let mut data = made_up(3);
    let kinds = [("link.down", 1), ("member.left", 1), ("link.down", 2)];
    for (event, (kind, subject)) in data.events.iter_mut().zip(kinds) {
        (event.event, event.subject) = (kind.into(), format!("node{subject:03}"));
    }
    render(browser, &data);
    assert_eq!(browser.count("#events li"), 3);
    assert_eq!(browser.count("#events .bad"), 1);
    assert!(browser.text("#events .bad").contains("link to node002"));
}

fn the_page_is_usable_with_a_hundred_nodes(browser: &Browser) {
    let mut data = made_up(100);
    // In the order in which nodes send them.
    data.services.sort_by(|a, b| a.name.cmp(&b.name));
    let fullest = data.nodes[90].overview.as_mut().unwrap();
    (fullest.memory_bytes, fullest.memory_limit_bytes) = (Some(700), Some(1000));
    render(browser, &data);
    let resources = browser.text("#resources tbody");
    let places = ["node060", "node090", "node002"].map(|it| resources.find(it).unwrap());
    assert!(places.is_sorted(), "{resources}");
    assert_eq!(browser.count("#members tbody tr"), 100);
    assert_eq!(browser.count("#ring path"), 100);
    assert_eq!(browser.count("#picture > svg .zone"), 2);
    assert_eq!(browser.count("#picture > svg .slow"), 98);
    // Members that do not answer are shown first, and different views are reported.
    let first = browser.text("#members tbody tr:first-child");
    assert!(
        first.contains("node060") && first.contains("no response"),
        "{first}"
    );
    let views = browser.text(&finding("views_differ"));
    assert!(views.contains("views differ"), "{views}");
    assert!(views.contains("/ node007"), "{views}");
    let events = browser.text("#events");
    assert!(
        events.contains("seen by node001, node002, node003"),
        "{events}"
    );
    assert_eq!(browser.count("#services tbody tr"), 100);
    // Queues with findings are shown first, and names have their natural order.
    let queue = browser.text("#queues tbody tr:first-child");
    assert!(queue.starts_with("• queue1\t"), "{queue}");
    let third = browser.text("#services tbody tr:nth-child(3)");
    assert!(third.starts_with("service2\t"), "{third}");
    browser.run("document.querySelector('#filter').focus()", &[]);
    browser.press("node09");
    wait::until_true("ten members", || browser.count("#members tbody tr") == 10);
    for width in [1280, 390] {
        browser.size(width, 800);
        let wider = "return document.documentElement.scrollWidth > innerWidth";
        assert_eq!(browser.run(wider, &[]), json!(false), "{width} wide");
    }
    // An arrow shows that there is more, until the end is visible.
    wait::until_true("an arrow", || browser.count("#members .more") == 1);
    let to_the_end = "document.querySelector('#members .scroll').scrollLeft = 10000";
    browser.run(to_the_end, &[]);
    wait::until_true("no arrow", || browser.count("#members .more") == 0);
    expect_no_complaints(browser);
}

fn the_runbook_opens_at_the_section_of_an_alert(browser: &Browser, page: &str) {
    browser.open(&format!("{page}runbook#zmeshdrops"));
    assert_eq!(browser.text(":target"), "ZmeshDrops");
    let top = "return document.querySelector(':target').getBoundingClientRect().top < innerHeight";
    assert_eq!(browser.run(top, &[]), json!(true));
    expect_no_complaints(browser);
}

#[test]
fn a_lost_connection_is_reported_and_returns() {
    let mut mesh = Mesh::start(2);
    let browser = looking_at(&mesh.nodes[0]);
    mesh.nodes[0].kill();
    browser.wait_text("#live", "Connection lost");
    browser.wait_text("#health .critical", "the state of the mesh is unknown");
    assert_eq!(browser.count("#health .good"), 0);
    mesh.nodes[0].restart();
    browser.wait_text("#live", "live, seen from n1");
    // The first node has no seeds, so the other one must find it.
    chaos_tests::live::mesh::agree(&[&mesh.nodes[0], &mesh.nodes[1]]);
    mesh.nodes[1].signal("STOP");
    browser.wait_text("#members tbody tr:first-child", "n2");
    browser.wait_text("#health", "n2");
    mesh.nodes[1].signal("CONT");
    browser.wait_text("#health .good", "2 members alive");
}

#[test]
fn an_edge_shows_its_uplink_first() {
    let mesh = Mesh::start(1);
    let browser = looking_at(&mesh.nodes[0]);
    let (mut edge, mut uplink) = (made_up(1), report::Uplink::default());
    uplink.hub_node = Some("hub1".into());
    let mut wait = report::EdgeWait::default();
    (wait.kind, wait.to, wait.reason) = ("messages".into(), "hub".into(), "line".into());
    uplink.waiting.push(wait);
    edge.edges.uplink = Some(uplink);
    edge.nodes[0].overview.as_mut().unwrap().node.version = "9.8.7".into();
    let data = json!({"mesh": edge, "findings": []});
    browser.run("render(arguments[0])", &[data]);
    browser.wait_text("#health .good", "1 member alive, uplink to hub1 online");
    browser.wait_text("#edges", "9.8.7");
    browser.wait_text("#edges", "messages for the hub (line)");
}
