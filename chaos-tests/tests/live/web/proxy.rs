//! The console and web clients behind nginx, with the recipe of the manual.

use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Child, Command};
use std::{env, fs};

use chaos_tests::live::browser::Browser;
use chaos_tests::live::socket::connect;
use chaos_tests::live::web::Call;
use chaos_tests::live::{Mesh, Node, wait};

use super::browser::{click, fill};
use super::tls::certify;
use super::{call, post, root};

struct Nginx(Child);

impl Drop for Nginx {
    /// SIGKILL would leave its worker running.
    fn drop(&mut self) {
        let _ = Command::new("kill").arg(self.0.id().to_string()).status();
        let _ = self.0.wait();
    }
}

/// Starts nginx. Returns it, and its addresses without and with TLS.
fn nginx(folder: &Path, node: &Node) -> (Nginx, [String; 2]) {
    certify(folder, "web");
    let listeners = [0, 1].map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
    let [plain, secure] = listeners.each_ref().map(|it| {
        it.set_nonblocking(true).unwrap();
        it.local_addr().unwrap().to_string()
    });
    let manual = fs::read_to_string(root().join("docs/browsers.md")).unwrap();
    let recipe = manual.split("```").find_map(|it| it.strip_prefix("nginx"));
    let recipe = recipe
        .unwrap()
        .replace("listen 443", &format!("listen {plain}; listen {secure}"))
        .replace("//127.0.0.1:5555", &format!("//{}", node.client));
    let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = kinds.map(|it| format!("{it}_temp_path {it};")).concat();
    let text = format!(
        "daemon off; user root; pid pid; events {{}} \
         http {{ access_log off; {paths} {recipe} }}"
    );
    fs::write(folder.join("nginx.conf"), text).unwrap();
    let mut command = Command::new("nginx");
    command.env("PATH", env::var("PATH").unwrap() + ":/usr/sbin");
    command
        .args(["-e", "stderr", "-c", "nginx.conf", "-p"])
        .arg(folder);
    // nginx cannot listen on port 0, but it can inherit sockets.
    let [first, second] = listeners.map(OwnedFd::from);
    command.env("NGINX", "0;1;").stdin(first).stdout(second);
    let child = command.spawn().expect("`make setup` has installed nginx");
    (Nginx(child), [plain, secure])
}

#[test]
fn everything_works_under_a_sub_path_and_resumes_after_a_502() {
    let (mut mesh, folder) = (Mesh::start(1), tempfile::tempdir().unwrap());
    let node = &mut mesh.nodes[0];
    let (_nginx, [plain, secure]) = nginx(folder.path(), node);
    Call::new(&plain, "GET /zmesh/sub").websocket();
    let push = || Call::new(&plain, "POST /zmesh/api/v1/push?queue=large");
    assert_eq!(push().body(vec![0; 2 << 20]).send().status, 200);
    assert_eq!(
        push().header("Origin", "http://other.test").send().status,
        403
    );

    let browser = Browser::start(1280, 800, false);
    browser.open(&format!("https://{secure}/zmesh/runbook"));
    browser.open(&format!("https://{secure}/zmesh"));
    browser.wait_text("#resources tbody", "MiB");
    browser.wait_text("#resources tbody", "%");
    operate_a_queue(&browser, node);

    let script = "window.seen = []; const source = new EventSource('api/v1/subscribe?prefix='); \
                  for (const it of ['ready', 'error']) \
                  source.addEventListener(it, () => seen.push(it))";
    browser.run(script, &[]);
    let wait_events = |last: &str| {
        let script = "return seen.join().endsWith(arguments[0])";
        wait::until_true(last, || browser.run(script, &[last.into()]) == true);
    };
    wait_events("ready");
    node.kill();
    browser.wait_text("#live", "status 502");
    wait_events("error,error");
    let stream = Call::new(&plain, "GET /zmesh/api/v1/subscribe?prefix=");
    let headers = stream.header("Accept", "text/event-stream").send().headers;
    assert!(
        headers.contains("access-control-allow-origin: *"),
        "{headers}"
    );
    node.restart();
    browser.wait_text("#live", "live, seen from n1");
    wait_events("ready");
}

fn operate_a_queue(browser: &Browser, node: &Node) {
    post(node, "push?queue=jobs&delay=600000", "later");
    click(browser, "nav [href='#queues=']");
    browser.wait_text("#detail-body", "1 to 2 of 2");
    click(browser, "#list thead button");
    browser.wait_text("#list tbody th", "jobs");
    browser.run("document.querySelector('#search').focus()", &[]);
    browser.press("job");
    browser.wait_text("#detail-body", "1 to 1 of 1");
    click(browser, "#list tbody a");
    browser.wait_text("#delayed tbody", "later");
    click(browser, "#detail-body button");
    browser.wait_text("#queue-state", "paused");
    browser.wait_text("#health", "queue jobs is paused");
    let worker = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    worker
        .send_multipart(["$zmesh.work", "jobs", "1"], 0)
        .unwrap();
    fill(browser, "#send-body", "at once");
    let twice = "const it = document.querySelector('#send button'); it.click(); return it.disabled";
    assert_eq!(browser.run(twice, &[]), true, "a second click does nothing");
    click(browser, "#detail-body button");
    browser.wait_text("#running tbody", "at once");
    click(browser, "#running tbody a");
    browser.wait_text("#detail-body", "DEALER over ZMTP");
    browser.run("window.confirm = () => true", &[]);
    click(browser, "#detail-body button");
    browser.wait_text("#detail-body", "this connection has ended");
    assert_eq!(browser.complaints(), [""; 0]);
}

#[test]
fn a_proxy_that_changes_the_host_lets_in_only_the_own_page() {
    let (own, listed) = ("http://mesh.test:81", "http://mesh.test:82");
    let flags = [
        "--http-host=mesh.test",
        "--http-origin",
        own,
        "--http-origin",
        listed,
    ];
    let mesh = Mesh::start_with(1, &flags);
    let node = &mesh.nodes[0];
    for (origin, name, value, status) in [
        (own, "X-Forwarded-Host", "mesh.test:81", 200),
        (own, "Sec-Fetch-Site", "same-origin", 200),
        (listed, "X-Forwarded-Host", "mesh.test:81", 403),
        (listed, "Sec-Fetch-Site", "same-site", 403),
        ("http://other.test", "X-Forwarded-Host", "other.test", 403),
        ("http://other.test", "Sec-Fetch-Site", "same-origin", 403),
    ] {
        let purge = call(node, "DELETE tasks?queue=a").header("Origin", origin);
        assert_eq!(
            purge.header(name, value).send().status,
            status,
            "{origin} {value}"
        );
    }
    let preflight = call(node, "OPTIONS drain").header("Origin", listed);
    let preflight = preflight.header("Access-Control-Request-Headers", "x-a,x-forwarded-host");
    assert!(
        preflight
            .send()
            .headers
            .contains("idempotency-key, x-a\r\n")
    );
    assert!(
        call(node, "GET stream")
            .send()
            .headers
            .contains("x-accel-buffering: no")
    );
}
