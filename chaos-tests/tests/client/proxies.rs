//! The client behind a TCP proxy, which acks what it has not passed on.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chaos_tests::live::raw::{Raw, frame};
use chaos_tests::live::{Mesh, Node, wait};
use tokio::io::{copy, copy_bidirectional, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};
use zmesh_client::{Client, Event, Options};
use zmesh_node::zmtp::heartbeat::numbered_ping;

use crate::{delivering, soon};

/// Returns its address. After `jam`, its open connections swallow what the node sends.
async fn proxy(node: &Node, jam: &Arc<Notify>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, node, jam) = (
        listener.local_addr().unwrap(),
        node.client.clone(),
        Arc::clone(jam),
    );
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await
            && let Ok(mut node) = TcpStream::connect(&node).await
        {
            let jam = Arc::clone(&jam);
            tokio::spawn(async move {
                tokio::select! {
                    _ = copy_bidirectional(&mut client, &mut node) => {}
                    () = jam.notified() => drop(copy(&mut node, &mut sink()).await),
                }
            });
        }
    });
    address.to_string()
}

#[tokio::test]
async fn a_subscription_loses_nothing_in_a_proxy() {
    let (mesh, jams) = (Mesh::start(2), [Arc::default(), Arc::default()]);
    let proxies = [
        proxy(&mesh.nodes[0], &jams[0]).await,
        proxy(&mesh.nodes[1], &jams[1]).await,
    ];
    let client = Client::connect(proxies.join(",")).await.unwrap();
    let mut news = client.subscribe("news").await.unwrap();
    let publisher = Client::connect(&mesh.nodes[0].client).await.unwrap();
    let both = async { while publisher.publish("news", "first").await != Ok(2) {} };
    soon("both nodes", both).await;
    // The node has asked for receipts before it delivers this.
    soon("a message", news.receive()).await.unwrap();
    jams[delivering(&mesh.nodes).await].notify_waiters();
    let mut missing = BTreeSet::from_iter((0..60).map(|it| it.to_string()));
    let mut pace = tokio::time::interval(Duration::from_millis(100));
    for number in &missing {
        pace.tick().await;
        publisher.publish("news", number).await.unwrap();
    }
    while !missing.is_empty() {
        let message = soon("all messages", news.receive()).await.unwrap().unwrap();
        missing.remove(&*message.frames().text(1));
    }
}

#[tokio::test]
async fn a_subscription_uses_only_one_of_two_addresses_of_a_node() {
    let (mesh, (sender, mut events)) = (Mesh::start(1), mpsc::unbounded_channel());
    let node = &mesh.nodes[0];
    let options = Options::new(format!(
        "{},{}",
        node.client,
        proxy(node, &Arc::default()).await
    ));
    let client = options
        .on_event(move |it| drop(sender.send(it)))
        .build()
        .unwrap();
    let _news = client.subscribe("news").await.unwrap();
    let refused = async { while !matches!(events.recv().await, Some(Event::Unreachable(_))) {} };
    soon("an unused address", refused).await;
}

#[test]
fn a_node_answers_while_a_message_arrives_slowly() {
    let mesh = Mesh::start(1);
    let mut client = Raw::modern(&mesh.nodes[0].client, "DEALER");
    client.send(&numbered_ping(0));
    client.frame();
    client.send(&frame(&[0; 60_000], false)[..9]);
    wait::until_true("a PONG", || {
        client.send(b"x");
        client.has_data()
    });
    assert_eq!(client.frame().1, b"\x04PONG");
}
