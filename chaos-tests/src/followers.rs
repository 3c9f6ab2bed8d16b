//! `chaos-tests followers`: measures followers beside subscribers, and the memory of their nodes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use zmesh_client::{Client, Follower};

use crate::live::Mesh;

const KEEP: usize = 10_000;
const BODY: [u8; 100] = [b'x'; 100];
const FOLLOWERS: usize = 1000;
/// The messages that are published at a time while memory is measured.
const BURST: usize = 100;
const CATCH_UPS: usize = 21;
const PINGS: usize = 500;

/// Prints all figures. The first node owns the topics.
pub fn run() -> Result<()> {
    let start = || Mesh::start_with(2, &["--topic", &format!("=keep={KEEP}")]);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(async {
        speed(&start()).await?;
        memory(&start()).await
    })
}

async fn speed(mesh: &Mesh) -> Result<()> {
    let publisher = Client::connect(&mesh.nodes[0].client).await?;
    let full = mesh.topic_owned_by(0, "full");
    publish(&publisher, &full, KEEP).await?;
    println!("{:<38}  follower  subscriber  ratio", "median");
    for (node, place) in mesh.nodes.iter().zip(["the owner", "another node"]) {
        let times = catch_up(&node.client, &full).await?;
        let rates = times.map(|it| KEEP as f64 / median(it).as_secs_f64());
        print_row(&format!("stored messages/s at {place}"), rates);
        let topics = ["followed", "subscribed"]
            .map(|it| mesh.topic_owned_by(0, &format!("{it}.{}.", node.options.name)));
        let times = latency(&publisher, &node.client, &topics).await?;
        let microseconds = times.map(|it| median(it).as_secs_f64() * 1e6);
        print_row(&format!("latency in µs at {place}"), microseconds);
    }
    Ok(())
}

/// The times in which a new follower and a new subscriber connect and get a whole history.
async fn catch_up(node: &str, topic: &str) -> Result<[Vec<Duration>; 2]> {
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..CATCH_UPS {
        let (client, start) = (Client::connect(node).await?, Instant::now());
        receive(&mut client.follow(topic, Follower::OLDEST).await?, KEEP).await?;
        times[0].push(start.elapsed());
        let start = Instant::now();
        let mut subscription = client.subscribe(topic).await?;
        for _ in 0..KEEP {
            subscription.receive().await?;
        }
        times[1].push(start.elapsed());
    }
    Ok(times)
}

/// The times from a publisher to a waiting follower and to a subscriber, which have a topic each.
async fn latency(
    publisher: &Client,
    node: &str,
    topics: &[String; 2],
) -> Result<[Vec<Duration>; 2]> {
    let (client, mut times) = (Client::connect(node).await?, [Vec::new(), Vec::new()]);
    let mut follower = client.follow(&topics[0], Follower::NOW).await?;
    let mut subscription = client.subscribe(&topics[1]).await?;
    for side in (0..2 * PINGS).map(|it| it % 2) {
        tokio::time::sleep(Duration::from_millis(1)).await;
        let start = Instant::now();
        publisher.publish_unacked(&topics[side], BODY).await?;
        match side {
            0 => receive(&mut follower, 1).await?,
            _ => drop(subscription.receive().await?),
        }
        times[side].push(start.elapsed());
    }
    Ok(times)
}

/// Each follower has a connection of its own, and half of them use the owner.
async fn memory(mesh: &Mesh) -> Result<()> {
    let print = |title: &str| {
        let [owner, other] = [0, 1].map(|it| mesh.nodes[it].memory() >> 20);
        println!("{title:<38} {owner:>9} {other:>11}");
    };
    println!("\n{:<38}     owner  other node", "memory in MiB");
    print("no follower");
    let publisher = Client::connect(&mesh.nodes[0].client).await?;
    let (topic, mut followers) = (mesh.topic_owned_by(0, "shared"), Vec::new());
    for node in mesh.nodes.iter().cycle().take(FOLLOWERS) {
        let client = zmesh_client::Options::new(&node.client).build()?;
        followers.push(client.follow(&topic, Follower::NOW).await?);
    }
    for count in (BURST..=2 * KEEP).step_by(BURST) {
        publish(&publisher, &topic, BURST).await?;
        for follower in &mut followers {
            receive(follower, BURST).await?;
        }
        if [KEEP / 10, KEEP / 2, KEEP, 2 * KEEP].contains(&count) {
            print(&format!("{FOLLOWERS} followers, {count} messages"));
        }
    }
    Ok(())
}

async fn publish(publisher: &Client, topic: &str, count: usize) -> Result<()> {
    for _ in 0..count {
        publisher.publish_unacked(topic, BODY).await?;
    }
    Ok(publisher.flush().await?)
}

async fn receive(follower: &mut Follower, count: usize) -> Result<()> {
    for _ in 0..count {
        let entry = follower.receive().await?.context("the client is closed")?;
        ensure!(entry.message.is_some(), "a follower has got a gap");
    }
    Ok(())
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

fn print_row(title: &str, [follower, subscriber]: [f64; 2]) {
    let ratio = follower / subscriber;
    println!("{title:<38} {follower:>9.0} {subscriber:>11.0} {ratio:>6.2}");
}
