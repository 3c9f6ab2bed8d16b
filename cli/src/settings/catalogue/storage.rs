//! Settings for the copies of tasks and last values.

use super::{DATA_DIR, IDENTITY, Setting, number, text};

pub(super) const FOLDER: Setting = Setting {
    name: DATA_DIR,
    value_name: "FOLDER",
    help: "Store tasks and last values in this folder (default: only in memory)",
    details: "An empty value counts as unset. See [disks](disks.md).",
    heading: IDENTITY,
    repeated: false,
    apply: |s, given| given.optional_path().map(|it| s.node.data_dir = it),
    show: |s| text(&s.node.data_dir.as_ref()?.to_string_lossy()),
};

pub(super) const MIN_COPIES: Setting = Setting {
    name: "min-copies",
    value_name: "1|2",
    help: "With 2, a node that is alone acks neither tasks nor last values; set it on all nodes",
    details: "A node is [alone](concepts.md#minimum-copies) if it can reach no other member. It \
              then holds its acks back until a second node has the data.",
    heading: IDENTITY,
    repeated: false,
    apply: |s, given| {
        let remedy = "must be 1 (a node may ack alone) or 2 (acks wait for a replica)";
        let copies = given.number(1..=2).map_err(|_| remedy.to_string());
        copies.map(|it| s.node.min_copies = it as u8)
    },
    show: |s| number(s.node.min_copies),
};
