//! `zmesh backup FILE` and `zmesh restore FILE`: save the tasks and last values of a mesh, and add
//! them to a mesh.

mod clock;
mod scope;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde::de::DeserializeOwned;
use zmesh_core::disk::{Outcomes, Restored, Rows};
use zmesh_node::disk::DataFile;
use zmesh_node::report::current::{BackupPage, BackupPlan};

use self::clock::Clock;
use super::ask::AskArgs;
use crate::address::Address;
use crate::confirm::Confirm;
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::output::{self, counted, printable, thousands};
use crate::stderr;

const BACKUP_HELP: &str = "\
Examples:
  zmesh backup monday.zmesh

The file gets everything that exists from the start to the end of the command: tasks, dead letters,
messages of groups and last values. The nodes need no --data-dir. An earlier backup of this name is
replaced when the new one is complete. If it has over ten times as much, it stays as FILE.previous.
The four before it stay as FILE.previous.2 to FILE.previous.5.

Exit code 1 means that data may be missing: members are away, have lost it, or cannot hand it off.
An earlier backup then stays, and the new one gets the name FILE.incomplete.";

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

Exit code 1 means that the mesh has refused some tasks or values.";

/// How long the commands wait for a mesh whose members are changing.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// An earlier backup stays if it has more than this many times the rows of the new one. The mesh
/// may have lost its data, and then that backup is the only copy.
const SUSPICIOUS_SHRINKING: u64 = 10;

/// How many earlier backups are kept. A backlog that workers have finished also looks like a loss,
/// so one is not enough.
const KEPT_BACKUPS: usize = 5;

/// The rows that an empty backup has, too: its format, its header and its list of groups.
const FIXED_ROWS: u64 = 3;

/// `zmesh backup`
#[derive(Debug, clap::Args)]
#[command(after_help = BACKUP_HELP)]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    ask: AskArgs,
    /// The file to write
    file: PathBuf,
}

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

/// A node cannot serve the request at the moment, for this reason.
#[derive(Debug, thiserror::Error)]
#[error("{}", printable(.0))]
struct Unavailable(String);

/// Saves the mesh's tasks and values in a file. It only replaces a file that is a backup. The
/// outcome is negative if data is missing.
pub(crate) fn backup(args: &BackupArgs) -> Result<Outcome> {
    let node = args.ask.target.node();
    let path = &args.file;
    ensure!(
        !path.exists() || (path.is_file() && DataFile::is_backup(path)),
        "{} exists, and is no backup: remove it, or choose another name",
        path.display()
    );
    ensure!(
        path.as_os_str() != "-",
        "a backup needs a file: name one instead of -"
    );

    let partial = path.with_extension(format!("{}.part", std::process::id()));
    let saved = with_retries(|| save(node, &partial, path, Attempt::Regular));
    // Hand-offs to full disks never end, and that is when a backup is needed most.
    let saved = match saved {
        Err(error) if error.is::<Unavailable>() => save(node, &partial, path, Attempt::Last),
        saved => saved,
    };
    // The partial file is already gone if the backup is complete.
    let _ = std::fs::remove_file(&partial);
    let saved = saved.with_context(|| format!("{} is not written", path.display()))?;
    output::print(&if args.ask.json {
        serde_json::to_string(&saved)?
    } else {
        saved.text()
    })?;
    Ok(if saved.missing.is_empty() {
        Outcome::Done
    } else {
        Outcome::Negative
    })
}

/// The result of a backup.
#[derive(Debug, serde::Serialize)]
struct Saved {
    tasks: u64,
    topics: u64,
    file: String,
    /// The members whose data may be missing.
    missing: BTreeSet<String>,
    /// The new name of the earlier backup, if it stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<String>,
}

impl Saved {
    fn text(&self) -> String {
        let tasks = counted(self.tasks, "task");
        let topics = counted(self.topics, "topic");
        let mut text = format!("saved {tasks} and the values of {topics} in {}", self.file);
        if let Some(previous) = &self.previous {
            text += &format!("\nThe earlier backup has much more data, and stays as {previous}");
        }

        if !self.missing.is_empty() {
            let names = self.missing.iter().cloned().collect::<Vec<_>>().join(", ");
            let names = printable(&names);
            text += &format!(
                "\nIt may be incomplete. Run `zmesh check` to see what is wrong with {names}\n\
                 If their data is gone for good, restore your last complete backup, and run \
                 `zmesh accept-loss`. Remove a node that will not return with `zmesh forget`"
            );
        }

        text
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    Regular,
    /// Also reads the nodes whose data is moving.
    Last,
}

/// Writes all pages of all nodes.
fn save(node: &Address, partial: &Path, path: &Path, attempt: Attempt) -> Result<Saved> {
    let is_last = attempt == Attempt::Last;
    let query = [("partial", if is_last { "true" } else { "false" })];
    let plan = || read::<BackupPlan>(node, http::get(node, "backup", &query)?);
    let before = plan()?;
    let clock = Clock::for_backup(&before);
    let file = DataFile::create(partial)?;
    let bar = progress_bar(before.nodes.iter().map(|it| it.size).sum());
    let mut tasks = 0;
    let mut topics = 0;
    for owner in &before.nodes {
        let mut next = Some(String::new());
        while let Some(cursor) = next {
            let wall_ms = clock.read().as_millis().to_string();
            let query = [
                ("node", &owner.name[..]),
                ("cursor", &cursor),
                ("wall_ms", &wall_ms),
            ];
            let page: BackupPage = read(node, http::transfer(node, "backup-page", &query, None)?)?;
            let rows = Rows::from_bytes(&BASE64.decode(page.rows)?)?;
            file.add(&rows)?;
            tasks += rows.tasks() as u64;
            topics += rows.topics() as u64;
            bar.set_position(tasks + topics);
            next = page.next;
        }
    }

    // A queue that has moved in between may be in no page.
    let members = |plan: &BackupPlan| plan.nodes.first().map(|it| it.members_hash.clone());
    if members(&plan()?) != members(&before) {
        bail!(Unavailable("the members keep changing".into()));
    }

    let missing = missing_in(&before);
    let mut path = path.to_path_buf();
    if path.exists() && !missing.is_empty() {
        path.as_mut_os_string().push(".incomplete");
    }

    let previous = keep_if_larger(&path, &file)?;
    file.finish(partial, &path)?;
    if is_last {
        // Both nodes of a hand-off have sent its tasks.
        tasks = DataFile::load(&path)?.tasks() as u64;
    }

    let file = path.display().to_string();
    Ok(Saved {
        tasks,
        topics,
        file,
        missing,
        previous,
    })
}

/// Keeps the backup at `path` under another name if the `new` one is much smaller, and returns that
/// name.
fn keep_if_larger(path: &Path, new: &DataFile) -> Result<Option<String>> {
    let Ok(before) = DataFile::count_rows(path) else {
        return Ok(None);
    };
    let [before, now] = [before, new.row_count()?].map(|it| it.saturating_sub(FIXED_ROWS));
    if before <= now.saturating_mul(SUSPICIOUS_SHRINKING) {
        return Ok(None);
    }

    let names: Vec<_> = (0..=KEPT_BACKUPS).map(|age| kept_name(path, age)).collect();
    for pair in names.windows(2).rev().filter(|it| it[0].exists()) {
        std::fs::rename(&pair[0], &pair[1])
            .with_context(|| format!("cannot write {}", pair[1].display()))?;
    }
    Ok(Some(names[1].display().to_string()))
}

/// The name of a backup that has been replaced `age` times by a much smaller one.
fn kept_name(path: &Path, age: usize) -> PathBuf {
    let mut name = path.to_path_buf();
    match age {
        0 => {}
        1 => name.as_mut_os_string().push(".previous"),
        _ => name.as_mut_os_string().push(format!(".previous.{age}")),
    }
    name
}

/// The members whose data a backup may lack.
fn missing_in(plan: &BackupPlan) -> BTreeSet<String> {
    let mut missing: BTreeSet<_> = plan
        .nodes
        .iter()
        .flat_map(|it| it.missing.clone())
        .collect();
    missing.retain(|name| plan.nodes.iter().all(|it| it.name != *name));
    // The replicas have everything of one node, unless it had last copies.
    if missing.len() == 1 {
        missing.clear();
    }
    missing.extend(plan.nodes.iter().flat_map(|it| it.not_returned.clone()));
    missing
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
        lines.push("Finished ones are done, purged, overwritten or deleted: see --again.".into());
    }
    if all.tasks.refused > 0 {
        lines.push("Some queues are full: raise their limits or start workers, and repeat.".into());
    }

    if all.topics.refused > 0 {
        lines.push(
            "Some topics have no `keep` rule, or exceed kept-size: fix this, and repeat.".into(),
        );
    }
    lines.join("\n")
}

fn read<T: DeserializeOwned>(node: &Address, answer: Answer) -> Result<T> {
    match answer {
        Answer::Body(body) => http::read(node, &body),
        Answer::Refused(reason) => bail!(Unavailable(reason)),
    }
}

/// Repeats an attempt for a while, as long as it fails with [`Unavailable`].
fn with_retries<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut failed_at = None;
    loop {
        match attempt() {
            Err(error) if error.is::<Unavailable>() => {
                let first_failure = failed_at.get_or_insert_with(Instant::now);
                if first_failure.elapsed() >= RETRY_TIMEOUT {
                    return Err(error);
                }
                std::thread::sleep(RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}

/// A bar on stderr, if that is a terminal. It is cleared when it is dropped.
fn progress_bar(total: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{wide_bar} {human_pos} of {human_len}, {eta} left");
    ProgressBar::new(total)
        .with_style(style.expect("the template is valid"))
        .with_finish(ProgressFinish::AndClear)
}
