//! Acked operations lose nothing when the client's node is killed, paused or drained.

use std::collections::BTreeSet;

use chaos_tests::live::wait;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinSet;
use zmesh_client::{Client, Subscription};

use crate::operations::{key, start};
use crate::{delivering, options, soon};

const COUNT: usize = 120;
const IN_FLIGHT: usize = 20;

/// Starts a worker. Returns the body of each task.
fn work(client: &Client) -> UnboundedReceiver<String> {
    let (client, (sender, tasks)) = (client.clone(), unbounded_channel());
    tokio::spawn(async move {
        let handler = |task: zmesh_client::Task| {
            let _ = sender.send(task.body.text(0).into());
            async { Ok(()) }
        };
        client.work("jobs", 4, handler).await
    });
    tasks
}

async fn operate(client: Client, number: String) {
    let (.., reply) = tokio::try_join!(
        client.push("jobs", &number),
        client.publish("news", &number),
        client.publish(format!("STATE.{number}"), &number),
        client.call_with_retry("mirror", &number),
    )
    .unwrap();
    assert_eq!(reply.text(0), number);
}

async fn receive_all(subscription: &mut Subscription) {
    let mut seen = BTreeSet::new();
    while seen.len() < COUNT {
        let message = soon("all messages", subscription.receive()).await;
        seen.insert(message.unwrap().unwrap().payload().to_vec());
    }
}

async fn check(signal: &str) {
    let (_folder, mut mesh, subscriber) = start(3).await;
    let mut news = subscriber.subscribe("news").await.unwrap();
    let delivering = delivering(&mesh.nodes).await;
    mesh.nodes.rotate_left(delivering);
    let (victim, first) = (&mesh.nodes[0], mesh.nodes[0].client.clone());
    let client = options(&mesh.nodes).key(key(7)).connect().await.unwrap();
    let (mut tasks, server) = (work(&client), client.clone());
    tokio::spawn(async move { server.serve("mirror", 4, async |it| Ok(it)).await });
    let mut open = JoinSet::new();
    for number in 0..COUNT {
        if open.len() == IN_FLIGHT {
            open.join_next().await.unwrap().unwrap();
        }
        if number == COUNT / 2 {
            victim.signal(signal);
        }
        open.spawn(operate(client.clone(), number.to_string()));
    }
    open.join_all().await;
    receive_all(&mut news).await;
    let mut done = BTreeSet::new();
    while done.len() < COUNT {
        done.insert(soon("all tasks", tasks.recv()).await.unwrap());
    }
    assert_eq!(client.get("STATE.").await.unwrap().len(), COUNT);
    let watcher = client.clone();
    let has_moved = move || watcher.node().is_some_and(|it| it != first);
    let moved = tokio::task::spawn_blocking(|| wait::until_true("the next node", has_moved));
    moved.await.unwrap();
    client.close().await.unwrap();
}

#[tokio::test]
async fn nothing_is_lost_with_a_killed_node() {
    check("KILL").await;
}

#[tokio::test]
async fn nothing_is_lost_with_a_paused_node() {
    check("STOP").await;
}

#[tokio::test]
async fn nothing_is_lost_with_a_drained_node() {
    check("TERM").await;
}
