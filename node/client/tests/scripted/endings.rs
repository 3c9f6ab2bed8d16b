//! What a close and a stop wait for, and what they report.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use zmesh_client::{ErrorKind, Options, State};

use crate::node::{Node, cancel, soon, start};

#[tokio::test]
async fn a_close_needs_no_reader_of_an_ack_and_lets_no_send_begin() {
    let (listener, client) = start().await;
    let mut push = pin!(client.push("q", "a"));
    assert!(
        poll_fn(|it| Poll::Ready(push.as_mut().poll(it)))
            .await
            .is_pending()
    );
    let script = async {
        let mut node = Node::accept(&listener).await;
        let id = node.expect("$zmesh.push").await.remove(0);
        let late = client.push("q", "b").await;
        assert_eq!(late.unwrap_err().kind(), ErrorKind::Closed);
        node.send(&["$zmesh.pushed", &id]).await;
        node
    };
    soon(async { tokio::join!(client.close(), script).0 })
        .await
        .unwrap();
    assert_eq!(client.status().state(), State::Closed);
}

#[tokio::test]
async fn a_close_counts_the_sends_that_fail_meanwhile() {
    let (_listener, client) = start().await;
    let hasty = client.with_timeout(Duration::from_millis(10));
    let (_, _, closed) = tokio::join!(
        hasty.push("q", "a"),
        hasty.publish("t", "b"),
        client.close()
    );
    let error = closed.unwrap_err();
    assert!(error.text().contains("2 acked sends"), "{error}");
}

#[tokio::test]
async fn a_job_that_a_stop_aborts_gets_no_report() {
    let (listener, client) = start().await;
    let working = client.work("q", 1, |_| pending());
    let script = async {
        let mut node = Node::accept(&listener).await;
        node.send(&["a", ""]).await;
        node.expect("$zmesh.working").await;
        client.stop_within(Duration::ZERO);
        node.rest().await
    };
    let (worked, rest) = tokio::join!(working, script);
    assert_eq!(worked.unwrap_err().kind(), ErrorKind::Timeout);
    assert!(rest.iter().all(|it| it[0] != "$zmesh.failed"), "{rest:?}");
}

#[tokio::test]
async fn a_flush_reports_a_buffered_message_that_the_node_would_drop() {
    let (listener, _) = start().await;
    let options = Options::new(listener.local_addr().unwrap().to_string());
    let client = options.publish_buffer(1 << 20).build().unwrap();
    for body in ["x".repeat(200_000), "small".into()] {
        assert_eq!(
            cancel(client.publish_unacked("t", body)).await,
            Poll::Ready(Ok(()))
        );
    }
    let mut node = Node::accept(&listener).await;
    assert_eq!(node.receive().await, ["t", "small"]);
    tokio::select! {
        flushed = client.flush() => assert_eq!(flushed.unwrap_err().kind(), ErrorKind::BadRequest),
        more = node.receive() => panic!("{more:?}"),
    }
}
