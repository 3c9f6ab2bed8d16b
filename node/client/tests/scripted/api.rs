//! Keys, deadlines, single values, streams, and what tests of programs need.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_core::Stream;
use zmesh_client::{
    CallOptions, ErrorKind, Failure, Frames, Message, PublishOptions, PushOptions, Task,
};

use crate::node::{Node, soon, start};

async fn next<S: Stream + Unpin>(stream: &mut S) -> Option<S::Item> {
    soon(poll_fn(|it| Pin::new(&mut *stream).poll_next(it))).await
}

#[tokio::test]
async fn a_key_travels_unchanged_beside_an_id_of_its_own() {
    let (listener, client) = start().await;
    let push = PushOptions::default().idempotency_key("k");
    let publish = PublishOptions::default().idempotency_key("k");
    let script = async {
        let mut node = Node::accept(&listener).await;
        let pushed = node.expect("$zmesh.push-keyed").await;
        assert_eq!(pushed[1..], ["k", "q", "0", "1"]);
        let published = node.expect("$zmesh.publish-keyed").await;
        assert_eq!(published[1..], ["k", "t", "2"]);
        node.send(&["$zmesh.published", &published[0], "3"]).await;
        node.send(&["$zmesh.pushed", &pushed[0]]).await;
        Ok(node)
    };
    let (pushing, publishing) = (
        client.push_with("q", "1", &push),
        client.publish_with("t", "2", &publish),
    );
    assert_eq!(tokio::try_join!(pushing, publishing, script).unwrap().1, 3);
    let empty = client
        .push_with("q", "", &push.clone().idempotency_key(""))
        .await;
    assert_eq!(empty.unwrap_err().kind(), ErrorKind::BadRequest);
}

#[tokio::test]
async fn a_deadline_outlasts_the_timeout_and_its_error_has_the_id_of_the_request() {
    let (listener, client) = start().await;
    let options = CallOptions::default().deadline(Duration::from_secs(30));
    let script = async {
        let mut node = Node::accept(&listener).await;
        let first = node.receive().await;
        assert_eq!(first[1..], ["$zmesh.request-within", "", "s", "30000", "1"]);
        node.send(&[&first[0], "$zmesh.reply", "", "A"]).await;
        let second = node.receive().await;
        (node.send(&[&second[0], "$zmesh.error", "failed", "no (request 7)", ""])).await;
        node
    };
    let hasty = client.with_timeout(Duration::ZERO);
    let call = |body| hasty.call_with("s", body, &options);
    let (reply, failed, _node) = tokio::join!(call("1"), call("2"), script);
    assert_eq!(reply, Ok(Frames::new("A")));
    let error = failed.unwrap_err();
    assert_eq!((error.text(), error.id()), ("no", Some("7")));
}

#[tokio::test]
async fn an_old_node_gives_one_value_but_takes_no_key_or_deadline() {
    let (listener, client) = start().await;
    let key = PushOptions::default().idempotency_key("k");
    let deadline = CallOptions::default().deadline(Duration::from_secs(1));
    let accept = || Node::accept_as_old(&listener);
    for error in [
        tokio::join!(client.push_with("q", "", &key), accept())
            .0
            .unwrap_err(),
        tokio::join!(client.call_with("s", "", &deadline), accept())
            .0
            .unwrap_err(),
    ] {
        assert!(error.text().ends_with("upgrade the node"), "{error}");
    }
    let (listener, client) = start().await;
    let script = async {
        let mut node = Node::accept_as_old(&listener).await;
        for _ in 0..2 {
            let get = node.receive().await;
            assert_eq!(get[1..], ["$zmesh.get", "a"]);
            node.send(&[&get[0], "$zmesh.value", "a", "1"]).await;
            node.send(&[&get[0], "$zmesh.value", "ab", "2"]).await;
            node.send(&[&get[0], "$zmesh.got", "a"]).await;
        }
        node
    };
    let (value, values, _node) = tokio::join!(client.value("a"), client.values("a"), script);
    assert_eq!(value, Ok(Some(Frames::new("1"))));
    assert_eq!(values.unwrap().get("ab"), Some(&Frames::new("2")));
}

#[tokio::test]
async fn gets_of_single_topics_fill_most_of_what_a_node_accepts_and_no_more() {
    let (listener, client) = start().await;
    let mut gets = tokio::task::JoinSet::new();
    for _ in 0..200 {
        let client = client.clone();
        gets.spawn(async move { client.value("a").await });
    }

    let mut node = Node::accept(&listener).await;
    for _ in 0..64 {
        assert_eq!(node.receive().await[1..], ["$zmesh.get-topic", "a"]);
    }
    gets.shutdown().await;
    drop(client);
    assert_eq!(node.rest().await, Vec::<Vec<String>>::new());
}

#[tokio::test]
async fn workers_and_replies_are_streams() {
    let (listener, client) = start().await;
    let (worker, mut node) = tokio::join!(client.worker("q", 2), Node::accept(&listener));
    let mut worker = worker.unwrap();
    for (id, delivery) in [("a", 1), ("b.2", 3)] {
        let task = [id, "x"];
        let (received, ()) = tokio::join!(next(&mut worker), node.send(&task));
        assert_eq!(received.unwrap().unwrap().0.delivery(), delivery);
    }
    worker.stop();
    assert!(tokio::join!(next(&mut worker), node.sync()).0.is_none());

    let mut replies = client.call_all("s", "").unwrap();
    let mut node = Node::accept(&listener).await;
    let address = node.receive().await.remove(0);
    node.send(&[&address, "$zmesh.reply", "", "A"]).await;
    node.send(&[&address, "$zmesh.replied", "", "1", "1"]).await;
    assert_eq!(next(&mut replies).await, Some(Ok(Frames::new("A"))));
    assert_eq!((next(&mut replies).await, replies.asked()), (None, Some(1)));
}

#[tokio::test]
async fn a_handler_has_its_own_error_and_runs_without_a_node() {
    async fn parse(task: Task) -> Result<(), std::num::ParseIntError> {
        task.body.text(0).parse::<u8>().map(drop)
    }
    let task = Task::new("a", Arc::<str>::from("x")).with_delivery(2);
    assert!(task.redelivered && task.delivery() == 2);
    let reason = Failure::from(parse(task).await.unwrap_err()).to_string();
    let message = Message::new("t", ["1", ""]);
    assert!(message.frames().into_iter().eq([&b"t"[..], b"1", b""]));

    let (listener, client) = start().await;
    tokio::spawn(async move { client.try_work("q", 1, parse).await });
    let mut node = Node::accept(&listener).await;
    node.send(&["a", "x"]).await;
    assert_eq!(node.expect("$zmesh.failed").await, ["a", &reason]);
}
