//! `zmesh restore FILE`: adds the tasks and last values of a backup to a mesh.

mod scope;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use zmesh_core::disk::{Outcomes, Restored};
use zmesh_node::disk::DataFile;
use zmesh_node::report::current::BackupPlan;

use super::ask::AskArgs;
use crate::confirm::Confirm;
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::output::{self, counted, thousands};
use crate::stderr;
use crate::transfer::{Clock, progress_bar, read, with_retries};

const RESTORE_HELP: &str = "\
Examples:
  zmesh restore monday.zmesh           adds what the mesh lacks
  zmesh restore monday.zmesh --again   also what was done, purged or deleted since
  zmesh restore monday.zmesh --again --queue mails
                                       the same for one queue, as after a mistaken purge

A restore removes nothing, and may be repeated. Restored tasks are marked as redelivered. A queue
that was paused is paused again if it gets tasks, unless it was resumed lately. The file can also be
the zmesh.redb of a stopped node, or one that a node has set aside as stale. After a crash, its
zmesh.wal must lie beside it.

Exit code 1 means that the mesh has refused some tasks or values, such as tasks that are older than
the max-age of their queue.";

/// `zmesh restore`
#[derive(Debug, clap::Args)]
#[command(after_help = RESTORE_HELP)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    ask: AskArgs,
    #[command(flatten)]
    confirm: Confirm,
    /// Bring back finished tasks and deleted values under new ids, as after a mistaken purge
    #[arg(long)]
    again: bool,
    /// Restore only this queue, or `$group.GROUP`, and no last values; repeatable
    #[arg(long, value_name = "QUEUE")]
    queue: Vec<String>,
    /// A backup
    file: PathBuf,
}

/// Sends a backup or a node's data file to the mesh, part by part. A restore that has stopped can
/// be repeated.
pub(crate) fn restore(args: &RestoreArgs) -> Result<Outcome> {
    let node = args.ask.target.node();
    let path = &args.file;
    ensure!(
        path.is_file(),
        "{} is no file: name a backup, or the zmesh.redb in a data folder",
        path.display()
    );

    let rows = DataFile::load(path);
    let mut rows = rows.with_context(|| format!("cannot read {}", path.display()))?;
    scope::restrict(&mut rows, &args.queue)?;
    if let Some(note) = scope::pause_note(&rows) {
        stderr::print(&note);
    }

    if let Some(warning) = scope::repeat_warning(&rows)
        && args.again
        && args.queue.is_empty()
    {
        stderr::print(&warning);
        if !args.confirm.ask("Repeat them all?")? {
            return Ok(Outcome::Negative);
        }
    }

    let bar = progress_bar((rows.tasks() + rows.topics()) as u64);
    let query = [("again", if args.again { "true" } else { "false" })];
    let mut all = Restored::default();
    // A node that does not answer must not prevent a restore, nor must members that change.
    let plan = match http::get(node, "backup", &[("partial", "true")])? {
        Answer::Body(body) => http::read(node, &body)?,
        Answer::Refused(_) => BackupPlan::default(),
    };
    let clock = Clock::for_restore(&plan);
    for mut part in rows.into_parts() {
        part.resume_at(clock.read());
        let part = part.to_bytes();
        let restored =
            with_retries(|| read(node, http::transfer(node, "restore", &query, Some(&part))?));
        all.add(restored.context("the restore has stopped, and can be repeated")?);
        bar.set_position(all.total());
    }

    drop(bar);
    output::print(&if args.ask.json {
        serde_json::to_string(&all)?
    } else {
        summary(&all, args.again)
    })?;
    Ok(match all.tasks.refused + all.topics.refused {
        0 => Outcome::Done,
        _ => Outcome::Negative,
    })
}

/// The counts of a restore, with advice on finished and refused items.
fn summary(all: &Restored, again: bool) -> String {
    let line = |what: &str, outcomes: Outcomes| {
        let counts = [
            outcomes.added,
            outcomes.present,
            outcomes.finished,
            outcomes.refused,
        ]
        .map(thousands);
        let [added, present, finished, refused] = counts;
        format!("{what}: {added} added, {present} present, {finished} finished, {refused} refused")
    };
    let mut lines = vec![line("tasks", all.tasks), line("topics", all.topics)];
    if all.tasks.finished + all.topics.finished > 0 && !again {
        let causes = "done, purged, dropped for their age, overwritten or deleted";
        lines.push(format!("Finished ones are {causes}: see --again."));
    }

    if all.tasks.too_old > 0 {
        let tasks = counted(all.tasks.too_old, "task");
        lines.push(format!(
            "Refused {tasks} older than the queue's `max-age`: raise it, and restore again."
        ));
    }
    if all.tasks.refused > all.tasks.too_old {
        lines.push("Some queues are full: raise their limits or start workers, and repeat.".into());
    }

    if all.topics.refused > 0 {
        lines.push(
            "Some topics have no `keep` rule, or exceed kept-size: fix this, and repeat.".into(),
        );
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_of_a_refusal_gets_its_own_remedy() {
        let old = "Refused 2 tasks older than the queue's `max-age`: raise it, and restore again.";
        let full = "Some queues are full: raise their limits or start workers, and repeat.";
        let cases: [(u64, u64, &[&str]); 4] = [
            (0, 0, &[]),
            (2, 2, &[old]),
            (2, 0, &[full]),
            (3, 2, &[old, full]),
        ];
        for (refused, too_old, remedies) in cases {
            let mut all = Restored::default();
            all.tasks.refused = refused;
            all.tasks.too_old = too_old;
            let text = summary(&all, false);
            assert_eq!(Vec::from_iter(text.lines().skip(2)), remedies);
        }
    }

    #[test]
    fn the_counts_of_a_node_that_knows_no_too_old_are_read() {
        let counts = r#"{"added": 1, "present": 0, "finished": 0, "refused": 2}"#;
        let counts: Outcomes = serde_json::from_str(counts).unwrap();
        assert_eq!((counts.refused, counts.too_old), (2, 0));
    }
}
