//! The JSON types of `/api/v1/settings`.

use serde::{Deserialize, Serialize};

/// `GET /api/v1/settings?name=NAME`: the settings that a node applies to a queue, group or service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EffectiveSettings {
    /// The node that has answered.
    pub node: String,
    /// The edition of its settings.
    pub edition: u8,
    /// Every key of the rule.
    pub settings: Vec<EffectiveSetting>,
}

/// The value of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EffectiveSetting {
    /// The key, such as `attempts`.
    pub key: String,
    /// The value as in the settings file, or `none`.
    pub value: String,
    /// The rule that the value comes from, such as `prefix = "img."`. Unset for a default.
    pub rule: Option<String>,
}
