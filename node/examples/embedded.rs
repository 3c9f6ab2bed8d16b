//! Runs a node inside the program, and connects a client to it.

use zmesh_client::Client;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut config = zmesh_node::Config::named("embedded");
    // To join a mesh, also set `bind` and `seeds`.
    config.port = 0;
    let node = zmesh_node::start(config, || 0)?;
    node.wait_ready()?;
    greet(node.client().to_string())?;
    node.stop_handle().stop();
    node.wait()?;
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn greet(address: String) -> zmesh_client::Result<()> {
    let mesh = Client::connect(address).await?;
    let mut news = mesh.subscribe("news").await?;
    mesh.publish("news", "hello").await?;
    println!("{:?}", news.receive().await?);
    mesh.close().await
}
