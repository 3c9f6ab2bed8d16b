//! What a client tells its program.

use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use zmesh_client::{Client, Event, Options, State};

use crate::node::{Node, soon, start};

async fn observed() -> (TcpListener, Client, UnboundedReceiver<Event>) {
    let (listener, _) = start().await;
    let (sender, events) = unbounded_channel();
    let options = Options::new(listener.local_addr().unwrap().to_string());
    let client = options.on_event(move |it| drop(sender.send(it))).build();
    (listener, client.unwrap(), events)
}

async fn until(events: &mut UnboundedReceiver<Event>, wanted: impl Fn(&Event) -> bool) {
    while !wanted(&soon(events.recv()).await.unwrap()) {}
}

#[tokio::test]
async fn a_worker_says_when_its_node_has_read_the_registration() {
    let (listener, client, mut events) = observed().await;
    let (_server, node) = tokio::join!(client.server("s", 1), Node::accept(&listener));
    tokio::spawn(node.rest());
    until(
        &mut events,
        |it| matches!(it, Event::Registered { name, .. } if name == b"s"),
    )
    .await;
}

#[tokio::test]
async fn a_node_that_was_cut_off_causes_a_gap_after_its_return() {
    let (listener, client, mut events) = observed().await;
    let joining = async {
        let mut node = Node::accept(&listener).await;
        node.send(&["$zmesh.subscribed", "t", "g"]).await;
        node
    };
    let (member, mut node) = tokio::join!(client.subscribe_group("t", "g"), joining);
    let mut member = member.unwrap();

    // The client looks for a better node in vain.
    drop(listener);
    node.tell("unreachable").await;
    until(
        &mut events,
        |it| matches!(it, Event::Status(it) if it.state() == State::Unreachable),
    )
    .await;
    node.send(&["t", "during"]).await;
    member.receive().await.unwrap();
    assert_eq!(member.gaps(), 0);

    node.tell("ready").await;
    node.sync().await;
    node.send(&["t", "after"]).await;
    member.receive().await.unwrap();
    assert_eq!(member.gaps(), 1);
    until(
        &mut events,
        |it| matches!(it, Event::Gap { prefix, .. } if prefix == b"t"),
    )
    .await;
}
