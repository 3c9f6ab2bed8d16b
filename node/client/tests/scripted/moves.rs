//! Calls and messages move away from a node that leaves or is unreachable.

use tokio::task::JoinHandle;
use zmesh_client::{Client, ErrorKind, Frames, Result};

use crate::node::{Node, soon, start, start_two};

const STOPS: &str = "this node is about to stop: ask another one";
const UNREACHABLE: [&str; 2] = ["$zmesh.notice", "unreachable"];

fn call(client: &Client, body: &'static str) -> JoinHandle<Result<Frames>> {
    let client = client.without_retries();
    tokio::spawn(async move { client.call("s", body).await })
}

pub(crate) fn push(client: &Client, queue: &'static str, body: &str) -> JoinHandle<Result<()>> {
    let (client, body) = (client.without_retries(), body.to_owned());
    tokio::spawn(async move { client.push(queue, body).await })
}

/// Replies to a request with its body.
async fn echo(node: &mut Node, request: &[String]) {
    node.send(&[&request[0], "", &request[3]]).await;
}

async fn check_reply(call: JoinHandle<Result<Frames>>, expected: &str) {
    assert_eq!(soon(call).await.unwrap(), Ok(Frames::new(expected)));
}

#[tokio::test]
async fn open_calls_end_at_a_leaving_node_and_refused_ones_at_the_next() {
    let (first, second, client) = start_two().await;
    let (open, refused) = (call(&client, "open"), call(&client, "refused"));
    let mut old = Node::accept(&first).await;
    let requests = [old.receive().await, old.receive().await];
    old.tell("leaving").await;
    let mut new = Node::accept(&second).await;
    (old.send(&[&requests[1][0], "", "$zmesh.error", "busy", STOPS, "1"])).await;
    assert_eq!(new.receive().await, requests[1]);
    echo(&mut new, &requests[1]).await;
    check_reply(refused, "refused").await;
    echo(&mut old, &requests[0]).await;
    check_reply(open, "open").await;
    assert!(old.rest().await.is_empty());
}

#[tokio::test]
async fn a_leaving_node_is_used_until_it_closes_and_then_calls_are_resent() {
    let (listener, client) = start().await;
    let first = call(&client, "first");
    let mut node = Node::accept(&listener).await;
    let request = node.receive().await;
    node.tell("of a later release").await;
    node.tell("leaving").await;
    echo(&mut node, &request).await;
    check_reply(first, "first").await;
    let second = call(&client, "second");
    let request = node.receive().await;
    node.tell("closed").await;
    assert!(node.rest().await.is_empty());
    let mut node = Node::accept(&listener).await;
    assert_eq!(node.receive().await, request);
    echo(&mut node, &request).await;
    check_reply(second, "second").await;
}

#[tokio::test]
async fn a_leaving_node_that_crashes_fails_its_calls() {
    let (first, second, client) = start_two().await;
    let open = call(&client, "open");
    let mut old = Node::accept(&first).await;
    old.receive().await;
    old.tell("leaving").await;
    let _new = Node::accept(&second).await;
    drop(old);
    assert_eq!(open.await.unwrap().unwrap_err().kind(), ErrorKind::NodeLost);
}

#[tokio::test]
async fn a_call_that_an_old_node_refuses_in_its_drain_goes_to_the_next() {
    let (first, second, client) = start_two().await;
    let refused = call(&client, "refused");
    let mut old = Node::accept_as_old(&first).await;
    let request = old.receive().await;
    (old.send(&[&request[0], "", "$zmesh.error", "busy", STOPS, "1"])).await;
    let mut new = Node::accept_as_old(&second).await;
    assert_eq!(new.receive().await, request);
    (new.send(&[&request[0], "", "$zmesh.error", "busy", "too many", "1"])).await;
    assert_eq!(refused.await.unwrap().unwrap_err().text(), "too many");
}

#[tokio::test]
async fn no_push_overtakes_those_at_a_leaving_node() {
    let (first, second, client) = start_two().await;
    let pushes = ["acked", "unanswered", "refused"].map(|it| push(&client, "q", it));
    let mut old = Node::accept(&first).await;
    let sent = [
        old.receive().await,
        old.receive().await,
        old.receive().await,
    ];
    old.tell("leaving").await;
    old.send(&["$zmesh.pushed", &sent[0][1]]).await;
    (old.send(&["$zmesh.error", "busy", STOPS, &sent[2][1]])).await;
    let [acked, rest @ ..] = pushes;
    acked.await.unwrap().unwrap();
    let mut new = Node::accept(&second).await;
    let later = push(&client, "q", "later");
    for body in ["unanswered", "refused", "later"] {
        let push = new.receive().await;
        assert_eq!(push[3], body);
        new.send(&["$zmesh.pushed", &push[1]]).await;
    }
    for push in rest.into_iter().chain([later]) {
        push.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn an_unreachable_node_is_used_only_until_another_is_ready() {
    let (first, second, client) = start_two().await;
    let pushed = push(&client, "q", "1");
    let mut old = Node::accept_with(&first, &UNREACHABLE).await;
    drop((first, Node::accept_with(&second, &UNREACHABLE).await));
    let sent = old.receive().await;
    let mut new = Node::accept(&second).await;
    assert_eq!(new.receive().await, sent);
    new.send(&["$zmesh.pushed", &sent[1]]).await;
    pushed.await.unwrap().unwrap();
    assert!(old.rest().await.is_empty());
}

#[tokio::test]
async fn a_sender_leaves_an_unreachable_node_and_loses_nothing() {
    let (first, second, client) = start_two().await;
    let accept = async |it| (Node::accept(it).await, Node::accept(it).await);
    let (sender, (mut monitor, old)) = tokio::join!(client.pusher("q"), accept(&first));
    let sender = sender.unwrap();
    sender.send("1").await.unwrap();
    monitor.tell("unreachable").await;
    let (_monitor, mut new) = accept(&second).await;
    assert_eq!(old.rest().await, [["q", "1"]]);
    sender.send("2").await.unwrap();
    assert_eq!(new.receive().await, ["q", "2"]);
    tokio::spawn(new.rest());
    sender.flush().await.unwrap();
}

#[tokio::test]
async fn a_subscriber_avoids_an_unreachable_node() {
    let (first, second, client) = start_two().await;
    let mut subscription = client.subscribe_raw(["t"]).unwrap();
    let _monitor = Node::accept_with(&first, &UNREACHABLE).await;
    let avoided = Node::accept(&first).await;
    let (_monitor, mut node) = (Node::accept(&second).await, Node::accept(&second).await);
    assert_eq!(node.receive().await, ["\x01t"]);
    node.send(&["t", "1"]).await;
    assert_eq!(
        subscription.receive().await.unwrap().unwrap().payload(),
        b"1"
    );
    assert!(avoided.rest().await.is_empty());
}
