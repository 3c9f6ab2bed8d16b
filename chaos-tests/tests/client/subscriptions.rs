//! Subscriptions and watchers: their order at takeovers, and their end.

use std::ops::Range;

use chaos_tests::live::keys::write_secret;
use chaos_tests::live::options::zmesh;
use chaos_tests::live::raw::{Raw, frame};
use chaos_tests::live::running::Program;
use chaos_tests::live::{Mesh, Node, http, wait};
use tempfile::TempDir;
use zmesh_client::{Change, Client, ErrorKind, Frames, Subscription, Watcher};
use zmesh_node::auth::http_token;

use crate::operations::key;
use crate::{delivering, options, soon};

const KEEP: &str = "--topic=S.=keep=1";

/// Two nodes whose clients may subscribe only to these prefixes.
fn restricted(prefixes: &str) -> (TempDir, Mesh) {
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("mesh.key_secret");
    write_secret(&secret, &key(7));
    http::use_password(&http_token(&key(7)));
    let key = format!("--key={}", secret.display());
    let rule = format!("--client=*:subscribe={prefixes}");
    let flags = [KEEP, &key, &rule, "--plain-clients=allow"];
    (folder, Mesh::start_with(2, &flags))
}

async fn publish(client: &Client, topic: &str, numbers: Range<u32>, bytes: usize) {
    for number in numbers {
        let body = (number.to_string(), vec![0; bytes]);
        client.publish(topic, body).await.unwrap();
    }
}

/// The connections of the client go on meanwhile.
async fn ended(mut node: Node) {
    let ended = tokio::task::spawn_blocking(move || node.wait_end());
    ended.await.unwrap();
}

async fn drain(mut subscription: Subscription) -> Vec<u32> {
    subscription.drain();
    let mut numbers = Vec::new();
    while let Some(message) = soon("the end", subscription.receive()).await.unwrap() {
        numbers.push(message.frames().text(1).parse().unwrap());
    }
    numbers
}

async fn next(watcher: &mut Watcher) -> Change {
    soon("a change", watcher.receive()).await.unwrap().unwrap()
}

/// Each of two nodes delivers so many bytes in 20 changes, and stops before the program reads.
async fn read_after_takeovers(signal: &str, bytes: usize) -> Vec<u32> {
    let mut mesh = Mesh::start_with(4, &[KEEP]);
    let source = mesh.nodes.remove(3);
    let publisher = Client::connect(&source.client).await.unwrap();
    let client = options(&mesh.nodes).build().unwrap();
    let changes = client.subscribe("S.").await.unwrap();
    for first in [0, 20] {
        let node = mesh.nodes.remove(delivering(&mesh.nodes).await);
        publish(&publisher, "S.a", first..first + 20, bytes / 20).await;
        node.signal(signal);
        ended(node).await;
    }
    delivering(&mesh.nodes).await;
    publish(&publisher, "S.a", 40..41, 1).await;
    drain(changes).await
}

#[tokio::test]
async fn a_busy_subscriber_reads_its_nodes_in_order_after_drains() {
    let numbers = read_after_takeovers("TERM", 50_000).await;
    assert_eq!(numbers, Vec::from_iter(0..=40));
}

#[tokio::test]
async fn a_busy_subscriber_ends_with_the_current_value_after_kills() {
    let numbers = read_after_takeovers("KILL", 400_000).await;
    assert_eq!(numbers.last(), Some(&40), "{numbers:?}");
    assert!((0..40).all(|it| numbers.contains(&it)), "{numbers:?}");
}

#[tokio::test]
async fn a_watcher_marks_the_end_of_the_first_values_once() {
    let (_folder, mut mesh) = restricted("S.a S.b $zmesh.ready $zmesh.client.");
    let client = options(&mesh.nodes).connect().await.unwrap();
    let mut empty = client.watch("S.").await.unwrap();
    assert_eq!(next(&mut empty).await, Change::CaughtUp);
    drop(empty);
    let denied = client.watch("S.c").await.unwrap_err();
    assert_eq!(denied.kind(), ErrorKind::Denied);
    client.publish("S.a", ["1", "2"]).await.unwrap();
    client.publish("S.b 3 4", ()).await.unwrap();
    let mut watcher = client.watch("S.").await.unwrap();
    let first = [next(&mut watcher).await, next(&mut watcher).await];
    for (topic, value) in [
        ("S.a", Frames::new(["1", "2"])),
        ("S.b", Frames::new("3 4")),
    ] {
        let topic = topic.into();
        assert!(first.contains(&Change::Value { topic, value }), "{first:?}");
    }
    assert_eq!(next(&mut watcher).await, Change::CaughtUp);
    let node = mesh.nodes.remove(delivering(&mesh.nodes).await);
    node.signal("TERM");
    ended(node).await;
    client.publish("S.a", "").await.unwrap();
    let topic = "S.a".into();
    assert_eq!(next(&mut watcher).await, Change::Deleted { topic });
}

#[tokio::test]
async fn a_drain_reads_what_waited_at_the_node() {
    let mesh = Mesh::start(1);
    let client = options(&mesh.nodes).connect().await.unwrap();
    let mut raw = client.subscribe_raw(["$zmesh.ready", "news"]).unwrap();
    soon("its confirmation", raw.receive()).await.unwrap();
    let subscription = client.subscribe("news").await.unwrap();
    publish(&client, "news", 0..50, 100_000).await;
    for it in [raw, subscription] {
        assert_eq!(drain(it).await, Vec::from_iter(0..50));
    }
}

#[tokio::test]
async fn members_lose_nothing_when_their_node_or_one_of_them_drains() {
    let mut mesh = Mesh::start(2);
    let client = options(&mesh.nodes).connect().await.unwrap();
    let leaving = client.subscribe_group("news", "billing").await.unwrap();
    let mut staying = client.subscribe_group("news", "billing").await.unwrap();
    publish(&client, "news", 0..50, 10).await;
    mesh.nodes[0].signal("TERM");
    publish(&client, "news", 50..100, 10).await;
    ended(mesh.nodes.remove(0)).await;
    publish(&client, "news", 100..150, 10).await;
    let mut numbers = drain(leaving).await;
    while numbers.len() < 150 {
        let message = soon("the rest", staying.receive()).await.unwrap().unwrap();
        numbers.push(message.frames().text(1).parse().unwrap());
    }
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..150));
}

/// libzmq would answer a PING long after the node has stopped, and lose what follows it.
#[test]
fn a_member_with_notices_gets_heartbeats_that_need_no_answer() {
    let mesh = Mesh::start(1);
    let mut member = Raw::modern(&mesh.nodes[0].client, "DEALER");
    let join = [
        (&b"$zmesh.subscribe"[..], true),
        (b"a", true),
        (b"g", false),
    ];
    let frames = [(&b"$zmesh.notices"[..], false)].into_iter().chain(join);
    member.send(&Vec::from_iter(frames.flat_map(|it| frame(it.0, it.1))));
    let command = std::iter::repeat_with(|| member.frame()).find(|it| it.0 == 4);
    assert_eq!(command.unwrap().1, b"\x04PONG");
}

fn sub(nodes: &[Node]) -> Program {
    let nodes = Vec::from_iter(nodes.iter().map(|it| it.client.as_str())).join(",");
    let mut command = zmesh();
    command.args(["sub", "news", "--node", &nodes]);
    Program::start(command)
}

#[tokio::test]
async fn the_command_misses_nothing_at_a_failover() {
    let mesh = Mesh::start(3);
    let (program, nodes) = (sub(&mesh.nodes[..2]), &mesh.nodes[..2]);
    let publisher = Client::connect(&mesh.nodes[2].client).await.unwrap();
    nodes.iter().for_each(|it| it.wait_subscribed("news"));
    nodes[delivering(nodes).await].signal("STOP");
    publisher.publish_unacked("news", "1").await.unwrap();

    // The client may leave the write to its task, which cannot run while `read_line` blocks.
    publisher.flush().await.unwrap();
    assert_eq!(program.read_line(), "news\t1");
}

#[tokio::test]
async fn the_command_uses_one_node_if_it_may_have_no_name() {
    let (_folder, mesh) = restricted("news");
    let program = sub(&mesh.nodes);
    let publisher = options(&mesh.nodes).connect().await.unwrap();
    wait::until_true("one subscriber after the refusal", || {
        let clients = mesh.nodes.iter().flat_map(Node::clients);
        let subscribers = clients.filter(|it| it.socket_type == "SUB");
        subscribers.map(|it| it.subscriptions).eq([5])
    });
    mesh.nodes[0].wait_subscribed("news");
    publish(&publisher, "news", 0..2, 0).await;
    assert_eq!(
        [(); 2].map(|()| program.read_line()),
        ["news\t0\t", "news\t1\t"]
    );
}
