//! Runs each fault in a new process. So all its namespaces and processes end with it, and a failure
//! does not stop the other runs.

use super::LiveArgs;
use super::cases::{CASES, Case, SOME};
use super::detection::FIGURES;
use super::isolation;
use super::limits::exceeded;
use super::report::report;
use super::state;
use super::table::{Row, figures, table};
use crate::live::load::{ORDERED, topic};
use crate::live::options::zmesh;
use crate::live::site::outcome::Outcome;
use crate::live::site::{Plan, Site};
use crate::live::state::Outcome as StateOutcome;
use crate::page::Page;
use anyhow::{Context, Result, bail, ensure};
use serde::de::DeserializeOwned;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use zmesh_node::report::Owner;

/// Runs with a light load mostly wait, so this many share the machine.
const LIGHT_RUNS: usize = 2;

/// The same for runs without load.
const IDLE_RUNS: usize = 3;

/// Runs the selected faults, and prints the results.
///
/// # Errors
/// If there is a violation, or no fault has such a name.
pub fn run(args: &LiveArgs) -> Result<()> {
    if let Some(folder) = &args.run_into {
        return run_alone(args, folder);
    }
    if args.list {
        for (name, what) in all_names() {
            println!("{name:20} {what}");
        }
        for isolation::Case { name, what, .. } in isolation::cases() {
            println!("{name:20} {what}");
        }
        return Ok(());
    }
    let (cases, state_cases) = asked_for(args)?;
    let rows = run_message_cases(&cases, args);
    if !rows.is_empty() {
        println!("{}{}\n", table(&rows), figures(&rows));
        write(args, Page::MESSAGES, &report(&rows, what))?;
    }
    let state_rows = run_state_cases(&state_cases, args);
    if !state_rows.is_empty() {
        let text = state::table::table(&state_rows);
        print!("{text}");
        write(args, Page::STATE, &text)?;
    }
    let isolation_cases = isolation_cases(args);
    let isolation_rows = run_isolation_cases(&isolation_cases, args);
    if !isolation_rows.is_empty() {
        let text = isolation::table::tables(&isolation_rows);
        print!("{text}");
        write(args, Page::ISOLATION, &(text + isolation::table::METHOD))?;
    }
    let bad = rows.iter().filter(|row| !row.is_good()).count()
        + state_rows.iter().filter(|row| !row.is_good()).count()
        + isolation_rows
            .iter()
            .filter(|row| !row.complaints().is_empty())
            .count();
    let all = rows.len() + state_rows.len() + isolation_rows.len();
    ensure!(bad == 0, "{bad} of {all} runs have violations");
    Ok(())
}

fn run_message_cases(cases: &[&Case], args: &LiveArgs) -> Vec<Row> {
    let run = |case: &&Case, number| {
        let name = case.name;
        eprintln!("{name}, {number} of {}: {}", args.runs, case.what);
        let outcome = run_apart(name, args, |outcome: &mut Outcome| {
            if args.timed() {
                outcome.complaints.extend(exceeded(case.limits, outcome));
            }
            &outcome.complaints
        });
        let outcome = outcome.map_err(|error| format!("{error:#}"));
        Row { name, outcome }
    };
    let is_idle = |case: &&Case| FIGURES.iter().any(|it| it.name == case.name);
    let (idle, loaded): (Vec<&Case>, Vec<&Case>) = cases.iter().copied().partition(is_idle);
    let mut rows = run_in_groups(&loaded, 1, args, run);
    rows.extend(run_in_groups(&idle, IDLE_RUNS, args, run));
    rows
}

fn run_state_cases(cases: &[&'static state::Case], args: &LiveArgs) -> Vec<state::table::Row> {
    let mut rows = Vec::new();
    for case in cases {
        for number in 1..=args.runs {
            eprintln!("{}, {number} of {}: {}", case.name, args.runs, case.what);
            let outcome = run_apart(case.name, args, |it: &mut StateOutcome| &it.complaints);
            let outcome = outcome.map_err(|error| format!("{error:#}"));
            rows.push(state::table::Row { case, outcome });
        }
    }
    rows
}

fn run_isolation_cases<'a>(
    cases: &'a [isolation::Case],
    args: &LiveArgs,
) -> Vec<isolation::table::Row<'a>> {
    let run = |case: &'a isolation::Case, number| {
        eprintln!("{}, {number} of {}: {}", case.name, args.runs, case.what);
        let outcome = run_apart(&case.name, args, |it: &mut isolation::Outcome| {
            &it.complaints
        });
        let outcome = outcome.map_err(|error| format!("{error:#}"));
        isolation::table::Row { case, outcome }
    };
    run_in_groups(cases, LIGHT_RUNS, args, run)
}

/// Runs `at_once` cases at a time, each as often as `--runs` says.
fn run_in_groups<'a, C: Sync, R: Send>(
    cases: &'a [C],
    at_once: usize,
    args: &LiveArgs,
    run: impl Fn(&'a C, u32) -> R + Sync,
) -> Vec<R> {
    let repeat = |case| Vec::from_iter((1..=args.runs).map(|number| run(case, number)));
    let mut rows = Vec::new();
    for cases in cases.chunks(at_once) {
        thread::scope(|scope| {
            let threads = Vec::from_iter(cases.iter().map(|it| scope.spawn(move || repeat(it))));
            for thread in threads {
                rows.extend(thread.join().expect("a run panics in its own process"));
            }
        });
    }
    rows
}

/// The selected broken links and bad nodes.
fn isolation_cases(args: &LiveArgs) -> Vec<isolation::Case> {
    let mut cases = isolation::cases();
    cases.retain(|it| args.isolation || args.faults.contains(&it.name));
    cases
}

/// Replaces a page with results, if `--out` asks for it.
fn write(args: &LiveArgs, page: Page, text: &str) -> Result<()> {
    let Some(folder) = &args.out else {
        return Ok(());
    };
    Ok(page.write(folder, &(origin(args)? + text))?)
}

/// The command, program and machine of the results.
fn origin(args: &LiveArgs) -> Result<String> {
    let command = Vec::from_iter(std::env::args().skip(1)).join(" ");
    let version = zmesh().arg("--version").output()?.stdout;
    let version = String::from_utf8_lossy(version.trim_ascii());
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let limits = if args.timed() {
        ""
    } else {
        ", without time limits"
    };
    Ok(format!(
        "`chaos-tests {command}`, with {version} on {cores} cores{limits}.\n\n"
    ))
}

/// The name and description of each fault and measurement.
fn all_names() -> impl Iterator<Item = (&'static str, &'static str)> {
    let faults = CASES.iter().map(|it| (it.name, it.what));
    let faults = faults.chain(state::CASES.iter().map(|it| (it.name, it.what)));
    faults.chain(FIGURES.iter().map(|it| (it.name, it.what)))
}

fn what(name: &str) -> &'static str {
    all_names().find(|it| it.0 == name).map_or("", |it| it.1)
}

/// The selected cases with a load of messages, and those with tasks and values.
fn asked_for(args: &LiveArgs) -> Result<(Vec<&'static Case>, Vec<&'static state::Case>)> {
    if args.state {
        return Ok((Vec::new(), state::CASES.iter().collect()));
    }
    if args.messages {
        return Ok((CASES.iter().chain(&FIGURES).collect(), Vec::new()));
    }
    if args.faults.is_empty() && !args.isolation {
        return Ok((CASES.iter().collect(), state::CASES.iter().collect()));
    }
    let (mut cases, mut state_cases) = (Vec::new(), Vec::new());
    for name in &args.faults {
        ensure!(
            all_names().any(|it| it.0 == name)
                || isolation::cases().iter().any(|it| it.name == *name),
            "there is no fault {name:?}: `--list` names them"
        );
        cases.extend(CASES.iter().chain(&FIGURES).filter(|it| it.name == name));
        state_cases.extend(state::CASES.iter().filter(|it| it.name == name));
    }
    Ok((cases, state_cases))
}

/// Runs a fault in a new process. `judge` returns the violations in its result. Logs and records
/// are kept if there is one.
fn run_apart<T: DeserializeOwned>(
    name: &str,
    args: &LiveArgs,
    judge: impl FnOnce(&mut T) -> &Vec<String>,
) -> Result<T> {
    let program = std::env::current_exe().context("this program")?;
    let folder = folder(&program, name);
    // Remove the files of a previous run.
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    let mut command = Command::new(&program);
    command.args(["live", "--fault", name, "--rate", &args.rate.to_string()]);
    command
        .args(args.untimed.then_some("--untimed"))
        .arg("--run-into")
        .arg(&folder)
        .stderr(Stdio::piped());
    let output = command.output().context("this program again")?;
    let events = fs::read_to_string(folder.join("events")).unwrap_or_default();
    if args.verbose {
        eprint!("{events}");
    }
    let mut outcome = outcome_of(&output);
    match outcome.as_mut().map(judge) {
        Ok(complaints) if complaints.is_empty() => {
            fs::remove_dir_all(&folder).context("what it wrote down")?;
            return outcome;
        }
        Ok(complaints) => complaints.iter().for_each(|it| eprintln!("{name}: {it}")),
        Err(_) => eprintln!("{}", String::from_utf8_lossy(&output.stderr)),
    }
    eprintln!("{events}logs and histories are in {}", folder.display());
    outcome
}

/// The result that a run has printed, or the reason of its failure.
fn outcome_of<T: DeserializeOwned>(output: &std::process::Output) -> Result<T> {
    if output.status.success() {
        return serde_json::from_slice(&output.stdout).context("what a run prints");
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let mut lines = stderr
        .lines()
        .skip_while(|line| !line.contains("panicked at"));
    let reason = lines.nth(1).or(stderr.lines().last()).unwrap_or_default();
    bail!("{reason}")
}

/// Runs a fault in this process, and prints the result.
fn run_alone(args: &LiveArgs, folder: &Path) -> Result<()> {
    let (cases, state_cases) = asked_for(args)?;
    for case in isolation_cases(args) {
        let outcome = case.run(folder, args.timed());
        println!("{}", serde_json::to_string(&outcome)?);
    }
    for case in state_cases {
        println!("{}", serde_json::to_string(&case.run(folder))?);
    }
    for case in cases {
        let outcome = run_case(case, args.rate, folder);
        println!("{}", serde_json::to_string(&outcome)?);
    }
    Ok(())
}

/// Runs a fault, and writes logs and records into a folder.
///
/// # Panics
/// If a step does not succeed.
pub fn run_case(case: &Case, rate: u32, folder: &Path) -> Outcome {
    let mut site = start_with_owner(&(case.plan)(rate), folder);
    site.load();
    site.flow(SOME);
    (case.fault)(&mut site);
    site.flow(SOME);
    site.finish()
}

/// Starts a site whose last node owns one of the load's topics with one order. Other messages do
/// not pass through an owner, so a fault of that node would hit nothing.
fn start_with_owner(plan: &Plan, folder: &Path) -> Site {
    let topics = plan.publishers.iter().map(|it| it.topics).min();
    let topics = (0..topics.unwrap_or(0)).map(topic);
    let ordered: Vec<String> = topics.filter(|it| it.starts_with(ORDERED)).collect();
    let has_owner = |site: &Site| {
        let last = &site.nodes[plan.hosts - 1];
        let ask = |topic| last.ask::<Owner>(&format!("/api/v1/owner?topic={topic}"));
        let mut owners = ordered.iter().filter_map(ask);
        owners.any(|it| it.owner == last.options.name)
    };
    // Each site has another cluster name, and so other owners.
    let mut sites = (0..20).map(|_| Site::start(plan.clone(), folder));
    let found = sites.find(|site| plan.publishers.is_empty() || has_owner(site));
    found.expect("the last node owns such a topic in two of three sites")
}

/// The folder for the files of a failed run.
fn folder(program: &Path, name: &str) -> PathBuf {
    let target = program.parent().and_then(Path::parent);
    target.unwrap_or(Path::new(".")).join("chaos").join(name)
}
