//! The test of docs/testing.md.

use zmesh_client::Client;
use zmesh_node::{Config, Node};

struct Mesh(Vec<Node>);

impl Mesh {
    fn start(nodes: usize) -> Self {
        let mut mesh = Self(Vec::new());
        for number in 0..nodes {
            let mut config = Config::named(format!("node{number}"));
            config.port = 0;
            config.seeds = mesh.0.iter().map(|it| it.gossip().to_string()).collect();
            mesh.0.push(zmesh_node::start(config, || 0).unwrap());
            assert!(mesh.0[number].wait_ready().unwrap());
        }
        mesh
    }
}

impl Drop for Mesh {
    fn drop(&mut self) {
        for node in self.0.drain(..) {
            node.stop_handle().stop();
            // The last node fails if tasks are left.
            let _ = node.wait();
        }
    }
}

#[test]
fn news_reach_another_node() {
    let mesh = Mesh::start(2);
    send_news(mesh.0[0].client(), mesh.0[1].client()).unwrap();
}

#[tokio::main(flavor = "current_thread")]
async fn send_news(from: &str, to: &str) -> zmesh_client::Result<()> {
    let (sender, receiver) = (Client::connect(from).await?, Client::connect(to).await?);
    let mut news = receiver.subscribe("news").await?;
    sender.publish("news", "hello").await?;
    assert_eq!(news.receive().await?.unwrap().frames().text(1), "hello");
    Ok(())
}
