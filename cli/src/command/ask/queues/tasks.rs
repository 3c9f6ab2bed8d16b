//! The tables of waiting tasks, tasks in flight and dead letters.

use std::io::IsTerminal;

use zmesh_node::report::current::{DeadTasks, RunningTasks, WaitingTasks};

use super::silent_nodes_note;
use crate::output::Align::*;
use crate::output::{self, Table, printable, thousands};

/// A row for each waiting task, and a note on the nodes that did not answer.
pub(super) fn waiting_table(report: &WaitingTasks) -> String {
    let mut table = Table::new(&[
        ("ID", Left),
        ("FAILED", Right),
        ("AGE", Right),
        ("DUE IN", Right),
        ("FRAMES", Left),
    ]);
    for task in &report.tasks {
        let due = (task.delay_seconds > 0.0).then(|| output::age(task.delay_seconds.ceil()));
        table.row([
            task.id.clone(),
            task.attempts.to_string(),
            task.age_seconds.map(output::age).unwrap_or_default(),
            due.unwrap_or("-".into()),
            preview(&task.frames, task.truncated, task.bytes) + &last_failure(&task.reason),
        ]);
    }

    let text = if report.tasks.is_empty() {
        "no waiting tasks".into()
    } else {
        with_age_for_people(table)
    };
    text + &silent_nodes_note(&report.silent, "tasks")
}

/// A row for each dead letter, and notes on what the list leaves out.
pub(super) fn dead_table(report: &DeadTasks) -> String {
    if report.tasks.is_empty() {
        return "no dead letters".to_string() + &silent_nodes_note(&report.silent, "dead letters");
    }

    let mut table = Table::new(&[
        ("ID", Left),
        ("FAILED", Right),
        ("AGE", Right),
        ("REASON", Left),
        ("FRAMES", Left),
    ]);
    for task in &report.tasks {
        table.row([
            task.id.clone(),
            task.attempts.to_string(),
            task.age_seconds.map(output::age).unwrap_or_default(),
            printable(&task.reason),
            preview(&task.frames, task.truncated, task.bytes),
        ]);
    }

    let mut text = with_age_for_people(table);
    if report.unlisted > 0 {
        text += &format!("\nand {} more", thousands(report.unlisted));
    }
    if report.unlisted > 0 || report.tasks.iter().any(|it| it.truncated) {
        text += "\n`zmesh queue save QUEUE` writes all dead letters whole";
    }
    text + &silent_nodes_note(&report.silent, "dead letters")
}

/// A row for each task in flight, and a note on the nodes that did not answer.
pub(super) fn running_table(report: &RunningTasks) -> String {
    let mut table = Table::new(&[
        ("ID", Left),
        ("FAILED", Right),
        ("AGE", Right),
        ("WORKER", Left),
        ("FRAMES", Left),
    ]);
    for task in &report.tasks {
        let worker = match (task.worker, &task.node) {
            (Some(id), Some(node)) => format!("{id} at {node}"),
            _ => "awaited".into(),
        };
        table.row([
            task.id.clone(),
            task.attempts.to_string(),
            output::age(task.age_seconds),
            worker,
            preview(&task.frames, task.truncated, task.bytes) + &last_failure(&task.reason),
        ]);
    }

    let text = if report.tasks.is_empty() {
        "no tasks in flight".into()
    } else {
        table.to_string()
    };
    text + &silent_nodes_note(&report.silent, "tasks")
}

/// Scripts count on the released columns, and find the age in the JSON.
fn with_age_for_people(mut table: Table) -> String {
    if !std::io::stdout().is_terminal() {
        table.remove_column("AGE");
    }
    table.to_string()
}

/// Few tasks have a reason, so it gets no column.
fn last_failure(reason: &str) -> String {
    match reason {
        "" => String::new(),
        _ => format!("  (last failure: {})", printable(reason)),
    }
}

fn preview(frames: &[String], is_truncated: bool, bytes: u64) -> String {
    let mut parts: Vec<_> = frames.iter().map(|it| printable(it)).collect();
    if is_truncated {
        parts.push(format!("(cut from {} bytes)", thousands(bytes)));
    }
    parts.join("  ")
}
