//! Publishes, subscribes, serves, calls and pushes.

use std::time::Duration;

use zmesh_client::{Options, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mesh = Options::from_env().connect().await?;
    let mesh = mesh.cancelling_at_deadline();

    let mut prices = mesh.subscribe("STOCK.").await?;
    mesh.publish("STOCK.AAPL", "187.32").await?;
    if let Some(message) = prices.receive().await? {
        println!("{:?}", message.frames());
    }

    let serving = mesh.serve("upper", 10, |request| async move {
        Ok(request.text(0).to_uppercase())
    });
    let calling = async {
        let reply = mesh.call_with_retry("upper", "hello").await?;
        println!("{}", reply.text(0));
        mesh.push("thumbs", ["cat.jpg", "200x200"]).await?;
        mesh.stop_within(Duration::from_secs(20));
        mesh.close().await
    };
    tokio::try_join!(serving, calling)?;
    Ok(())
}
