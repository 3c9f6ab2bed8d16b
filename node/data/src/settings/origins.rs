//! Where the values in the rules for services and work queues come from.
//!
//! The rules of a [`NodeConfig`](super::NodeConfig) have all values filled in. The program that
//! reads the settings records here which of them the user has written, so that the node can show
//! that.

use std::collections::BTreeMap;

/// For each key that the user has set, the name of the rule that sets it.
pub type KeyOrigins = BTreeMap<&'static str, String>;

/// The origins of the values in all rules, by the names of these rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuleOrigins {
    /// For the `[[service]]` rules.
    pub services: BTreeMap<String, KeyOrigins>,
    /// For the `[[work-queue]]` rules.
    pub work_queues: BTreeMap<String, KeyOrigins>,
    /// The rules that use defaults where a wider rule has other values.
    pub incomplete: Vec<IncompleteRule>,
}

/// A rule that overrides settings of a wider rule with defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IncompleteRule {
    /// Identifies the rule, such as `work-queue mails`.
    pub subject: String,
    /// A sentence that names both rules and the settings.
    pub text: String,
}

impl IncompleteRule {
    /// Creates it from its fields.
    pub fn new(subject: String, text: String) -> Self {
        Self { subject, text }
    }
}
