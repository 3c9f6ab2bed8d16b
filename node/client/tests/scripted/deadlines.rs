//! The timeouts of callers, as a caller and a worker see them.

use std::time::Duration;

use crate::node::{Node, cancel, start};

#[tokio::test]
async fn each_connection_learns_the_timeout_and_a_cancelled_call_is_withdrawn() {
    let (listener, client) = start().await;
    let client = client.with_timeout(Duration::from_secs(500));
    for _ in 0..2 {
        let mut node = tokio::join!(client.connected(), Node::accept_with_features(&listener)).1;
        node.answer_ping().await;
        assert!(cancel(client.call("s", "x")).await.is_pending());

        let timeout = node.receive().await;
        assert_eq!(timeout[0], "$zmesh.timeout");
        let milliseconds: u32 = timeout[1].parse().unwrap();
        assert!(milliseconds.is_multiple_of(10) && (1..=500_010).contains(&milliseconds));
        let address = node.receive().await.remove(0);
        assert_eq!(node.receive().await, [&address, "$zmesh.withdraw"]);
    }
}

#[tokio::test]
async fn a_call_to_all_has_no_timeout_and_is_withdrawn_after_a_reply() {
    let (listener, client) = start().await;
    let mut node = tokio::join!(client.connected(), Node::accept_with_features(&listener)).1;
    assert!(cancel(client.call("s", "x")).await.is_pending());
    node.expect("$zmesh.timeout").await;

    let mut replies = client.call_all("s", "x").unwrap();
    assert_eq!(node.expect("$zmesh.timeout").await, [""]);
    let address = node.receive().await.remove(0);
    node.send(&[&address, "$zmesh.reply", "", "A"]).await;
    replies.next().await.unwrap().unwrap();
    drop(replies);
    assert_eq!(node.receive().await, [&address, "$zmesh.withdraw"]);
}

#[tokio::test]
async fn a_worker_skips_a_request_whose_caller_has_gone() {
    let (listener, client) = start().await;
    let accepting = Node::accept_with_features(&listener);
    let (server, mut node) = tokio::join!(client.server("s", 2), accepting);
    let server = server.unwrap();
    assert_eq!(node.expect("$zmesh.serve").await, ["s", "2", "deadlines"]);
    node.send(&["late 0 5000", "a"]).await;
    node.send(&["id 600000 600000", "b"]).await;

    let (request, reply) = server.receive().await.unwrap().unwrap();
    assert_eq!((&request[0], reply.id()), (&b"b"[..], &b"id"[..]));
    assert!(reply.deadline().is_some());
    assert_eq!(node.expect("$zmesh.expired").await, ["late"]);
    reply.send("B");
    assert_eq!(node.expect("id").await, ["B"]);
}

#[tokio::test]
async fn a_call_that_times_out_is_not_withdrawn() {
    let (listener, client) = start().await;
    let mut node = tokio::join!(client.connected(), Node::accept_with_features(&listener)).1;
    let hasty = client.with_timeout(Duration::from_millis(50));
    hasty.call("s", "late").await.unwrap_err();
    assert!(cancel(client.call("s", "next")).await.is_pending());

    let mut last_frames = Vec::new();
    while last_frames.last().is_none_or(|it| it != "next") {
        last_frames.extend(node.receive().await.pop());
    }
    assert!(
        !last_frames.contains(&"$zmesh.withdraw".into()),
        "{last_frames:?}"
    );
}
