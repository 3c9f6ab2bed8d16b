//! Runs the tests of the Python package.

use std::path::Path;

use chaos_tests::live::{language, options};

fn passes(file: &str) {
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/python");
    let mut pytest = language::python_with_libraries();
    pytest.args(["-m", "pytest", "--tb=short", file]);
    pytest.current_dir(package);
    let output = pytest
        .env("TEST_ZMESH", options::program())
        .output()
        .unwrap();
    let printed = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&printed)
    );
}

#[test]
fn its_operations_work() {
    passes("tests/test_client.py");
}

#[test]
fn it_survives_the_loss_of_nodes() {
    passes("tests/test_kills.py");
}

#[test]
fn it_lives_in_forks_threads_and_loops() {
    passes("tests/test_lifetimes.py");
}

#[test]
fn it_has_groups_timeouts_and_a_connection_state() {
    passes("tests/test_messaging.py");
}

#[test]
fn its_jobs_ask_for_retries_and_end_at_their_time_limit() {
    passes("tests/test_jobs.py");
}

#[test]
fn it_looks_names_up_without_blocking() {
    passes("tests/test_addresses.py");
}

#[test]
fn it_moves_when_its_node_says_so() {
    passes("tests/test_moves.py");
}

#[test]
fn it_has_values_keys_deadlines_and_flushes() {
    passes("tests/test_operations.py");
}

#[test]
fn its_subscriptions_keep_their_order_and_drain() {
    passes("tests/test_subscriptions.py");
}

#[test]
fn its_workers_survive_deployments() {
    passes("tests/test_deployments.py");
}

#[test]
fn its_followers_keep_their_cursors() {
    passes("tests/test_following.py");
}

#[test]
fn its_watchers_reconcile_snapshots() {
    passes("tests/test_reconciler.py");
}

#[test]
fn it_starts_nodes_for_the_tests_of_users() {
    passes("tests/test_testing.py");
}

#[test]
fn its_timeouts_reach_its_workers() {
    passes("tests/test_deadlines.py");
}

#[test]
fn it_loses_nothing_in_silence_at_its_end() {
    passes("tests/test_endings.py");
}

#[test]
fn it_has_a_status_gaps_and_a_buffer() {
    passes("tests/test_outages.py");
}
