//! Following a topic with the Rust client.

use zmesh_client::{Client, Entry, Follower, Message, Result};

async fn follow(client: &Client) -> Result<()> {
    let _: [&str; 2] = [Follower::OLDEST, Follower::NOW];
    let mut follower: Follower = client.follow("topic", "cursor").await?;
    let _: &str = follower.cursor();
    let _: Option<Entry> = follower.receive().await?;
    Ok(())
}

fn entry(entry: Entry) {
    let _: Option<Message> = entry.message;
    let _: String = entry.cursor;
}
