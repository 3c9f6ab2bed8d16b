//! The one definition of health: the catalogue of findings, and the rules that raise them.
//!
//! A node computes its own findings (`of_node`) and exports them as a metric. Any node or tool can
//! merge the findings of all nodes, and add those that need several nodes ([`of_mesh`]) or two
//! snapshots ([`between`]).

pub mod catalogue;
mod changes;
#[cfg(test)]
mod counters;
pub(crate) mod drops;
mod facts;
mod kind;
mod mesh;
mod mute;
mod node;
pub mod standby;
#[cfg(test)]
mod tests;
pub mod words;

pub(crate) use zmesh_data::refusals::Refusal;

pub use self::changes::{between, dropped_between, lasting};
pub(crate) use self::facts::{Configured, Facts, Local, QueueDrops, Signal};
pub use self::kind::{About, Alert, Entry, Kind, Severity, Source};
pub use self::mesh::{by_view, living, of_mesh, overviews, shown, sort};
pub use self::mute::{Mute, MuteError};
pub(crate) use self::node::{CERTIFICATE_NOTICE, edge_name, of_node};
pub use crate::report::current::{Finding, Level};
