//! Makes sure that subscribers of topics with `keep` get the current last values, both when they
//! subscribe and after they have missed messages.

pub(super) mod catching_up;
pub(super) mod digest;
pub(super) mod latest;
pub(super) mod missed;
pub(super) mod reader;
pub(super) mod refresh;
pub(super) mod snapshots;
pub(super) mod stamps;
