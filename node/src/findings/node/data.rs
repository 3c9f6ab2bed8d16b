//! The findings about last values, disks, single copies, and members that are away with data.

use std::collections::BTreeSet;

use crate::findings::catalogue::*;
use crate::findings::words::{bytes, counted, duration, left_of, some_of};
use crate::findings::{Facts, Finding, standby};
use crate::report::current::{Disk, Member, Overview};

/// Once last values fill this percentage of their memory, they may soon be evicted.
const NEARLY_FULL_PERCENT: u64 = 90;

/// Pushers time out if a sync takes this long.
const STALLED_SECONDS: f64 = 5.0;

/// An ack waits for up to four syncs, and a healthy disk needs milliseconds for each.
const SLOW_SECONDS: f64 = 0.5;

/// A disk needs at least this much free space, and as much as the database has, because the
/// database may double in size at once.
const MIN_FREE_BYTES: u64 = 64 << 20;

/// The subject of all findings about missing data. Sharing it lets a check match two different
/// findings across its snapshots.
const ABSENT: &str = "absent members";

/// The findings about this node's data: absent members, last values, replicas, moves and its disk.
pub(super) fn findings(facts: Facts) -> Vec<Finding> {
    let name = facts.name();
    let overview = facts.overview;
    let mut found: Vec<_> = absence_finding(facts)
        .into_iter()
        .chain(last_values_finding(overview))
        .collect();
    found.extend(without_replica(facts));
    found.extend(move_finding(facts));
    found.extend(history_findings(facts));

    match &overview.disk {
        Some(disk) => found.extend(disk_findings(name, disk)),
        None if facts.local.has_peer_with_disk => {
            let queues = counted(overview.tasks.queues, "queue");
            let topics = counted(overview.kept.topics, "topic");
            let text =
                format!("{name} has no data-dir: its {queues} and {topics} are not on its disk");
            found.push(NO_DATA_DIR.found(name, text));
        }
        None => {}
    }

    found
}

fn last_values_finding(overview: &Overview) -> Option<Finding> {
    let name = &overview.node.name;
    let kept = &overview.kept;
    let percent = kept.bytes.saturating_mul(100) / kept.limit_bytes.max(1);
    Some(if overview.kept_skipped_bytes > 0 {
        let text = format!(
            "{name} lacks the memory for {} of last values, which have no replica or cannot be \
             read",
            bytes(overview.kept_skipped_bytes)
        );
        VALUES_LACK_MEMORY.found(name, text)
    } else if kept.bytes > kept.limit_bytes {
        let size = bytes(kept.bytes);
        let limit = bytes(kept.limit_bytes);
        let text = format!("{name} has {size} of last values, and a kept-size of {limit}");
        VALUES_OVER_LIMIT.found(name, text)
    } else if percent >= NEARLY_FULL_PERCENT {
        let text = format!("last values take {percent} % of their memory at {name}");
        VALUES_NEARLY_FULL.found(name, text)
    } else {
        return None;
    })
}

fn history_findings(facts: Facts) -> Vec<Finding> {
    let name = facts.name();
    let mut found = Vec::new();
    if facts.local.slows_writes {
        let text = format!("idempotency keys fill their memory at {name}: acked writes are slowed");
        found.push(WRITES_SLOWED.found(name, text));
    }
    if facts.local.drops_tombstones {
        let text = format!("{name} lacks the memory to remember deleted last values for a week");
        found.push(TOMBSTONES_DROPPED.found(name, text));
    }
    found
}

fn move_finding(facts: Facts) -> Option<Finding> {
    let name = facts.name();
    let moving = facts.overview.moving?;
    // Nobody confirms the hand-off of an unreachable node. The finding about that node already
    // names the remedy.
    let own = facts.members.iter().find(|it| it.name == name);
    if own.is_some_and(|it| it.standby.as_deref() == Some("unreachable")) {
        return None;
    }
    let text = match left_of(moving) {
        Some(left) => format!("{name} has {left} left to copy to other nodes"),
        None => format!("{name} waits for the copies of a hand-off"),
    };
    if facts.is_move_advancing() {
        return Some(DATA_MOVING.found(name, text));
    }
    let time = duration(moving.stalled_seconds as f64);
    Some(MOVE_STUCK.found(name, format!("{text}, without progress for {time}")))
}

/// Only a ready node reports this, so that stopping the whole mesh raises no finding.
fn without_replica(facts: Facts) -> Option<Finding> {
    let name = facts.name();
    let overview = facts.overview;
    if !facts.local.is_alone || overview.node.state != "ready" {
        return None;
    }
    if facts.local.needs_replica {
        let text = format!("{name} is alone and has min-copies = 2: tasks and values get no acks");
        return Some(ACKS_WAIT.found(name, text));
    }

    let is_gone = |member: &&Member| {
        ["dead", "left"].contains(&&*member.state)
            || member.standby.as_deref() == Some("unreachable")
    };
    let gone = facts.members.iter().filter(is_gone).map(|it| &it.name);
    // After a restart, only this node's disk remembers the former members.
    let gone = gone.chain(&overview.absent_disks).filter(|it| *it != name);
    let gone = Vec::from_iter(BTreeSet::from_iter(gone));
    let has_data = overview.tasks.queues > 0 || overview.kept.topics > 0;
    (has_data && !gone.is_empty()).then(|| {
        let gone = some_of(&gone);
        let text = format!("without {gone}, {name} acks tasks and values with a single copy");
        SINGLE_COPY.found(name, text)
    })
}

/// The findings about a disk that fails, is slow or nearly full, or has files set aside.
fn disk_findings(name: &str, disk: &Disk) -> Vec<Finding> {
    let mut found = Vec::new();
    let waited = disk.syncing_for_seconds;
    if let Some(error) = &disk.error {
        let (error, remedy) = error
            .rsplit_once("; ")
            .unwrap_or((error, DISK_FAILING.remedy));
        let text = format!("{name} cannot write to its disk: {error}");
        found.push(DISK_FAILING.found(name, text).advise(remedy));
    } else if waited >= STALLED_SECONDS {
        let text = format!("{name} has waited for its disk for {waited:.0} s");
        found.push(DISK_FAILING.found(name, text));
    } else if let Some(seconds) = disk.usual_sync_seconds.filter(|it| *it >= SLOW_SECONDS) {
        let text = format!("the disk of {name} takes {seconds:.1} s for a sync, and acks wait");
        found.push(DISK_SLOW.found(name, text));
    }

    let is_low = |free: &u64| *free < disk.file_bytes.max(MIN_FREE_BYTES);
    if let Some(free) = disk.free_bytes.filter(is_low) {
        let text = format!("the disk of {name} has only {} free", bytes(free));
        found.push(DISK_NEARLY_FULL.found(name, text));
    }

    if disk.set_aside_files > 0 {
        let files = counted(disk.set_aside_files, "damaged or stale file");
        found.push(FILE_SET_ASIDE.found(name, format!("{name} has {files} in its data-dir")));
    }
    found
}

/// One finding about all members whose absence, or return without data, may have cost data.
fn absence_finding(facts: Facts) -> Option<Finding> {
    let Overview {
        node,
        missing,
        absent_disks,
        ..
    } = facts.overview;

    let is_running = |name: &&String| {
        facts
            .members
            .iter()
            .filter(|it| it.state == "alive")
            .any(|it| it.name == **name && it.standby.as_deref() != Some("unreachable"))
    };
    let lost = absent_disks.iter().chain(&facts.local.emptied);
    let lost = Vec::from_iter(lost.filter(is_running).collect::<BTreeSet<_>>());
    let awaited: Vec<_> = missing.iter().filter(|it| !lost.contains(it)).collect();
    let away: Vec<_> = absent_disks
        .iter()
        .filter(|it| !lost.contains(it))
        .collect();
    // These members are not running again under the same name; their replacements may have other
    // names.
    let ended: Vec<_> = facts
        .local
        .emptied
        .iter()
        .filter(|it| !lost.contains(it))
        .collect();
    let sentence = |names: &[&String], before: &str, after: &str| {
        (!names.is_empty()).then(|| format!("{before}{}{after}", some_of(names)))
    };
    let texts = [
        sentence(&awaited, "data may be missing without ", ""),
        sentence(
            &lost,
            "",
            " returned without data that may have no other copy",
        ),
        sentence(&ended, "", " ended with data that may have no other copy"),
        sentence(&away, "the disks of ", " may have data that the mesh lacks")
            .filter(|_| awaited.is_empty()),
    ];

    let text = texts
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(", and ");
    if text.is_empty() {
        return outdated_folders(&facts.local.outdated)
            .or_else(|| empty_folders(&facts.local.replaced));
    }
    // A node that has met nobody cannot know whether its mesh has data. `node_alone` covers that
    // case.
    let awaits_seeds =
        !awaited.is_empty() && awaited.iter().all(|it| node.silent_seeds.contains(it));
    let kind = if missing.is_empty() {
        DATA_AT_RISK
    } else {
        DATA_MISSING
    };
    if awaits_seeds {
        if standby::is_alone(facts.members, node) {
            return None;
        }
        let finding = kind.found(ABSENT, format!("{text}, unless the mesh is new"));
        return Some(finding.advise("start these seeds, or run `zmesh doctor`"));
    }

    let finding = kind.found(ABSENT, text);
    let has_loss = !lost.is_empty() || !ended.is_empty();
    if awaited.is_empty() && has_loss {
        return Some(finding.advise("restore a backup, and run `zmesh accept-loss`"));
    }
    Some(finding)
}

fn outdated_folders(names: &[String]) -> Option<Finding> {
    (!names.is_empty()).then(|| {
        let text = format!("{} returned with outdated folders", some_of(names));
        DATA_AT_RISK.found(ABSENT, text).advise(
            "newer data may be lost: bring back their last folders or restore a backup, and run \
             `zmesh accept-loss`",
        )
    })
}

fn empty_folders(names: &[String]) -> Option<Finding> {
    (!names.is_empty()).then(|| {
        let text = format!("{} returned with an empty folder", some_of(names));
        DATA_AT_RISK.found(ABSENT, text).advise(
            "nothing is lost, unless it acked while all others were down: run `zmesh accept-loss`",
        )
    })
}
