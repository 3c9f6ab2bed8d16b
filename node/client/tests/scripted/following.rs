//! Followers ask again with their cursors, at any node.

use zmesh_client::{ErrorKind, Follower, Message};

use crate::node::{Node, cancel, soon, start, start_two};

/// Expects a read after this cursor, and answers with the words of `page`.
async fn answer(node: &mut Node, cursor: &str, page: &str) {
    let read = node.expect("$zmesh.read").await;
    assert_eq!(read[1..], ["t", cursor]);
    let answer = format!("$zmesh.messages {} {page}", read[0]);
    node.send(&Vec::from_iter(answer.split(' '))).await;
}

async fn next(follower: &mut Follower) -> (Option<Message>, String) {
    let entry = soon(follower.receive()).await.unwrap().unwrap();
    (entry.message, entry.cursor)
}

#[tokio::test]
async fn the_cursor_never_passes_an_entry_that_the_program_has_not_received() {
    let (listener, client) = start().await;
    let mut follower = client.follow("t", "a0").await.unwrap();
    assert!(cancel(follower.receive()).await.is_pending());
    let mut node = Node::accept(&listener).await;
    answer(&mut node, "a0", "ok a3 a1 3 t x y a2 1 t").await;
    assert_eq!(follower.cursor(), "a0");
    let first = Message::new("t", ["x", "y"]);
    assert_eq!(next(&mut follower).await, (Some(first), "a1".into()));
    answer(&mut node, "a3", "gap b0").await;
    assert_eq!(follower.cursor(), "a1");
    assert_eq!(next(&mut follower).await.0, Some(Message::new("t", ())));
    assert_eq!(follower.cursor(), "a3");
    assert_eq!(next(&mut follower).await, (None, "b0".into()));
    client.close().await.unwrap();
    assert_eq!(soon(follower.receive()).await, Ok(None));
}

#[tokio::test]
async fn a_follower_passes_an_old_node_and_ends_only_at_a_lasting_error() {
    let (first, second, client) = start_two().await;
    let mut follower = client.follow("t", "a0").await.unwrap();
    let mut old = Node::accept(&first).await;
    old.expect("$zmesh.read").await;
    let text = "$zmesh.read is not a command";
    old.send(&["$zmesh.error", "bad_request", text, ""]).await;
    let mut new = Node::accept(&second).await;
    for code in ["busy", "timeout", "denied"] {
        let read = new.expect("$zmesh.read").await;
        assert_eq!(read[2], "a0");
        new.send(&["$zmesh.error", code, "no", &read[0]]).await;
    }
    let error = soon(follower.receive()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied);
}

#[tokio::test]
async fn nothing_is_read_while_the_program_handles_a_gap() {
    let (listener, client) = start().await;
    let mut follower = client.follow("t", "a0").await.unwrap();
    let mut node = Node::accept(&listener).await;
    answer(&mut node, "a0", "gap b0").await;
    assert_eq!(next(&mut follower).await, (None, "b0".into()));

    // A read of the first follower would arrive before this one.
    let _other = client.follow("t", "c0").await.unwrap();
    assert_eq!(node.expect("$zmesh.read").await[2], "c0");

    assert!(cancel(follower.receive()).await.is_pending());
    answer(&mut node, "b0", "ok b1 b1 1 t").await;
    assert_eq!(next(&mut follower).await.1, "b1");
}
