//! Brings subscribers of topics with `keep` to the current values.

pub(super) mod catching_up;
pub(super) mod digest;
pub(super) mod latest;
pub(super) mod missed;
pub(super) mod reader;
pub(super) mod refresh;
pub(super) mod snapshots;
pub(super) mod stamps;
