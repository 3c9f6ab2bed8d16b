//! Workers that move or stop finish their jobs.

use crate::node::{Node, cancel, soon, start, start_two};

#[tokio::test]
async fn a_worker_registers_its_free_credit_at_the_next_node_and_finishes_at_the_old_one() {
    let (first, second, client) = start_two().await;
    let (worker, mut old) = tokio::join!(client.worker("q", 3), Node::accept(&first));
    let worker = worker.unwrap();
    old.send(&["a", ""]).await;
    old.tell("leaving").await;
    let mut new = Node::accept(&second).await;
    assert_eq!(new.receive().await, ["$zmesh.work", "q", "2"]);
    let (_, ack) = worker.receive().await.unwrap().unwrap();
    old.sync().await;
    assert_eq!(old.expect("$zmesh.working").await, ["a"]);
    ack.fail("no");
    assert_eq!(
        old.rest().await.pop().unwrap(),
        ["$zmesh.failed", "a", "no"]
    );
    while let message = new.receive().await
        && message != ["$zmesh.work", "q", "3"]
    {
        assert_eq!(message, ["$zmesh.work", "q", "2"]);
    }
}

#[tokio::test]
async fn a_full_server_stays_registered_but_gets_no_more_than_its_credit() {
    let (first, second, client) = start_two().await;
    let (server, mut old) = tokio::join!(client.server("s", 1), Node::accept(&first));
    let server = server.unwrap();
    old.send(&["a", ""]).await;
    let (_, reply) = server.receive().await.unwrap().unwrap();
    old.tell("leaving").await;
    let mut new = Node::accept(&second).await;
    assert_eq!(new.receive().await, ["$zmesh.serve", "s", "1"]);
    new.send(&["b", ""]).await;
    // The registration is repeated in a later turn, which has read the request.
    new.expect("$zmesh.serve").await;
    assert!(cancel(server.receive()).await.is_pending());
    reply.send("A");
    assert_eq!(old.expect("a").await, ["A"]);
    soon(server.receive()).await.unwrap().unwrap().1.send("B");
    assert_eq!(new.expect("b").await, ["B"]);
}

#[tokio::test]
async fn the_tasks_of_an_unreachable_node_are_claimed_and_acked_at_the_next() {
    let (first, second, client) = start_two().await;
    let (worker, mut old) = tokio::join!(client.worker("q", 1), Node::accept(&first));
    let worker = worker.unwrap();
    old.send(&["a", ""]).await;
    let (_, ack) = worker.receive().await.unwrap().unwrap();
    old.tell("unreachable").await;
    let mut new = Node::accept(&second).await;
    assert_eq!(new.receive().await, ["$zmesh.working", "a"]);
    old.expect("$zmesh.unwork").await;
    ack.done();
    for node in [&mut old, &mut new] {
        assert_eq!(node.expect("$zmesh.done").await, ["a"]);
    }
    assert_eq!(new.expect("$zmesh.work").await, ["q", "1"]);
}

#[tokio::test]
async fn a_stopped_server_answers_what_was_on_its_way() {
    let (listener, client) = start().await;
    let script = async {
        let mut node = Node::accept(&listener).await;
        node.expect("$zmesh.serve").await;
        client.stop();
        node.expect("$zmesh.unserve").await;
        let id = node.expect("$zmesh.sync").await;
        // PONGs do not wait for the requests that a node has assigned.
        node.answer_ping().await;
        node.send(&["late", "body"]).await;
        node.send(&["$zmesh.synced", &id[0]]).await;
        node.rest().await
    };
    let (served, rest) = tokio::join!(client.serve("s", 1, async |it| Ok(it)), script);
    served.unwrap();
    assert_eq!(rest, [["late", "body"]]);
}
