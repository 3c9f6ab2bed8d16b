//! The test of docs/testing.md.

use std::process::Command;

use chaos_tests::live::options::program;

/// A test cannot set a variable of its own process safely.
#[test]
fn the_test_of_the_manual_passes() {
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["--ignored", "--exact", "manual::a_task_survives_a_restart"]);
    let output = test.env("TEST_ZMESH", program()).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains(" 1 passed"), "{output:?}");
}

#[ignore = "the test above runs it"]
#[tokio::test]
async fn a_task_survives_a_restart() -> Result<(), Box<dyn std::error::Error>> {
    let mut mesh = zmesh_client::testing::Mesh::start_with_init(3, &[]).await?;
    let client = mesh.options().connect().await?;
    client.push("thumbs", "cat.jpg").await?;

    for node in &mut mesh.nodes {
        node.restart().await?;
    }

    let worker = client.worker("thumbs", 1).await?;
    let (task, ack) = worker.receive().await?.unwrap();
    assert_eq!(task.body.text(0), "cat.jpg");
    ack.done();
    Ok(())
}
