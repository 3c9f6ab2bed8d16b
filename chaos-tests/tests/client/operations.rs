//! Each operation, with keys and permissions.

use std::fs;
use std::time::Duration;

use chaos_tests::live::keys::write_secret;
use chaos_tests::live::options::zmesh;
use chaos_tests::live::{Mesh, http};
use tempfile::TempDir;
use zmesh_client::{Client, ErrorKind, Frames, KeyPair, PushOptions, Source};
use zmesh_node::auth::http_token;

use crate::{options, soon};

pub(crate) fn key(number: u8) -> KeyPair {
    KeyPair::of_secret([number; 32])
}

/// Nodes with key 7, which know a guest with key 8.
pub(crate) async fn start(count: usize) -> (TempDir, Mesh, Client) {
    let folder = tempfile::tempdir().unwrap();
    let [secret, clients] = ["mesh.key_secret", "clients"].map(|it| folder.path().join(it));
    write_secret(&secret, &key(7));
    fs::create_dir(&clients).unwrap();
    fs::write(clients.join("guest.key"), key(8).public_file()).unwrap();
    http::use_password(&http_token(&key(7)));
    let flags = [
        &format!("--key={}", secret.display()),
        &format!("--clients={}", clients.display()),
        "--client=guest:publish=:subscribe=$zmesh.:work=:push=",
        "--topic=STATE.=keep=2",
        "--service=echo:deadline=60s",
    ];
    let mesh = Mesh::start_with(count, &flags);
    let client = options(&mesh.nodes)
        .key_file(secret)
        .connect()
        .await
        .unwrap();
    (folder, mesh, client)
}

#[tokio::test]
async fn an_id_is_published_once_on_each_topic_and_values_are_kept() {
    let (_folder, _mesh, client) = start(1).await;
    for (topic, id) in [
        ("STATE.a", "1"),
        ("STATE.a", "2"),
        ("STATE.a", "1"),
        ("STATE.b", "1"),
    ] {
        client.publish_with_id(topic, id, id).await.unwrap();
    }
    client.publish("STATE.c 3 4", ()).await.unwrap();
    let values = client.get("STATE.").await.unwrap();
    assert!(values.keys().eq([b"STATE.a", b"STATE.b", b"STATE.c"]));
    assert!(values.into_values().eq(["2", "1", "3 4"].map(Frames::new)));
    let (mut kept, mut live) = (
        client.kept("STATE.a").unwrap(),
        client.subscribe("STATE.a").await.unwrap(),
    );
    for value in [b"1", b"2"] {
        assert_eq!(kept.next().await.unwrap().unwrap().payload(), value);
        assert_eq!(live.receive().await.unwrap().unwrap().payload(), value);
    }
    assert_eq!(kept.next().await, Ok(None));
    client.close().await.unwrap();
    assert_eq!(soon("the end", live.receive()).await, Ok(None));
    assert_eq!(client.get("").await.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test]
async fn frames_of_all_sizes_reach_the_members_of_a_group() {
    let (_folder, _mesh, client) = start(1).await;
    let mut member = client.subscribe_group("t", "g").await.unwrap();
    for size in [0, 255, 256, 70_000, 1 << 20] {
        let body = (vec![7_u8; size], "");
        client.publish_unacked("t", &body).await.unwrap();
        let message = soon("a message", member.receive()).await.unwrap().unwrap();
        assert!(*message.frames() == Frames::new(("t", body)), "{size}");
    }
    let worker = client
        .worker(Source::sticky_group(["u"], "g"), 1)
        .await
        .unwrap();
    soon("the group", async {
        while client.publish("u", "1").await == Ok(0) {}
    })
    .await;
    let (task, _ack) = soon("a task", worker.receive()).await.unwrap().unwrap();
    assert_eq!(task.body, Frames::new(["u", "1"]));
}

#[tokio::test]
async fn tasks_have_ids_and_delays() {
    let (_folder, mesh, client) = start(1).await;
    let later = PushOptions::default()
        .id("x")
        .after(Duration::from_secs(3600));
    let push = |queue| client.push_with(queue, "", &later);
    tokio::try_join!(push("a"), push("a"), push("b")).unwrap();
    assert!(
        mesh.nodes[0]
            .queues()
            .iter()
            .map(|it| it.delayed)
            .eq([1, 1])
    );
}

#[test]
fn the_commands_send_ids_as_those_of_earlier_releases() {
    let mesh = Mesh::start(1);
    let (node, socket) = (
        &mesh.nodes[0],
        zmq::Context::new().socket(zmq::DEALER).unwrap(),
    );
    socket.set_identity(b"zmesh push").unwrap();
    socket.connect(&node.endpoint()).unwrap();
    socket
        .send_multipart(["$zmesh.push", "x", "q", "1"], 0)
        .unwrap();
    socket.recv_multipart(0).unwrap();
    let push = ["push", "q", "1", "--id", "x", "--node", &node.client];
    assert!(zmesh().args(push).status().unwrap().success());
    assert_eq!(node.queues()[0].ready, 1);
}

#[tokio::test]
async fn a_stopped_server_finishes_its_request() {
    let (_folder, _mesh, client) = start(1).await;
    let serving = client.serve("echo", 1, |request| {
        if request.text(0) == "stop" {
            client.stop();
        }
        async move { Ok(String::from_utf8(request[0].to_vec())?) }
    });
    let calling = async {
        assert_eq!(client.call_with_retry("echo", "").await?, Frames::new(""));
        let error = client.call("echo", b"\xff").await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::Failed && error.id() > Some(""),
            "{error}"
        );
        let mut all = client.call_all("echo", "all")?;
        assert_eq!(all.next().await, Some(Ok(Frames::new("all"))));
        assert_eq!((all.next().await, all.asked()), (None, Some(1)));
        client.call("echo", "stop").await
    };
    soon("the stop", async { tokio::try_join!(serving, calling) })
        .await
        .unwrap();
}

#[tokio::test]
async fn wrong_keys_and_missing_rights_are_errors() {
    let (_folder, mesh, _) = start(1).await;
    let of_client = |own| options(&mesh.nodes).key(key(own)).server_key(key(7).public);
    let keyless = options(&mesh.nodes).build().unwrap();
    let refused = tokio::join!(keyless.subscribe(""), of_client(9).connect());
    for error in [refused.0.unwrap_err(), refused.1.unwrap_err()] {
        assert_eq!(error.kind(), ErrorKind::WrongKey, "{error}");
    }
    let guest = of_client(8).build().unwrap();
    for error in [
        guest.push("q", "").await.unwrap_err(),
        guest.publisher("t").await.unwrap_err(),
        guest.subscribe("t").await.unwrap_err(),
        soon("a refusal", guest.work("q", 1, async |_| Ok(())))
            .await
            .unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    }
}

#[tokio::test]
async fn a_bench_with_a_key_uses_the_client() {
    let (folder, mesh, _) = start(1).await;
    for mode in ["throughput", "request", "queue --ack"] {
        let line = format!("bench {mode} --count 200 --runs 1 --timeout 40s --key mesh.key_secret");
        let mut command = zmesh();
        command
            .args(line.split(' '))
            .args(["--node", &mesh.nodes[0].client]);
        let output = command.current_dir(&folder).output().unwrap();
        let is_named = String::from_utf8_lossy(&output.stdout).contains("with zmesh-client");
        assert!(output.status.success() && is_named, "{output:?}");
    }
}

#[test]
fn a_bench_compares_the_client_with_libzmq() {
    for mode in ["compare --seconds 1 --rate 100", "request"] {
        let line = format!("bench {mode} --start --nodes 2 --rust --count 200 --runs 1 --json");
        let output = zmesh()
            .args(line.split(' '))
            .arg("--timeout=40s")
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert!(
            report["rust_to_mesh"]["p50_us"].as_f64() > Some(0.0),
            "{report}"
        );
        if mode == "request" {
            let owners = report["owners"].as_object().unwrap();
            assert_eq!(Vec::from_iter(owners.keys()), ["requester", "worker"]);
            let rate = &owners["worker"]["bare"]["requests_per_second"];
            assert!(rate["median"].as_f64() > Some(0.0), "{report}");
        }
    }
}
