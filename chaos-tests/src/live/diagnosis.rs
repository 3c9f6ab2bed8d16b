//! Explains a failed test: the command that repeats the test, and the pauses and deaths of nodes
//! that the test did not inject. A busy machine causes such faults.
//!
//! Each line is printed at once. The test runner shows the output only if the test fails.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::Options;
use crate::seed::seed;

/// Nodes can still log an injected fault for this long after its end.
const AFTERMATH: Duration = Duration::from_secs(2);

/// For each cluster and node, the end of the last injected fault, or `None` while the fault lasts.
type Faults = BTreeMap<(String, String), Option<Instant>>;

/// Prints the command that repeats the test of this thread, once.
pub(super) fn print_command() {
    thread_local!(static IS_PRINTED: Cell<bool> = const { Cell::new(false) });
    if !IS_PRINTED.replace(true)
        && let (Some(target), Some(test)) = (test_target(), std::thread::current().name())
    {
        // Without `--workspace`, cargo would select other features and compile the nodes again.
        // The target `program` makes cargo build `zmesh` itself.
        let command =
            format!("cargo test --workspace --test program --test {target} -- --exact {test}");
        eprintln!("To repeat this test: TEST_SEED={} {command}", seed());
    }
}

/// Notes that the test pauses or ends a node.
pub(super) fn begin_fault(node: &Options) {
    faults().insert((node.cluster.clone(), node.name.clone()), None);
}

/// Notes that the test lets a node run again.
pub(super) fn end_fault(node: &Options) {
    if let Some(end) = faults().get_mut(&(node.cluster.clone(), node.name.clone())) {
        end.get_or_insert_with(Instant::now);
    }
}

/// Returns a function that reads the lines of a node's log, and prints those of unplanned faults.
pub(super) fn log_reader(node: &Options) -> impl Fn(&str) + use<> {
    let (cluster, name) = (node.cluster.clone(), node.name.clone());
    let (is_test, has_network) = (test_target().is_some(), node.namespace.is_some());
    move |line| {
        if is_test && is_unplanned(&cluster, &name, line) {
            let doubt = match has_network && dead_member(line).is_some() {
                true => ", unless by a network fault",
                false => "",
            };
            eprintln!("Not injected{doubt}: {name}: {}", line.trim_end());
        }
    }
}

/// Prints the end of a node's process, unless the test has caused or awaited the end.
pub(super) fn note_exit(node: &Options, status: ExitStatus) {
    let is_planned = faults().get(&(node.cluster.clone(), node.name.clone())) == Some(&None);
    if !status.success() && !is_planned {
        eprintln!("Not injected: {} has ended with {status}", node.name);
    }
}

fn is_unplanned(cluster: &str, logger: &str, line: &str) -> bool {
    let paused = line.contains("this process stood still").then_some(logger);
    paused.or_else(|| dead_member(line)).is_some_and(|name| {
        let fault = faults().get(&(cluster.into(), name.into())).copied();
        fault.is_none_or(|end| end.is_some_and(|it| it.elapsed() > AFTERMATH))
    })
}

fn dead_member(line: &str) -> Option<&str> {
    let (start, _) = line.split_once(" is dead event=\"member.dead\"")?;
    start.rsplit(' ').next()
}

/// The name of the running test target. Cargo builds a test as `out/NAME-HASH`.
fn test_target() -> Option<String> {
    let program = std::env::current_exe().ok()?;
    let (name, _) = program.file_name()?.to_str()?.rsplit_once('-')?;
    program.parent()?.ends_with("out").then(|| name.into())
}

fn faults() -> MutexGuard<'static, Faults> {
    static FAULTS: Mutex<Faults> = Mutex::new(BTreeMap::new());
    FAULTS.lock().expect("no holder panics")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_injected_fault_explains_only_the_lines_about_its_node() {
        let pause = "WARN this process stood still gap_ms=1200";
        let death = "WARN member a is dead event=\"member.dead\" subject=\"a\"";
        let lines = [
            ("a", pause),
            ("b", death),
            ("b", pause),
            ("b", "INFO ready"),
        ];
        let unplanned = || lines.map(|(logger, line)| is_unplanned("diagnosis", logger, line));
        assert_eq!(unplanned(), [true, true, true, false]);
        begin_fault(&Options::new("a", "diagnosis"));
        assert_eq!(unplanned(), [false, false, true, false]);
    }
}
