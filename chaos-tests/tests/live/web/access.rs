//! Origins and tokens.

use std::fs;
use std::process::Command;
use std::time::UNIX_EPOCH;

use chaos_tests::live::keys::write_secret;
use chaos_tests::live::language::python;
use chaos_tests::live::mesh::new_cluster;
use chaos_tests::live::options::zmesh;
use chaos_tests::live::wait;
use chaos_tests::live::web::Call;
use chaos_tests::live::{Mesh, Node, Options};
use serde_json::json;
use tempfile::TempDir;
use zmesh_node::auth::tokens::sign_claims;
use zmesh_node::keys::KeyPair;

use super::websocket::{close_reason, open};
use super::{call, subscribe};

const RULE: &str = "[[client]]\nname = \"viewer\"\nsubscribe = [\"A.\"]\npublish = [\"A.\"]\n\
                    request = []\nserve = []\npush = []\nwork = []\n";

const SETTINGS: &str = "key = \"key\"\ntopic = \"=keep=1\"\nlog = \"trace\"\n\
                        http-origin = \"http://app.example\"\n";

/// Makes a token as a web server would, with the standard library of Python.
const SIGN: &str = r#"
import base64, hmac, sys
encode = lambda it: base64.urlsafe_b64encode(it).rstrip(b"=")
signed = encode(b'{"alg": "HS256"}') + b"." + encode(b'{"sub": "viewer", "exp": 4e9}')
print((signed + b"." + encode(hmac.digest(sys.argv[1].encode(), signed, "sha256"))).decode())
"#;

/// A node with a key, and a rule for the client `viewer`.
struct Secured {
    node: Node,
    folder: TempDir,
}

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().into()
}

impl Secured {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("zmesh.toml");
        write_secret(&folder.path().join("key"), &KeyPair::generate());
        fs::write(&file, [SETTINGS, RULE].concat()).unwrap();
        let flags = ["--config", file.to_str().unwrap()];
        let node = Node::start(Options::new("n1", &new_cluster()).flags(&flags));
        Self { node, folder }
    }

    /// The output of a command whose last flag takes the key.
    fn run(&self, words: &[&str]) -> String {
        output(zmesh().args(words).arg(self.folder.path().join("key")))
    }

    fn token(&self, name: &str, expires: &str) -> String {
        self.run(&["token", name, "--expires", expires, "--key"])
    }

    fn publish(&self, topic: &str) {
        let password = format!("Bearer {}", self.run(&["key", "--http-password"]));
        let request = call(&self.node, &format!("POST publish?topic={topic}"));
        let response = request.header("Authorization", &password).body("x").send();
        assert_eq!(response.status, 200);
    }
}

#[test]
fn a_token_reads_only_its_prefix_by_any_route() {
    let it = Secured::start();
    let (node, token) = (&it.node, it.token("viewer", "1h"));
    ["B.1", "A.1"].iter().for_each(|topic| it.publish(topic));
    let mut stream = call(node, &format!("GET subscribe?prefix=&token={token}")).send();
    assert_eq!(
        stream.until_ready(),
        [json!({"topic": "A.1", "frames": ["x"]})]
    );
    let mut socket = open(node, &format!("/sub?token={token}"));
    socket.send_frame(2, &[0, 1]);
    assert_eq!(
        [socket.frame().1, socket.frame().1],
        [&b"\x01A.1"[..], b"\0x"]
    );
    ["B.2", "A.2"].iter().for_each(|topic| it.publish(topic));
    assert_eq!(stream.event().unwrap().1["topic"], "A.2");
    assert_eq!(socket.frame().1, b"\x01A.2");
    let mut worker = open(node, &format!("/pull?queue=jobs&token={token}"));
    assert!(close_reason(&mut worker).starts_with("denied"));
    for (line, status) in [
        ("GET values?prefix=A.", 200),
        ("POST publish?topic=A.3", 200),
        ("GET follow?topic=A.1", 200),
        ("GET follow?topic=B.1", 403),
        ("GET follow?topic=A.1&topic=A.2", 200),
        ("GET follow?topic=A.1&topic=B.1", 403),
        ("GET values?prefix=", 403),
        ("GET subscribe?prefix=B.", 403),
        ("GET subscribe?prefix=$zmesh.", 403),
        ("POST publish?topic=B.3", 403),
        ("POST push?queue=jobs", 403),
        ("POST request?service=risk", 403),
        ("DELETE values?prefix=A.", 401),
        ("GET values-here?prefix=B.", 401),
        ("GET request?id=1", 401),
        ("GET mesh?", 401),
        ("GET backup-page?", 401),
    ] {
        let in_query = call(node, &format!("{line}&token={token}"));
        let in_header = call(node, line).header("Authorization", &format!("Bearer {token}"));
        let statuses = [in_query, in_header].map(|it| it.body("").send().status);
        assert_eq!(statuses, [status; 2], "{line}");
    }
    assert!(!node.log().contains(token.rsplit('.').next().unwrap()));
}

#[test]
fn a_token_narrows_its_rule_and_has_ids_of_its_own() {
    let it = Secured::start();
    let token = |own| {
        it.run(&[
            "token",
            "viewer",
            "--only",
            own,
            "--only=publish=B.",
            "--key",
        ])
    };
    let tokens = ["publish=A.1.", "publish=A.2."].map(token);
    let mut stream = subscribe(&it.node, &format!("prefix=A.&token={}", tokens[0]));
    for topic in ["A.2.x", "B.1"] {
        let line = format!("POST publish?topic={topic}&token={}", tokens[0]);
        assert_eq!(call(&it.node, &line).body("x").send().status, 403);
    }
    for (token, topic) in tokens.iter().zip(["A.1.x", "A.2.x"]) {
        let mut socket =
            Call::new(&it.node.client, &format!("GET /dealer?token={token}")).upgrade();
        socket.send_message(&["same routing id"], usize::MAX);
        socket.send_message(&["$zmesh.publish", "1", topic, "x"], usize::MAX);
        assert_eq!(stream.event().unwrap().1["topic"], topic);
    }
}

#[test]
fn claims_allow_for_a_fast_clock_but_not_for_mistakes() {
    let it = Secured::start();
    let (key, now) = (
        it.run(&["key", "--token-key"]),
        UNIX_EPOCH.elapsed().unwrap().as_secs(),
    );
    let exp = now + 7200;
    for (claims, text) in [
        (
            json!({"sub": "viewer", "exp": exp, "nbf": now + 50}),
            "values",
        ),
        (
            json!({"sub": "viewer", "exp": exp, "nbf": now + 3600}),
            "not valid yet",
        ),
        (json!({"sub": "viewer", "exp": 1000 * exp}), "in seconds"),
        (
            json!({"zmesh": {"client": "viewer", "read": []}, "exp": exp}),
            "subscribe",
        ),
    ] {
        let token = sign_claims(&key, claims.to_string().as_bytes());
        let (_, answer) = call(&it.node, &format!("GET values?prefix=A.&token={token}"))
            .send()
            .text();
        assert!(answer.contains(text), "{answer}");
    }
    it.node.logged("not valid yet");
    assert_eq!(
        it.node
            .metric("zmesh_connections_closed_total", "reason=\"denied\""),
        3
    );
}

#[test]
fn only_a_current_token_of_this_mesh_for_a_rule_is_accepted() {
    let it = Secured::start();
    let sign = |key: &str| output(Command::new(python()).args(["-c", SIGN, key]));
    let password = it.run(&["key", "--http-password"]);
    for (token, status, text) in [
        (sign(&it.run(&["key", "--token-key"])), 200, "values"),
        (sign(&password), 401, "not of this mesh"),
        (password, 401, "must be a JWT"),
        (it.token("nobody", "1h"), 401, "no rule for nobody"),
    ] {
        let response = call(&it.node, &format!("GET values?prefix=A.&token={token}"))
            .send()
            .text();
        assert!(
            response.0 == status && response.1.contains(text),
            "{response:?}"
        );
    }
    assert_eq!(call(&it.node, "GET subscribe?prefix=A.").send().status, 401);
    assert_eq!(Call::new(&it.node.client, "GET /sub").upgrade().status, 401);
}

#[test]
fn open_connections_end_with_their_token_or_its_rule() {
    let it = Secured::start();
    let (node, file) = (&it.node, it.folder.path().join("zmesh.toml"));
    for (expires, settings) in [("12s", [SETTINGS, RULE].concat()), ("1h", SETTINGS.into())] {
        let query = format!("prefix=A.&token={}", it.token("viewer", expires));
        let (mut stream, mut socket) = (
            subscribe(node, &query),
            open(node, &format!("/sub?{query}")),
        );
        fs::write(&file, settings).unwrap();
        node.signal("HUP");
        assert_eq!(stream.event().unwrap().1["reason"], "denied");
        assert_eq!(stream.event(), None);
        assert!(close_reason(&mut socket).starts_with("denied"));
        assert_eq!(
            call(node, &format!("GET subscribe?{query}")).send().status,
            401
        );
    }
}

#[test]
fn streams_end_with_their_origin_or_password() {
    let it = Secured::start();
    let password = format!("Bearer {}", it.run(&["key", "--http-password"]));
    let open = |line| call(&it.node, line).header("Authorization", &password);
    let mut page = open("GET subscribe?prefix=A.")
        .header("Origin", "http://app.example")
        .send();
    let mut console = open("GET stream").send();
    page.until_ready();
    fs::write(it.folder.path().join("zmesh.toml"), "key = \"key\"").unwrap();
    it.node.signal("HUP");
    assert_eq!(page.event().unwrap().1["reason"], "denied");
    assert!(console.event().is_some());
    write_secret(&it.folder.path().join("key"), &KeyPair::generate());
    it.node.signal("HUP");
    wait::until_true("the end of the stream", || console.event().is_none());
}

#[test]
fn a_listed_origin_cannot_use_the_password_that_the_browser_adds() {
    let it = Secured::start();
    let pair = format!(
        "import base64; print(base64.b64encode(b'a:{}').decode())",
        it.run(&["key", "--http-password"])
    );
    let basic = format!(
        "Basic {}",
        output(Command::new(python()).args(["-c", &pair]))
    );
    let request = || Call::new(&it.node.client, "GET /sub").header("Authorization", &basic);
    assert_eq!(request().upgrade().status, 101);
    assert_eq!(
        request()
            .header("Origin", "http://app.example")
            .upgrade()
            .status,
        401
    );
}

#[test]
fn only_listed_origins_are_served_and_none_may_operate_the_node() {
    let mesh = Mesh::start_with(1, &["--http-origin", "http://app.example"]);
    let node = &mesh.nodes[0];
    for (line, listed) in [
        ("GET subscribe?prefix=", 200),
        ("POST publish?topic=a", 200),
        ("OPTIONS publish?topic=a", 204),
        ("GET queues", 200),
        ("POST drain", 403),
    ] {
        let from = |origin| call(node, line).header("Origin", origin).body("").send();
        for other in ["http://app.example:81", "https://app.example", "null"] {
            assert_eq!(from(other).status, 403, "{line} from {other}");
        }
        let response = from("http://app.example");
        let may_read = response
            .headers
            .contains("allow-origin: http://app.example");
        assert_eq!(
            (response.status, may_read),
            (listed, listed != 403),
            "{line}"
        );
    }
    for (origin, status) in [("http://app.example", 101), ("http://other.example", 403)] {
        let request = Call::new(&node.client, "GET /sub").header("Origin", origin);
        assert_eq!(request.upgrade().status, status);
    }
    for (path, mode, status) in [
        ("/", "navigate", 200),
        ("/runbook", "navigate", 200),
        ("/api/v1/subscribe?prefix=", "no-cors", 403),
        ("/api/v1/follow?topic=a", "no-cors", 403),
    ] {
        let request = Call::new(&node.client, &format!("GET {path}"));
        let request = request.header("Sec-Fetch-Site", "cross-site");
        assert_eq!(request.header("Sec-Fetch-Mode", mode).send().status, status);
    }
}

#[test]
fn no_origin_is_served_for_a_star_while_the_api_has_no_password() {
    let folder = tempfile::tempdir().unwrap();
    let key = folder.path().join("key");
    write_secret(&key, &KeyPair::generate());
    for (plain_nodes, status) in [("refuse", 401), ("allow", 403)] {
        let flags = ["--http-origin", "*", "--plain-nodes", plain_nodes, "--key"];
        let options = Options::new("n1", &new_cluster()).flags(&flags);
        let node = Node::start(options.flags(&[key.to_str().unwrap()]));
        let request = call(&node, "GET queues").header("Origin", "http://any.example");
        assert_eq!(request.send().status, status);
    }
}

#[test]
fn the_read_only_password_reads_and_changes_nothing() {
    let secured = Secured::start();
    let password = format!("Bearer {}", secured.run(&["key", "--read-only-password"]));
    let ask = |line| call(&secured.node, line).header("Authorization", &password);
    for line in [
        "GET summary",
        "GET search",
        "GET tail?prefix=",
        "GET values?prefix=",
    ] {
        assert_eq!(ask(line).send().status, 200, "{line}");
    }
    for line in [
        "POST push?queue=a",
        "POST pause?queue=a",
        "POST drain",
        "DELETE connections?id=1",
        "GET subscribe?prefix=",
        "GET backup",
    ] {
        assert_eq!(ask(line).send().status, 403, "{line}");
    }
    assert_eq!(ask("GET node").upgrade().status, 403);
}
