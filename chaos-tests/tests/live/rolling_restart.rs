//! A mesh can be restarted node by node under load. `make test-upgrade` does the same with older
//! programs, which take long to build.

use chaos_tests::live::options::program;
use chaos_tests::upgrade::{UpgradeArgs, restart, run};

/// Messages per second. This test runs beside others, with a debug build.
const RATE: u32 = 3000;

#[test]
fn a_mesh_that_is_restarted_node_by_node_loses_nothing() {
    restart(RATE).unwrap();
}

#[test]
fn a_restart_does_not_pass_as_an_upgrade() {
    let args = UpgradeArgs {
        from: program(),
        rate: RATE,
        key: false,
        disks: false,
    };
    let error = run(&args).unwrap_err().to_string();
    assert!(error.contains("both programs have version"), "{error}");
}
