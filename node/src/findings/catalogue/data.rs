//! The findings about last values, disks and missing data.

use super::members::SPLIT;
use crate::findings::Level::{Critical, Minor, Warning};
use crate::findings::{About, Kind};

pub const VALUES_NEARLY_FULL: Kind = Kind::new("values_nearly_full", Minor, "values")
    .says(
        "Last values almost fill their memory",
        "raise kept-size, or set keep-for",
    )
    .ticket("ZmeshValuesFillingUp", 600);
pub const VALUES_OVER_LIMIT: Kind = Kind::new("values_over_limit", Warning, "copies")
    .says(
        "Last values exceed their memory",
        "raise kept-size, or add a node",
    )
    .ticket("ZmeshValuesFillingUp", 600);
pub const VALUES_LACK_MEMORY: Kind = Kind::new("values_lack_memory", Critical, "copies")
    .says(
        "A node lacks the memory for last values that it should have",
        "give it more memory, or add a node",
    )
    .pages("ZmeshValuesLackMemory", 60);
pub const WRITES_SLOWED: Kind = Kind::new("writes_slowed", Warning, "slow")
    .says(
        "A node slows the acked writes of the mesh, because their keys fill its memory",
        "give it more memory",
    )
    .ticket("ZmeshWritesSlowed", 300);
pub const TOMBSTONES_DROPPED: Kind = Kind::new("tombstones_dropped", Minor, "values")
    .says(
        "A node forgets deletions of last values early",
        "raise kept-size, or let values expire with keep-for instead of deleting them",
    )
    .ticket("ZmeshTombstonesDropped", 0);
pub const NO_ROOM_AFTER_LOSS: Kind = Kind::new("no_room_after_loss", Warning, "copies")
    .about(About::Member)
    .says(
        "Tasks or last values would not fit after the loss of a node",
        "raise tasks-budget or kept-size, enlarge the disk, or add a node",
    )
    .in_promql("ZmeshNoRoomAfterLoss");
pub const DATA_MISSING: Kind = Kind::new("data_missing", Critical, "copies")
    .about(About::Mesh)
    .says(
        "Tasks or last values may be missing",
        "bring the members back with their disks. Only if these are gone for good, restore a \
         backup and run `zmesh accept-loss`",
    )
    .pages("ZmeshDataMissing", 60)
    // The smaller side of each network partition lacks data. ZmeshViewsDisagree pages for that.
    .unless("on (job, cluster, edge) zmesh:views > 1");
pub const DATA_AT_RISK: Kind = Kind::new("data_at_risk", Warning, "copies")
    .about(About::Mesh)
    .says(
        "Absent disks may have data that the mesh lacks",
        "bring the members back with their disks. Only if these are gone for good, restore a \
         backup and run `zmesh accept-loss` and `zmesh forget`",
    )
    .ticket("ZmeshDataAtRisk", 300);
pub const DATA_MOVING: Kind = Kind::new("data_moving", Warning, "copies")
    .says(
        "Tasks or last values are being copied to a new owner or replica",
        "wait for the end before you stop another node",
    )
    .ticket("ZmeshMoveStuck", 3600);
pub const MOVE_STUCK: Kind = Kind::new("move_stuck", Warning, "copies")
    .says(
        "A move of tasks or last values makes no progress",
        "check the links, disks and memory of the other nodes, and keep this one running",
    )
    .ticket("ZmeshMoveStuck", 0);
pub const SINGLE_COPY: Kind = Kind::new("single_copy", Minor, "copies")
    .says(
        "A node acks with a single copy, because the other members are gone",
        "bring a member back, or run `zmesh forget` for each if the node should stay alone",
    )
    // The delay is longer than a reboot of the other host in a mesh of two nodes.
    .ticket("ZmeshSingleCopy", 900);
pub const ACKS_WAIT: Kind = Kind::new("acks_wait", Critical, "copies")
    .says(
        "A node acks no tasks and last values, because no other can have a replica",
        "start or reconnect another node, or set min-copies = 1 and reload",
    )
    .pages("ZmeshAcksWait", 120)
    .unless(SPLIT);
pub const DISK_FAILING: Kind = Kind::new("disk_failing", Critical, "disks")
    .says(
        "A disk fails or hangs",
        "free some space or repair the disk, or stop the node",
    )
    .pages("ZmeshDiskFails", 0);
pub const DISK_SLOW: Kind = Kind::new("disk_slow", Warning, "disks")
    .says(
        "A slow disk delays the acks of the whole mesh",
        "give the node a faster disk, or drain it",
    )
    .ticket("ZmeshDiskSlow", 120);
pub const DISK_NEARLY_FULL: Kind = Kind::new("disk_nearly_full", Warning, "disks")
    .says(
        "A disk is almost full",
        "free some space, or finish or purge tasks",
    )
    .ticket("ZmeshDiskFillingUp", 600);
pub const FILE_SET_ASIDE: Kind = Kind::new("file_set_aside", Warning, "disks")
    .says(
        "A data folder has damaged or stale files",
        "the log says why they were set aside; then remove them",
    )
    .ticket("ZmeshFileSetAside", 0);
pub const NO_DATA_DIR: Kind = Kind::new("no_data_dir", Warning, "disks")
    .says(
        "A node has no disk, although others have one",
        "give it a data-dir",
    )
    .ticket("ZmeshNoDataDir", 900);
