//! A mesh can be upgraded under load. This test restarts the tested program, because older ones
//! take long to build: `make test-upgrade` does that.

use chaos_tests::live::options::program;
use chaos_tests::upgrade::{UpgradeArgs, run};

/// Messages per second. This test runs beside others, with a debug build.
const RATE: u32 = 3000;

#[test]
fn a_mesh_that_is_upgraded_node_by_node_loses_nothing() {
    let args = UpgradeArgs {
        from: program(),
        rate: RATE,
        key: false,
    };
    run(&args).unwrap();
}
