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
    /// Such as `attempts`.
    pub key: String,
    /// As in the settings file, or `none`.
    pub value: String,
    /// The rule that it comes from, such as `prefix = "img."`. A default has none.
    pub rule: Option<String>,
}
