//! A full queue holds back only its own pushes, and keeps their order.

use crate::moves::push;
use crate::node::{Node, start};

async fn refuse(node: &mut Node, push: &[String]) {
    (node.send(&["$zmesh.error", "busy", "", &push[1], "full"])).await;
}

/// Acks the next message, which must be a push with this body.
async fn ack(node: &mut Node, body: &str) {
    let push = node.receive().await;
    assert_eq!(push[3], body);
    node.send(&["$zmesh.pushed", &push[1]]).await;
}

#[tokio::test]
async fn refused_pushes_wait_in_order_while_other_queues_go_on() {
    let (listener, client) = start().await;
    let [a, b] = ["a", "b"].map(|it| push(&client, "full", it));
    let mut node = Node::accept(&listener).await;
    let sent = [node.receive().await, node.receive().await];
    refuse(&mut node, &sent[0]).await;
    let other = push(&client, "other", "1");
    ack(&mut node, "1").await;
    other.await.unwrap().unwrap();
    let c = push(&client, "full", "c");
    refuse(&mut node, &sent[1]).await;
    assert_eq!(node.receive().await, ["$zmesh.resume", "full"]);
    assert_eq!(node.receive().await, sent[0]);
    refuse(&mut node, &sent[0]).await;
    assert_eq!(node.receive().await, ["$zmesh.resume", "full"]);
    for (body, push) in [("a", a), ("b", b), ("c", c)] {
        ack(&mut node, body).await;
        push.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_refused_push_that_is_given_up_does_not_block_its_queue() {
    let (listener, client) = start().await;
    let [a, b] = ["a", "b"].map(|it| push(&client, "q", it));
    let mut node = Node::accept(&listener).await;
    let sent = [node.receive().await, node.receive().await];
    a.abort();
    a.await.unwrap_err();
    refuse(&mut node, &sent[0]).await;
    refuse(&mut node, &sent[1]).await;
    assert_eq!(node.receive().await, ["$zmesh.resume", "q"]);
    ack(&mut node, "b").await;
    b.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_burst_stays_below_the_limit_of_the_node() {
    let (listener, client) = start().await;
    let body = "x".repeat(90_000);
    let burst = Vec::from_iter((0..60).map(|_| push(&client, "q", &body)));
    let _last = push(&client, "other", "");
    let (mut node, mut unacked) = (Node::accept(&listener).await, Vec::new());
    while let push = node.receive().await
        && push[2] == "q"
    {
        unacked.push(push);
    }
    assert!(unacked.len() * body.len() < 4 << 20);
    for push in &unacked {
        node.send(&["$zmesh.pushed", &push[1]]).await;
    }
    for _ in unacked.len()..burst.len() {
        ack(&mut node, &body).await;
    }
    for push in burst {
        push.await.unwrap().unwrap();
    }
}
