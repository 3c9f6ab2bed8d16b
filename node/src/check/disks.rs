//! The problems of disks.

use super::findings::overviews;
use super::words::{bytes, counted, printable};
use super::{Finding, Level};
use crate::report::current::{Disk, Mesh};

/// Pushers time out if a sync takes this long.
const STALLED_SECONDS: f64 = 5.0;

/// The database may double its size at once, and needs this much in any case.
const MIN_FREE_BYTES: u64 = 64 << 20;

/// A mesh without any disk has no such problem: it is meant to run in memory.
pub(super) fn problems_of(mesh: &Mesh) -> Vec<Finding> {
    if overviews(mesh).all(|it| it.disk.is_none()) {
        return Vec::new();
    }
    let findings = overviews(mesh).filter_map(|it| {
        let (name, tasks) = (&it.node.name, &it.tasks);
        let (level, text) = match &it.disk {
            Some(disk) => problem_of(name, disk)?,
            None => {
                let queues = counted(tasks.queues, "queue");
                let topics = counted(it.kept.topics, "topic");
                let text = format!(
                    "{name} has no data-dir: its {queues} and {topics} are not on its disk"
                );
                (Level::Warning, text)
            }
        };
        Some(Finding::new("disks", level, name, text))
    });
    findings.collect()
}

fn problem_of(name: &str, disk: &Disk) -> Option<(Level, String)> {
    let is_low = |free: &u64| *free < disk.file_bytes.max(MIN_FREE_BYTES);
    Some(if let Some(error) = &disk.error {
        let text = format!("{name} cannot write to its disk: {}", printable(error));
        (Level::Critical, text)
    } else if disk.syncing_for_seconds >= STALLED_SECONDS {
        let seconds = disk.syncing_for_seconds;
        let text = format!("{name} has waited for its disk for {seconds:.0} s");
        (Level::Critical, text)
    } else if let Some(free) = disk.free_bytes.filter(is_low) {
        let text = format!("the disk of {name} has only {} free", bytes(free));
        (Level::Warning, text)
    } else if disk.set_aside_files > 0 {
        let files = counted(disk.set_aside_files, "damaged or stale file");
        (
            Level::Warning,
            format!("{name} has {files} in its data-dir"),
        )
    } else {
        return None;
    })
}
