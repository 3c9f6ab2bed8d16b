//! The JSON types of the settings that differ between members.

use serde::{Deserialize, Serialize};

/// The part of `GET /api/v1/mesh` beside [`super::Mesh`]: the settings that differ between members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Differences {
    /// At most 32; those of topics come first.
    #[serde(default)]
    pub differences: Vec<Difference>,
}

/// A setting that differs between members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Difference {
    /// Its name in the configuration file, such as `keep` or `kept-size`.
    pub setting: String,
    /// The prefix of the topics, for a setting of `[[topic]]`.
    pub prefix: Option<String>,
    /// The name of the queue, for a setting of `[[work-queue]]`.
    pub queue: Option<String>,
    /// Each value with its members, the highest first.
    pub values: Vec<SettingValue>,
    /// The value that all nodes apply, for a setting of `[[topic]]`. Otherwise, each node applies
    /// its own.
    pub applies: Option<String>,
    /// When that value ends, if only absent members have it.
    pub ends_in_seconds: Option<u64>,
    /// A sentence for people, without a full stop.
    pub text: String,
}

/// One value of a setting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SettingValue {
    /// The value as in the configuration file; `none` if it is not set.
    pub value: String,
    /// The names of the members that have it, sorted.
    pub nodes: Vec<String>,
    /// Whether these members are dead or have left.
    pub absent: bool,
}
