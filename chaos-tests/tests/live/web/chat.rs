//! The chat example in Chromium, with twenty rooms and tokens that expire.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::UNIX_EPOCH;

use chaos_tests::live::browser::Browser;
use chaos_tests::live::options::zmesh;
use chaos_tests::live::{Mesh, wait};
use serde_json::json;
use zmesh_node::auth::tokens::sign_claims;

use super::browser::{click, fill, serve_example_with};
use super::call;
use crate::security::keys::Keys;

const ROOMS: usize = 20;

const SETTINGS: &str = r#"
min-copies = 2
topic = "CHAT.=keep=1000:feed=true"

[[client]]
name = "page"
subscribe = ["CHAT."]
publish = ["CHAT."]
"#;

struct Chat {
    mesh: Mesh,
    browser: Browser,
    token_key: String,
    /// How many tokens the page has fetched.
    tokens: Arc<AtomicUsize>,
    /// The acked messages of each room.
    sent: Vec<Vec<String>>,
    _keys: Keys,
}

fn token(key: &str, seconds: u64) -> String {
    let expires = UNIX_EPOCH.elapsed().unwrap().as_secs() + seconds;
    let claims = json!({"sub": "page", "exp": expires});
    sign_claims(key, claims.to_string().as_bytes())
}

impl Chat {
    fn start() -> Self {
        let keys = Keys::new();
        let [key, settings] = ["mesh.key_secret", "zmesh.toml"].map(|it| keys.path(it));
        fs::write(&settings, SETTINGS).unwrap();
        let printed = zmesh().args(["key", "--token-key"]).arg(&key).output();
        let token_key = String::from_utf8(printed.unwrap().stdout).unwrap();
        let token_key = token_key.trim().to_string();

        let tokens = Arc::new(AtomicUsize::new(0));
        let (counter, signing_key) = (Arc::clone(&tokens), token_key.clone());
        let origin = serve_example_with("chat.html", move || {
            // The first token expires soon.
            let is_first = counter.fetch_add(1, Ordering::Relaxed) == 0;
            token(&signing_key, if is_first { 4 } else { 3600 })
        });
        let key = format!("--key={key}");
        let settings = format!("--config={settings}");
        let mesh = Mesh::start_each(3, |number, options| {
            let disk = format!("--data-dir={}", keys.path(&number.to_string()));
            options.flags(&[&key, &settings, &disk, "--http-origin", &origin])
        });

        let browser = Browser::start(800, 600, false);
        let rooms = String::from_iter((0..ROOMS).map(|it| format!("&room={it}")));
        let node = &mesh.nodes[0].client;
        browser.open(&format!("{origin}/?node={node}&tokens=/token{rooms}"));
        Self {
            mesh,
            browser,
            token_key,
            tokens,
            sent: vec![Vec::new(); ROOMS],
            _keys: keys,
        }
    }

    /// Publishes one message in each room, at this node.
    fn publish(&mut self, node: usize) {
        let token = token(&self.token_key, 3600);
        for (room, sent) in self.sent.iter_mut().enumerate() {
            let body = format!("{room}-{}", sent.len());
            let line = format!("POST publish?topic=CHAT.{room}&token={token}");
            let request = call(&self.mesh.nodes[node], &line);
            let request = request.header("Idempotency-Key", &body).body(&*body);
            wait::until_true("an ack", || request.clone().send().status == 200);
            sent.push(body);
        }
    }

    /// Posts with the page's form, in the first room.
    fn post(&mut self) {
        let text = format!("posted {}", self.sent[0].len());
        fill(&self.browser, "#text", &text);
        click(&self.browser, "button");
        self.sent[0].push(text);
        self.check();
    }

    /// Waits until the page shows as many messages as were sent, and compares them.
    fn check(&self) {
        let count = self.sent.iter().map(Vec::len).sum();
        wait::until_true("all messages", || self.browser.count("li") >= count);
        let script = "return topics.map((topic) => [...lines.children]
            .filter((it) => it.dataset.topic === topic).map((it) => it.textContent))";
        assert_eq!(self.browser.run(script, &[]), json!(self.sent));
    }
}

#[test]
fn a_page_with_twenty_rooms_misses_nothing_in_a_rolling_restart_and_can_post() {
    let mut chat = Chat::start();
    chat.publish(1);
    chat.browser.wait_text("#status", "Connected");
    chat.post();
    wait::until_true("a new token", || chat.tokens.load(Ordering::Relaxed) > 1);

    for (node, signal) in [(0, "TERM"), (1, "TERM"), (2, "TERM"), (0, "KILL")] {
        let other = (node + 1) % 3;
        chat.mesh.nodes[node].signal(signal);
        chat.publish(other);
        chat.mesh.nodes[node].wait_end();
        chat.publish(other);
        chat.mesh.nodes[node].restart();
        chat.mesh.settle();
        chat.post();
    }
}
