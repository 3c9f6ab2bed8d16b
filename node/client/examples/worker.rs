//! A worker with a key, which fails over between two nodes.

#[tokio::main(flavor = "current_thread")]
async fn main() -> zmesh_client::Result<()> {
    let options = zmesh_client::Options::new("127.0.0.1:5555,127.0.0.1:5565");
    let mesh = options.key_file("mesh.key_secret").connect().await?;
    mesh.work("thumbs", 4, |task| async move {
        println!("{}", str::from_utf8(&task.body[0])?);
        Ok(())
    })
    .await
}
