//! A worker with a key, which fails over between two nodes.

use std::time::Duration;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let options = zmesh_client::Options::new("127.0.0.1:5555,127.0.0.1:5565");
    let mesh = options.key_file("mesh.key_secret").connect().await?;

    #[cfg(unix)]
    let mut signal = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut signal = tokio::signal::windows::ctrl_c()?;
    let stopping = mesh.clone();
    tokio::spawn(async move {
        signal.recv().await;
        stopping.stop_within(Duration::from_secs(20));
    });

    let working = mesh.work("thumbs", 4, |task| async move {
        println!("{}", str::from_utf8(&task.body[0])?);
        Ok(())
    });
    let worked = working.await;
    mesh.close().await?;
    Ok(worked?)
}
