//! Some faults of `make chaos`: real nodes on virtual hosts, real clients, and a check of all
//! messages.

use std::process::Command;
use std::sync::{PoisonError, RwLock};

use chaos_tests::live::turn::Turn;

/// The faults share the machine, but unlimited load needs it alone.
static MACHINE: RwLock<()> = RwLock::new(());

#[track_caller]
fn keeps_its_promises_through(fault: &str) {
    // The failure of another fault does not matter here.
    let _shared = MACHINE.read().unwrap_or_else(PoisonError::into_inner);
    let _turn = Turn::take();
    run(fault);
}

#[track_caller]
fn run(fault: &str) {
    let program = env!("CARGO_BIN_EXE_chaos-tests");
    let mut command = Command::new(program);
    // Other tests run at the same time, so only `make chaos` checks time limits.
    command.args(["live", "--untimed", "--verbose", "--fault", fault]);
    let output = command
        .output()
        .expect("the program was built beside this test");
    let stderr = String::from_utf8_lossy(&output.stderr);
    println!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success(), "{stderr}");
}

#[test]
fn a_killed_owner_causes_no_loss_for_clients_of_other_nodes() {
    keeps_its_promises_through("kill-owner");
}

#[test]
fn reset_links_cause_no_loss() {
    keeps_its_promises_through("reset");
}

#[test]
fn a_node_that_joins_and_leaves_causes_no_loss() {
    keeps_its_promises_through("join-and-leave");
}

#[test]
fn a_short_partition_between_two_nodes_causes_no_loss() {
    keeps_its_promises_through("cut-pair-3");
}

#[test]
fn every_pattern_survives_a_cut_pair_and_the_death_of_its_relay() {
    keeps_its_promises_through("pair-1-2");
}

#[test]
fn the_loss_of_a_zone_loses_no_task_and_no_value() {
    keeps_its_promises_through("kill-zone");
}

#[test]
fn unlimited_load_does_not_cause_false_deaths() {
    let _alone = MACHINE.write().unwrap_or_else(PoisonError::into_inner);
    run("saturated-10");
}
