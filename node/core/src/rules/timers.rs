//! The timers of the topic rules.
//!
//! On each tick of the core (250 ms), a node notes which members are absent, forgets the rules that
//! have expired, and merges the rest again. None of these times is a setting. A rule expires
//! after [`RULES_REMEMBERED_FOR`] (an hour), which `settings` defines, because `values` needs it.

use crate::mesh::Time;
pub use crate::settings::RULES_REMEMBERED_FOR;

/// How often the log warns of a removed `keep` rule whose values are still stored.
pub(super) const REMOVED_RULE_WARN_EVERY: Time = Time::from_secs(600);
