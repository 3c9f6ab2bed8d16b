//! Runs the suites in Python: the scenarios of all clients, a short test of ordinary
//! operation, a full mesh, the findings, edges, and the guides of the manual. The first two use
//! the examples of zmesh-client.

use std::path::Path;
use std::process::Command;

use chaos_tests::live::turn::Turn;
use chaos_tests::live::{language, options};

fn module(name: &str) -> Command {
    let mut python = language::python_with_libraries();
    python.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients"));
    python.args(["-m", name]);
    python
}

fn suite(name: &str) -> Command {
    let examples = Path::new(env!("CARGO_BIN_EXE_chaos-tests")).with_file_name("examples");
    let mut suite = module(name);
    suite.arg("--zmesh").arg(options::program());
    suite.arg("--rust").arg(examples);
    suite
}

fn passes(command: &mut Command) {
    let output = command.output().unwrap();
    // The causes come first, because a long log may be cut.
    let printed = [output.stderr, output.stdout].concat();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&printed)
    );
}

#[test]
fn all_clients_behave_alike() {
    let _turn = Turn::take();
    passes(&mut suite("scenarios"));
}

#[test]
fn programs_do_not_notice_what_operators_do() {
    let _turn = Turn::take();
    passes(suite("operations").arg("--short"));
}

/// A disk needs longer for this backlog than it may go without progress.
#[test]
fn a_backlog_moves_to_a_slow_disk_that_never_counts_as_failing() {
    let _turn = Turn::take();
    let sizes = "--tasks=450 --task-bytes=120000 --values=300 --queues=30 --disk-rate=4";
    let phases = ["--limit=60", "--phases", "death", "backup"];
    passes(suite("full").args(sizes.split(' ')).args(phases));
}

#[test]
fn alone_each_finding_appears_with_its_cause_and_ends_with_it() {
    let _alone = crate::alone();
    passes(&mut suite("findings"));
}

#[test]
fn edges_work_as_real_processes() {
    let _turn = Turn::take();
    let mut pytest = module("pytest");
    pytest.env("TEST_ZMESH", options::program());
    passes(pytest.args(["--tb=short", "-p", "no:cacheprovider", "edges"]));
}

#[test]
fn plain_sockets_and_the_command_resume_from_cursors() {
    let _turn = Turn::take();
    let mut pytest = module("pytest");
    pytest.env("TEST_ZMESH", options::program());
    passes(pytest.args(["--tb=short", "-p", "no:cacheprovider", "following"]));
}

#[test]
fn the_followers_print_what_their_page_shows() {
    passes(suite("guides").arg("docs/following.md"));
}

#[test]
fn the_judge_of_operations_finds_planted_faults() {
    let mut pytest = module("pytest");
    pytest.env("CHAOS_TESTS", env!("CARGO_BIN_EXE_chaos-tests"));
    passes(pytest.args(["-p", "no:cacheprovider", "operations"]));
}

#[test]
fn a_failed_suite_names_the_faults_that_it_did_not_inject() {
    let mut pytest = module("pytest");
    pytest.env("TEST_ZMESH", options::program());
    passes(pytest.args(["-p", "no:cacheprovider", "test_diagnosis.py"]));
}

#[test]
fn the_tutorial_prints_what_its_page_shows() {
    passes(suite("guides").arg("docs/tutorial.md"));
}

#[test]
fn each_recipe_prints_what_its_page_shows() {
    passes(suite("guides").arg("docs/recipes.md"));
}

#[test]
fn the_django_example_prints_what_its_page_shows() {
    // Otherwise the first command of the page would compile Django, within its time limit.
    let compile = "import compileall, django; compileall.compile_dir(django.__path__[0], quiet=1)";
    passes(language::python_with_libraries().args(["-c", compile]));

    let sequel = "chaos-tests/clients/guides/django-connections.md";
    passes(suite("guides").arg("docs/django.md").arg(sequel));
}

#[test]
fn a_restart_and_a_backup_print_what_their_page_shows() {
    let sequel = "chaos-tests/clients/guides/dev-restart.md";
    passes(suite("guides").arg("docs/disks.md").arg(sequel));
}

#[test]
fn a_failing_job_prints_what_its_page_shows() {
    passes(suite("guides").arg("docs/failing-jobs.md"));
}

#[test]
fn the_edge_walkthrough_prints_what_its_page_shows() {
    passes(suite("guides").arg("docs/edge-walkthrough.md"));
}

#[test]
fn planned_maintenance_prints_what_its_page_shows() {
    passes(suite("guides").arg("docs/maintenance.md"));
}
