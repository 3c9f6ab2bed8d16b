//! The order of a sticky consumer at a node without the feature `serial`.

use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc};
use zmesh_client::{Source, Task};

use crate::node::{Node, soon, start};

#[tokio::test]
async fn a_topic_runs_one_message_at_a_time_also_if_the_node_sends_several() {
    let (listener, client) = start().await;
    let (sender, mut begun) = mpsc::unbounded_channel();
    let gate = Arc::new(Semaphore::new(0));
    let handler_gate = Arc::clone(&gate);
    let handler = move |task: Task| {
        let (sender, gate) = (sender.clone(), Arc::clone(&handler_gate));
        async move {
            sender.send(task.id)?;
            gate.acquire().await?.forget();
            Ok(())
        }
    };
    tokio::spawn(async move {
        client
            .work(Source::sticky_group([""], "g"), 4, handler)
            .await
    });

    let mut node = Node::accept(&listener).await;
    assert_eq!(
        node.expect("$zmesh.subscribe").await,
        ["", "g", "4", "sticky"]
    );
    node.send(&["first", "a", "1"]).await;
    node.send(&["second", "a 2"]).await;
    node.send(&["other", "b", "1"]).await;
    for id in ["first", "other"] {
        assert_eq!(soon(begun.recv()).await.unwrap(), id);
    }
    gate.add_permits(1);
    assert_eq!(soon(begun.recv()).await.unwrap(), "second");
}
