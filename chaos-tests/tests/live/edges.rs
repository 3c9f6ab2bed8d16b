//! Runs the tests of hubs and edges, which use pyzmq.

use std::path::Path;

use chaos_tests::live::{language, options};

#[test]
fn edges_work_as_real_processes() {
    let mut pytest = language::python_with_libraries();
    pytest.args(["-B", "-m", "pytest", "--tb=short", "-p", "no:cacheprovider"]);
    pytest.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/edges"));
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
