//! `zmesh backup FILE`: saves the tasks and last values of a mesh.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use zmesh_core::disk::Rows;
use zmesh_node::disk::DataFile;
use zmesh_node::report::current::{BackupPage, BackupPlan};

use super::ask::AskArgs;
use crate::address::Address;
use crate::exit::Outcome;
use crate::http;
use crate::output::{self, counted, printable};
use crate::transfer::{Clock, Unavailable, progress_bar, read, with_retries};

const BACKUP_HELP: &str = "\
Examples:
  zmesh backup monday.zmesh

The file gets everything that exists from the start to the end of the command: tasks, dead letters,
messages of groups and last values. The nodes need no --data-dir. An earlier backup of this name is
replaced when the new one is complete. If it has over ten times as much, it stays as FILE.previous.
The four before it stay as FILE.previous.2 to FILE.previous.5.

Exit code 1 means that data may be missing: members are away, have lost it, or cannot hand it off.
An earlier backup then stays, and the new one gets the name FILE.incomplete.";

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
