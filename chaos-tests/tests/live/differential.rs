//! Runs the same programs directly, through endpoints and through a tunnel.

use std::path::Path;

use chaos_tests::live::{language, options};

#[test]
fn programs_see_only_the_differences_in_the_manual() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/differential.py");
    let mut python = language::python_with_libraries();
    let output = python.arg(script).arg(options::program()).output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&printed)
    );
}
