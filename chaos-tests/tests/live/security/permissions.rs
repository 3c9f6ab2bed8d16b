//! Permissions of clients, and the errors for missing ones.

use super::keys::{Keys, bytes, connect, run};
use chaos_tests::live::options::zmesh;
use chaos_tests::live::{Language, Mesh, wait};
use std::fs;
use std::process::Stdio;

#[test]
fn a_client_can_use_its_permissions_and_gets_errors_otherwise() {
    let keys = Keys::new();
    let (own, admin) = (keys.client("trader"), keys.client("admin"));
    let rule = "trader:publish=ORDER.:subscribe=STOCK. $zmesh.:request=risk:serve=:work=:push=jobs";
    let mesh = keys.mesh(&["--client", rule]);
    let node = &mesh.nodes[0];
    let mut everything = connect(Language::Python, "XSUB", node, &own);
    // It subscribes to all topics, but gets only those that it may read.
    everything.send(&["\u{1}"]);
    everything.wait_ready(&["STOCK."]);
    let mut all = connect(Language::Python, "SUB", &mesh.nodes[1], &admin);
    all.subscribe(&[""]);
    let mut quotes = connect(Language::Python, "XPUB", &mesh.nodes[2], &admin);
    quotes.reach(&mut all);
    quotes.send(&["OTHER", "1"]);
    quotes.send(&["STOCK.A", "1"]);
    everything.expect(&["STOCK.A", "1"]);
    all.expect(&["OTHER", "1"]);
    all.expect(&["STOCK.A", "1"]);
    let mut orders = connect(Language::Python, "XPUB", node, &own);
    assert_eq!(orders.receive(), ["01"]);
    orders.send(&["STOCK.A", "false"]);
    orders.send(&["ORDER.1", "true"]);
    all.expect(&["ORDER.1", "true"]);
    let mut dealer = connect(Language::Python, "DEALER", node, &own);
    for frames in [
        &["$zmesh.publish", "7", "STOCK.A", "1"][..],
        &["$zmesh.work", "jobs", "1"],
        &["$zmesh.subscribe", "ORDER.", "group"],
        &["$zmesh.serve", "risk", "1"],
        &["other", "a"],
    ] {
        dealer.send(frames);
        let answer = dealer.receive();
        assert_eq!(bytes(&answer[0]), b"$zmesh.error", "{frames:?}");
        assert_eq!(bytes(&answer[1]), b"denied", "{frames:?}");
    }
    let clients = node.clients();
    let denied: u64 = clients.iter().flat_map(|it| it.denied.values()).sum();
    // The subscription to all topics counts as refused, too, because the client gets only a part of
    // it.
    assert_eq!(denied, 7);
    assert_eq!(node.metric("zmesh_denied_total", ""), 7);
}

#[test]
fn a_client_only_reads_values_that_it_may_subscribe_to() {
    let keys = Keys::new();
    let (own, admin) = (keys.client("trader"), keys.client("admin"));
    let rules = ["--client", "trader:subscribe=STOCK.", "--topic", "=keep=1"];
    let mesh = keys.mesh(&rules);
    let mut writer = connect(Language::Python, "DEALER", &mesh.nodes[0], &admin);
    for topic in ["STOCK.A", "OTHER"] {
        writer.send(&["$zmesh.publish", topic, topic, "1"]);
        assert_eq!(bytes(&writer.receive()[0]), b"$zmesh.published");
    }
    for socket_type in ["DEALER", "REQ"] {
        let mut reader = connect(Language::Python, socket_type, &mesh.nodes[1], &own);
        for prefix in ["", "OTHER", "STO"] {
            reader.send(&["$zmesh.get", prefix]);
            let error = reader.receive();
            assert_eq!(bytes(&error[0]), b"$zmesh.error");
            assert_eq!(bytes(&error[1]), b"denied");
        }
        reader.send(&["$zmesh.get", "STOCK."]);
        let first = reader.receive();
        assert!(bytes(&first[0]).starts_with(b"$zmesh.value"), "{first:?}");
    }
    // The node's own user could read all values without a key.
    let (mesh_key, own) = (
        keys.path("mesh.key"),
        keys.path("clients/trader.key_secret"),
    );
    let own = ["--server-key", &mesh_key, "--key", &own];
    let get = |arguments: &[&str]| {
        let arguments = [&["get", "--node", &mesh.nodes[1].client], arguments].concat();
        let output = run(&arguments);
        let stdout = String::from_utf8(output.stdout).unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        (output.status.code(), stdout, stderr)
    };
    for form in [&[][..], &["--json"]] {
        let allowed = get(&[&["STOCK."], &own[..], form].concat());
        assert_eq!(allowed, get(&[&["STOCK."], form].concat()));
        assert!(allowed.0 == Some(0) && allowed.1.contains("STOCK.A"));
    }
    let (code, stdout, stderr) = get(&[&["OTHER"], &own[..]].concat());
    assert_eq!((code, &*stdout), (Some(2), ""), "{stderr}");
    assert!(stderr.contains("OTHER"), "{stderr}");
}

#[test]
fn connections_lists_the_first_names_that_a_client_was_refused() {
    let keys = Keys::new();
    let own = keys.client("trader");
    let mesh = keys.mesh(&["--client", "trader:publish=ORDER.:request="]);
    let node = &mesh.nodes[0];
    let mut dealer = connect(Language::Python, "DEALER", node, &own);
    for topic in ["A", "A", "\u{1b}[2J", "B, C", "D", "E", "F"] {
        dealer.send(&["$zmesh.publish", "7", topic, "1"]);
        assert_eq!(bytes(&dealer.receive()[1]), b"denied");
    }
    dealer.send(&["risk", "a"]);
    assert_eq!(bytes(&dealer.receive()[1]), b"denied");
    let denied = &node.clients()[0];
    assert_eq!(denied.denied["publish"], 7);
    let names = &denied.denied_names;
    assert_eq!(names["publish"], ["A", r"\x1b[2J", "B, C", "D", "E"]);
    assert_eq!(names["request"], ["risk"]);
    let key = keys.path("mesh.key_secret");
    let shown = run(&["connections", "--node", &node.client, "--key", &key]);
    let shown = String::from_utf8(shown.stdout).unwrap();
    let note = r#"denied: 7 × publish ("A", "\x1b[2J", "B, C", "D", "E"), denied: 1 × request"#;
    assert!(shown.contains(note), "{shown}");
}

#[test]
fn the_commands_report_missing_permissions() {
    let keys = Keys::new();
    keys.client("trader");
    let (mesh_key, own) = (
        keys.path("mesh.key"),
        keys.path("clients/trader.key_secret"),
    );
    let own = ["--server-key", &mesh_key, "--key", &own];
    let (mesh, _) = with_rule(&keys, "name = \"*\"\npublish = [\"ORDER.\"]\npush = []");
    let node = &mesh.nodes[0];
    let send = |arguments: &[&str]| run(&[arguments, &own, &["--node", &node.client]].concat());
    assert!(send(&["pub", "ORDER.1", "a"]).status.success());
    for arguments in [["pub", "STOCK.1", "a"], ["push", "thumbs", "a"]] {
        let refused = send(&arguments);
        let error = String::from_utf8_lossy(&refused.stderr);
        assert_eq!(refused.status.code(), Some(2), "{error}");
        assert!(
            error.contains("may not") && error.contains(arguments[1]),
            "{error}"
        );
    }
    assert_eq!(node.metric("zmesh_denied_total", "publish"), 1);
    assert_eq!(node.metric("zmesh_denied_total", "push"), 1);
}

#[test]
fn the_program_reports_denied_subscriptions() {
    let keys = Keys::new();
    keys.client("trader");
    let (mesh_key, own) = (
        keys.path("mesh.key"),
        keys.path("clients/trader.key_secret"),
    );
    let (mesh, _) = with_rule(&keys, "name = \"trader\"\nsubscribe = [\"STOCK.\"]");
    let node = &mesh.nodes[0];
    let subscribe = |prefixes: &[&str]| {
        let mut command = zmesh();
        command.arg("sub").args(prefixes).args(["--count", "1"]);
        // Without a refusal it would wait for ever.
        command.args(["--timeout", "1m", "--node", &node.client]);
        command.args(["--server-key", &mesh_key, "--key", &own]);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().unwrap()
    };
    let refused = subscribe(&["ORDER.", "FX."]).wait_with_output().unwrap();
    let error = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(2), "{error}");
    for part in ["ORDER.", "FX.", "[[client]]"] {
        assert!(error.contains(part), "{error}");
    }
    let key = keys.path("mesh.key_secret");
    for prefixes in [&["ORDER.", "STOCK."][..], &[]] {
        let subscribed = subscribe(prefixes);
        wait::until_true("the part that is allowed", || {
            // The others are `$zmesh.denied`, `$zmesh.dropped`, `$zmesh.ready` and `$zmesh.casual`.
            node.clients().iter().any(|it| it.subscriptions == 5)
        });
        let quote = ["pub", "STOCK.A", "1", "--key", &key, "--node", &node.client];
        assert!(run(&quote).status.success());
        let output = subscribed.wait_with_output().unwrap();
        let warning = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(0), "{warning}");
        assert_eq!(output.stdout, b"STOCK.A\t1\n");
        assert!(warning.contains("[[client]]"), "{warning}");
    }
}

#[test]
fn a_rep_socket_that_may_not_serve_is_counted_and_named() {
    let keys = Keys::new();
    let config = keys.path("zmesh.toml");
    let text = "plain-clients = \"allow\"\n[[client]]\nname = \"*\"\nserve = [\"lower\"]\n";
    fs::write(&config, text).unwrap();
    let mesh = keys.mesh(&["--config", &config]);
    let node = &mesh.nodes[0];
    let socket = zmq::Context::new().socket(zmq::REP).unwrap();
    socket.set_linger(0).unwrap();
    socket.set_plain_username(Some("serve:upper")).unwrap();
    socket.set_plain_password(Some("-")).unwrap();
    socket.connect(&node.endpoint()).unwrap();
    wait::until_true("the refusal", || {
        node.metric("zmesh_denied_total", "serve") > 0
    });
    assert!(node.logged("a worker may not do this").contains("upper"));
    // It has a key, but does not ask clients for one.
    node.logged("only programs on this machine can connect");
}

/// A mesh with a configuration file, and a function that changes the rule at all nodes.
fn with_rule(keys: &Keys, rule: &str) -> (Mesh, impl Fn(&Mesh, &str)) {
    let (key, clients) = (keys.path("mesh.key_secret"), keys.path("clients"));
    let config = keys.path("zmesh.toml");
    let write = move |rule: &str| {
        let text = format!("key = [{key:?}]\nclients = {clients:?}\n[[client]]\n{rule}\n");
        fs::write(&config, text).unwrap();
        config.clone()
    };
    let mesh = Mesh::start_with(2, &["--config", &write(rule)]);
    let change = move |mesh: &Mesh, rule: &str| {
        write(rule);
        for node in &mesh.nodes {
            let done = node.metric("zmesh_config_reloads_total", "applied");
            node.signal("HUP");
            wait::until_true("the new settings", || {
                node.metric("zmesh_config_reloads_total", "applied") > done
            });
        }
    };
    (mesh, change)
}

#[test]
fn new_permissions_apply_to_connected_clients() {
    let keys = Keys::new();
    let (own, admin) = (keys.client("trader"), keys.client("admin"));
    let (mesh, change) = with_rule(
        &keys,
        "name = \"trader\"\nsubscribe = [\"A\", \"$zmesh.\", \"probe.\"]",
    );
    let mut subscriber = connect(Language::Python, "SUB", &mesh.nodes[0], &own);
    subscriber.subscribe(&["A", "AB"]);
    subscriber.unsubscribe("AB");
    let mut worker = connect(Language::Python, "DEALER", &mesh.nodes[0], &own);
    worker.send(&["$zmesh.serve", "upper", "9"]);
    let mut publisher = connect(Language::Python, "XPUB", &mesh.nodes[1], &admin);
    publisher.reach(&mut subscriber);
    // Additional permissions cause no loss, and extend a subscription that was limited before.
    let wider =
        "name = \"trader\"\nsubscribe = [\"A\", \"B\", \"$zmesh.\", \"probe.\"]\nserve = []";
    publisher.send(&["A", "1"]);
    change(&mesh, wider);
    publisher.send(&["A", "2"]);
    subscriber.expect(&["A", "1"]);
    subscriber.expect(&["A", "2"]);
    // The worker loses its registration.
    let mut requester = connect(Language::Python, "DEALER", &mesh.nodes[1], &admin);
    requester.send(&["upper", "a"]);
    assert_eq!(bytes(&requester.receive()[1]), b"no_worker");
    // The subscriber no longer gets messages that it may not read.
    change(
        &mesh,
        "name = \"trader\"\nsubscribe = [\"B\", \"$zmesh.\", \"probe.\"]",
    );
    subscriber.subscribe(&["B"]);
    publisher.send(&["A", "3"]);
    publisher.send(&["B", "4"]);
    subscriber.expect(&["B", "4"]);
}
