//! The timers of the topic rules.
//!
//! On each tick of the core (250 ms), a node notes which members are absent, forgets the rules that
//! have expired, and merges the rest again. None of these times is a setting.

use crate::mesh::Time;

/// The rules of an absent member, and a removed `keep` rule, still count for this long. Then values
/// without another rule are erased. A host can be repaired in this time. The wait must end, because
/// a replaced node may never return.
pub const RULES_REMEMBERED_FOR: Time = Time::from_secs(3600);

/// How often the log warns of a removed `keep` rule whose values are still stored.
pub(super) const REMOVED_RULE_WARN_EVERY: Time = Time::from_secs(600);
