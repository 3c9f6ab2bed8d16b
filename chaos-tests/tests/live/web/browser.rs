//! Pages in Chromium: the example, and the console as a place to work.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::{fs, thread};

use chaos_tests::console::start_demo;
use chaos_tests::live::Mesh;
use chaos_tests::live::browser::Browser;
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::wait::{self, TIMEOUT};
use serde_json::{Value, json};

use super::{post, root};

const HOSTILE: &str = "<img/src=x/onerror=window.hurt=1>";

/// Serves an example page at a new origin, and returns that.
pub(super) fn serve_example(file: &str) -> String {
    serve_example_with(file, String::new)
}

/// The same, and the path `/token` answers with the result of `token`.
pub(super) fn serve_example_with(
    file: &str,
    token: impl Fn() -> String + Clone + Send + 'static,
) -> String {
    let page = fs::read_to_string(root().join("examples/browser").join(file)).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let origin = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let (page, token) = (page.clone(), token.clone());
            thread::spawn(move || {
                let mut request = [0; 4096];
                let length = stream.read(&mut request)?;
                let body = match request[..length].starts_with(b"GET /token") {
                    true => token(),
                    false => page,
                };
                let response = format!("HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n{body}");
                stream.write_all(response.as_bytes())
            });
        }
    });
    origin
}

pub(crate) fn click(browser: &Browser, selector: &str) {
    wait::until_true(selector, || browser.count(selector) > 0);
    browser.run(
        "document.querySelector(arguments[0]).click()",
        &[selector.into()],
    );
}

pub(super) fn fill(browser: &Browser, selector: &str, text: &str) {
    let script = "document.querySelector(arguments[0]).value = arguments[1]";
    browser.run(script, &[selector.into(), text.into()]);
}

#[test]
fn the_example_follows_prices_through_a_restart_and_other_origins_get_nothing() {
    let [listed, other] = ["prices.html"; 2].map(serve_example);
    let mut mesh = Mesh::start_with(2, &["--topic", "STOCK.=keep=1", "--http-origin", &listed]);
    let publish = |mesh: &Mesh, stock: &str, price: &str| {
        post(
            &mesh.nodes[0],
            &format!("publish?topic=STOCK.{stock}"),
            price,
        )
    };
    publish(&mesh, "A", "1");
    let (browser, node) = (
        Browser::start(800, 600, false),
        mesh.nodes[1].client.clone(),
    );
    browser.open(&format!("{listed}/?node={node}"));
    browser.wait_text("#prices", "STOCK.A\t1");
    publish(&mesh, "B", "2");
    browser.wait_text("#prices", "STOCK.B\t2");
    mesh.nodes[1].kill();
    publish(&mesh, "A", "");
    publish(&mesh, "B", "3");
    mesh.nodes[1].restart();
    wait::until_true("the new prices", || {
        browser.text("#prices").trim() == "STOCK.B\t3"
    });

    browser.open(&format!("{other}/?node={node}"));
    let script = "const [node] = arguments; window.ends = [];
        fetch(`http://${node}/api/v1/values?prefix=STOCK.`).catch(() => ends.push('fetch'));
        new WebSocket(`ws://${node}/sub`, 'ZWS2.0').onerror = () => ends.push('socket');
        fetch(`http://${node}/api/v1/publish?topic=STOCK.B`, {method: 'POST', mode: 'no-cors'})
            .finally(() => ends.push('post'));";
    browser.run(script, &[node.into()]);
    wait::until_true("all refusals", || {
        browser.run("return [ends.length, stream.readyState]", &[]) == json!([3, 2])
    });
    assert_eq!(browser.count("#prices tr"), 0);
    assert!(
        mesh.nodes[0]
            .page("/api/v1/values?prefix=STOCK.")
            .unwrap()
            .contains("\"3\"")
    );
}

#[test]
fn a_dead_letter_is_found_from_its_warning_and_markup_stays_text() {
    let mesh = Mesh::start_with(1, &["--topic", "=keep=1"]);
    let node = &mesh.nodes[0];
    let browser = Browser::start(1280, 800, false);
    browser.open(&format!("http://{}/", node.client));
    let worker = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    worker
        .send_multipart(["$zmesh.work", HOSTILE, "1"], 0)
        .unwrap();
    let name = HOSTILE.replace('<', "%3C").replace('>', "%3E");
    post(node, &format!("push?queue={name}"), HOSTILE);
    let id = receive(&worker, TIMEOUT).unwrap().remove(0);
    let reason = format!("bad {HOSTILE}");
    worker
        .send_multipart([b"$zmesh.reject", &id[..], reason.as_bytes()], 0)
        .unwrap();
    click(&browser, "#health [data-finding=dead_letters] a");
    browser.wait_text("#dead tbody th", HOSTILE);
    browser.wait_text("#dead tbody td", &reason);
    click(&browser, "#dead .actions button");
    browser.wait_text(".outcome", "retried 1 task");
    assert_eq!(receive(&worker, TIMEOUT).unwrap()[1], HOSTILE.as_bytes());

    fill(&browser, "#send-body", "second");
    click(&browser, "#send button");
    browser.wait_text("#waiting tbody", "second");
    browser.run("window.confirm = () => true", &[]);
    click(&browser, "#queue-state + span button + button");
    browser.wait_text(".outcome", "purged 1 task");
    click(&browser, "#workers tbody a");
    browser.wait_text("#detail-body", "DEALER over ZMTP");
    browser.wait_text("#detail-body", HOSTILE);

    click(&browser, "nav a");
    browser.wait_text("#tail-say", "Subscribed");
    fill(&browser, "#send-name", HOSTILE);
    fill(&browser, "#send-body", &reason);
    click(&browser, "#send button");
    browser.wait_text("#tail tbody", &format!("{HOSTILE}\t{reason}"));
    click(&browser, "nav a + a");
    browser.wait_text("#values tbody", &format!("{HOSTILE}\t{reason}"));
    wait::until_true("the end of the tail", || node.subscriptions().is_empty());
    assert_eq!(browser.run("return window.hurt ?? null", &[]), Value::Null);
    assert_eq!(browser.count("main img, aside img"), 0);
    assert_eq!(browser.complaints(), [""; 0]);
}

#[test]
fn the_demo_fills_every_page_at_any_width() {
    let (mut dev, url) = start_demo();
    let browser = Browser::start(390, 800, false);
    browser.open(&url);
    for (link, part, text) in [
        ("#topics tbody a", "#detail .way", "Subscribers at"),
        ("#queues tbody a", "#dead tbody", "trading is halted"),
        ("nav a", "#tail tbody", "price"),
        ("nav a + a", "#values tbody", "STOCK.TSLA"),
        ("#services tbody a", "#workers tbody", "client"),
    ] {
        click(&browser, link);
        browser.wait_text(part, text);
        let wider = "return [document.documentElement, detail].some((it) => it.scrollWidth > 390)";
        assert_eq!(browser.run(wider, &[]), json!(false), "{link}");
    }
    fill(&browser, "#send-body", "order");
    click(&browser, "#send button");
    browser.wait_text("#send .outcome", "reply: approved: order");
    dev.signal("TERM");
    assert_eq!(dev.wait_end(), Some(0));
}
