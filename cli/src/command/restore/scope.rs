//! Which queues of a backup a restore concerns.

use anyhow::{Result, ensure};
use zmesh_core::disk::Rows;
use zmesh_core::names::groups::GROUP;
use zmesh_core::text;

use crate::output::printable_bytes;

/// How many queues a message names.
const SHOWN: usize = 10;

/// Removes all but the `wanted` queues, if there are any. Fails if the backup lacks one.
pub(super) fn restrict(rows: &mut Rows, wanted: &[String]) -> Result<()> {
    for name in wanted {
        ensure!(
            rows.queues().any(|(queue, _)| selects(name, queue)),
            "the backup has no tasks of {name:?}. Its queues are: {}",
            format_names(rows.queues().map(|(queue, _)| queue))
        );
    }
    if !wanted.is_empty() {
        rows.retain_queues(|queue| wanted.iter().any(|it| selects(it, queue)));
    }
    Ok(())
}

/// The warning before `--again` for a whole backup with several queues.
pub(super) fn repeat_warning(rows: &Rows) -> Option<String> {
    (rows.queues().count() > 1).then(|| {
        format!(
            "warning: --again repeats the finished tasks of all queues ({}). To restore one, add \
             --queue QUEUE",
            format_names(rows.queues().map(|(queue, _)| queue))
        )
    })
}

/// Names the queues that a restore may pause.
pub(super) fn pause_note(rows: &Rows) -> Option<String> {
    let paused = || rows.queues().filter(|(_, is_paused)| *is_paused);
    (paused().count() > 0).then(|| {
        format!(
            "paused in this backup: {}. `zmesh queue resume QUEUE` ends a pause",
            format_names(paused().map(|(queue, _)| queue))
        )
    })
}

/// The name of a group selects all its queues.
fn selects(wanted: &str, queue: &[u8]) -> bool {
    let wanted = text::bytes(wanted);
    let is_group = wanted.starts_with(GROUP) && !wanted.contains(&b' ');
    let rest = queue.strip_prefix(&wanted[..]);
    rest.is_some_and(|rest| rest.is_empty() || (is_group && rest.starts_with(b" ")))
}

fn format_names<'a>(mut queues: impl Iterator<Item = &'a [u8]>) -> String {
    let first = queues.by_ref().take(SHOWN);
    let names = first
        .map(|it| format!("'{}'", printable_bytes(it)))
        .collect::<Vec<_>>()
        .join(", ");
    match queues.count() {
        0 if names.is_empty() => "none".into(),
        0 => names,
        more => format!("{names} and {more} more"),
    }
}
