//! The client against a node that each test plays itself.

mod api;
mod deadlines;
mod endings;
mod events;
mod following;
mod full_queues;
mod moves;
mod node;
mod order;
mod worker_moves;

use std::time::Duration;

use zmesh_client::{ErrorKind, Failure, Options};

use self::node::{Node, cancel, start};

#[tokio::test]
async fn pushes_are_resent_in_order_with_their_ids_unless_they_are_cancelled() {
    let (listener, client) = start().await;
    assert!(cancel(client.push("q", "cancelled")).await.is_pending());
    let script = async {
        let mut node = Node::accept(&listener).await;
        let sent = [node.receive().await, node.receive().await];
        assert_eq!([&sent[0][3], &sent[1][3]], ["a", "b"]);
        drop(node);
        let mut node = Node::accept(&listener).await;
        assert_eq!([node.receive().await, node.receive().await], sent);
        node.send(&["$zmesh.pushed", &sent[1][1]]).await;
        node.send(&["$zmesh.error", "busy", "later", &sent[0][1]])
            .await;
        assert_eq!(node.receive().await, sent[0]);
        node.send(&["$zmesh.pushed", &sent[0][1]]).await;
        Ok(node)
    };
    tokio::try_join!(client.push("q", "a"), client.push("q", "b"), script).unwrap();
}

#[tokio::test]
async fn a_call_gets_no_reply_of_a_cancelled_one_and_is_not_resent() {
    let (listener, client) = start().await;
    let (_, mut node) = tokio::join!(client.connected(), Node::accept(&listener));
    assert!(cancel(client.call("s", "cancelled")).await.is_pending());
    let script = async move {
        let [cancelled, _] = [node.receive().await, node.receive().await];
        node.send(&[&cancelled[0], "", "late"]).await;
    };
    let (reply, ()) = tokio::join!(client.call("s", "second"), script);
    assert_eq!(reply.unwrap_err().kind(), ErrorKind::NodeLost);
}

#[tokio::test]
async fn a_sender_waits_for_room_and_sends_only_whole_messages() {
    let (listener, client) = start().await;
    let (sender, mut node) = tokio::join!(client.publisher("t"), Node::accept(&listener));
    let (sender, body, mut sent) = (sender.unwrap(), "x".repeat(90_000), 0);
    for excess in [sender.send([&body; 2]).await, sender.send([""; 10]).await] {
        assert_eq!(excess.unwrap_err().kind(), ErrorKind::BadRequest);
    }
    while cancel(sender.send(&body)).await.is_ready() {
        sent += 1;
        assert!(sent < 1000, "the buffer has no limit");
    }
    let script = async {
        for _ in 0..sent {
            assert!(node.receive().await == ["t", &body]);
        }
        assert_eq!(node.receive().await, ["t", "last"]);
    };
    tokio::join!(sender.send("last"), script).0.unwrap();
    tokio::select! {
        flushed = sender.flush() => flushed.unwrap(),
        more = node.receive() => panic!("{more:?}"),
    }
}

#[tokio::test]
async fn a_flush_reports_messages_that_a_node_has_not_read() {
    let (listener, client) = start().await;
    let (sent, node) = tokio::join!(client.publish_unacked("t", "1"), Node::accept(&listener));
    sent.unwrap();
    let flushed = client.with_timeout(Duration::from_millis(10)).flush().await;
    assert_eq!(flushed.unwrap_err().kind(), ErrorKind::Timeout);
    drop(node);
    let (one, other) = tokio::join!(client.flush(), client.flush());
    assert_eq!(
        [one, other].map(|it| it.unwrap_err().kind()),
        [ErrorKind::NodeLost; 2]
    );
    client.flush().await.unwrap();
}

#[tokio::test]
async fn a_close_has_a_timeout_and_reports_the_loss_of_any_sender() {
    let (listener, client) = start().await;
    let (sender, node) = tokio::join!(client.pusher("q"), Node::accept(&listener));
    sender.unwrap().send("1").await.unwrap();
    let closed = client.with_timeout(Duration::from_millis(10)).close().await;
    assert_eq!(closed.unwrap_err().kind(), ErrorKind::Timeout);
    drop(node);
    assert_eq!(
        client.close().await.unwrap_err().kind(),
        ErrorKind::NodeLost
    );
}

#[tokio::test]
async fn a_subscription_that_is_not_read_holds_its_node_back() {
    let (listener, client) = start().await;
    let mut subscription = client.subscribe_raw([""]).unwrap();
    let mut node = Node::accept(&listener).await;
    assert!(cancel(subscription.receive()).await.is_pending());
    let (body, mut sent) = ("x".repeat(90_000), 0);
    let patience = Duration::from_millis(100);
    while tokio::time::timeout(patience, node.send(&[&sent.to_string(), &body]))
        .await
        .is_ok()
    {
        sent += 1;
        assert!(sent < 1000, "the buffer has no limit");
    }
    for number in 0..sent {
        let message = subscription.receive().await.unwrap().unwrap();
        assert_eq!(message.topic(), number.to_string().as_bytes());
    }
}

#[tokio::test]
async fn a_worker_claims_its_task_and_repeats_its_acks_at_the_next_node() {
    let (listener, client) = start().await;
    let (worker, mut node) = tokio::join!(client.worker("q", 2), Node::accept(&listener));
    let worker = worker.unwrap();
    let next = async || worker.receive().await.unwrap().unwrap();
    node.send(&["a", ""]).await;
    next().await.1.done();
    node.send(&["b", ""]).await;
    let (_, long) = next().await;
    assert_eq!(node.expect("$zmesh.working").await, ["b"]);
    drop(node);
    let mut node = Node::accept_as_old(&listener).await;
    assert_eq!(node.receive().await, ["$zmesh.working", "b"]);
    assert_eq!(node.receive().await, ["$zmesh.done", "a"]);
    assert_eq!(node.receive().await, ["$zmesh.work", "q", "2"]);
    node.send(&["b.1", ""]).await;
    node.send(&["c.1", ""]).await;
    let (task, ack) = next().await;
    assert!(task.id == "c" && task.redelivered);
    drop(ack);
    assert_eq!(node.expect("$zmesh.failed").await[0], "c.1");
    worker.stop();
    node.expect("$zmesh.unwork").await;
    // The end of the tasks needs a receipt, which also confirms the failure.
    let finish = async {
        assert!(worker.receive().await.unwrap().is_none());
        long.done();
    };
    let ((), done) = tokio::join!(finish, node.expect("$zmesh.done"));
    assert_eq!(done, ["b.1"]);
    // Acks that a node has got do not wait for another one.
    drop((node, listener));
    worker.close().await.unwrap();
}

#[tokio::test]
async fn closing_a_server_reports_a_reply_that_a_node_has_not_read() {
    let (listener, client) = start().await;
    let (server, mut node) = tokio::join!(client.server("s", 1), Node::accept(&listener));
    let server = server.unwrap();
    node.send(&["id", "question"]).await;
    server.receive().await.unwrap().unwrap().1.send("answer");
    drop(node);
    assert_eq!(
        server.close().await.unwrap_err().kind(),
        ErrorKind::NodeLost
    );
}

#[tokio::test]
async fn each_end_of_a_handler_has_its_outcome() {
    let (listener, client) = start().await;
    tokio::spawn(async move {
        let handler = |task: zmesh_client::Task| {
            let client = client.clone();
            async move {
                match &task.id[..] {
                    "panics" => panic!("oh"),
                    "hangs" => std::future::pending().await,
                    "closes" => Ok(client.close().await?),
                    "rejects" => Err(Failure::reject("€".repeat(999))),
                    _ => Err(Failure::retry(Duration::from_secs(2), "later")),
                }
            }
        };
        client.work("q", 1, handler).await
    });
    let mut node = Node::accept(&listener).await;
    for id in ["panics", "closes", "hangs", "rejects", "retries"] {
        node.send(&[id, ""]).await;
    }
    assert!(node.expect("$zmesh.failed").await[1].ends_with("panicked: oh"));
    assert!(node.expect("$zmesh.failed").await[1].contains("`stop`"));
    assert_eq!(node.expect("$zmesh.working").await, ["hangs"]);
    node.send(&["$zmesh.error", "time_limit", "", "hangs"])
        .await;
    assert_eq!(node.expect("$zmesh.failed").await[0], "hangs");
    assert_eq!(node.expect("$zmesh.reject").await[1].len(), 1023);
    assert_eq!(
        node.expect("$zmesh.retry").await,
        ["retries", "2000", "later"]
    );
    node.send(&[
        "$zmesh.error",
        "bad_request",
        "$zmesh.retry is not a command",
        "",
    ])
    .await;
    assert_eq!(node.expect("$zmesh.failed").await, ["retries", "later"]);
}

#[tokio::test]
async fn invalid_options_are_refused() {
    let addresses = ["", "5555", ":1", "a:1,", "ws://a:1", "a:65536"].map(Options::new);
    let valid = || Options::new("127.0.0.1:1");
    for options in addresses
        .into_iter()
        .chain([valid().name(""), valid().key_file("")])
    {
        assert_eq!(options.build().unwrap_err().kind(), ErrorKind::BadOption);
    }
}

#[test]
fn a_client_is_closed_when_its_runtime_has_ended() {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    };
    let (_listener, client) = runtime().block_on(start());
    let pushed = runtime().block_on(client.push("q", ()));
    assert_eq!(pushed.unwrap_err().kind(), ErrorKind::Closed);
}
