//! The JSON type of an event, and the kinds of events.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// One event. This is also the second frame of messages on the topics `$zmesh.event.…`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// The kind of event, such as `member.dead`. The topic of the event's message is
    /// `$zmesh.event.` followed by this name.
    pub event: String,
    /// The node that saw it.
    pub node: String,
    /// The event's sequence number at that node, counted from the node's start.
    pub seq: u64,
    /// When the event happened, in milliseconds since 1970 by that node's clock.
    pub at_ms: u64,
    /// What it is about: the name of a member, or the address of a client.
    pub subject: String,
    /// A sentence for people.
    pub text: String,
    /// Further details, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, String>,
}

/// Every kind of event.
#[doc(hidden)]
#[non_exhaustive]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    MemberDiscovered,
    MemberRestarted,
    MemberSuspected,
    MemberAlive,
    MemberDead,
    MemberLeft,
    OwnerMoved,
    LinkUp,
    LinkDown,
    SlowFull,
    SlowRelieved,
    SlowDisconnected,
    NodeReady,
    NodeReloaded,
    NodeLeaving,
    SettingsDiffer,
    SettingsAgree,
    EdgeOnline,
    EdgeOffline,
    EdgeDuplicate,
}

impl EventKind {
    /// Every kind with its name: what follows `$zmesh.event.` in its topic.
    pub(crate) const ALL: [(&'static str, Self); 20] = [
        ("member.discovered", Self::MemberDiscovered),
        ("member.restarted", Self::MemberRestarted),
        ("member.suspected", Self::MemberSuspected),
        ("member.alive", Self::MemberAlive),
        ("member.dead", Self::MemberDead),
        ("member.left", Self::MemberLeft),
        ("owner.moved", Self::OwnerMoved),
        ("link.up", Self::LinkUp),
        ("link.down", Self::LinkDown),
        ("slow.full", Self::SlowFull),
        ("slow.relieved", Self::SlowRelieved),
        ("slow.disconnected", Self::SlowDisconnected),
        ("node.ready", Self::NodeReady),
        ("node.reloaded", Self::NodeReloaded),
        ("node.leaving", Self::NodeLeaving),
        ("settings.differ", Self::SettingsDiffer),
        ("settings.agree", Self::SettingsAgree),
        ("edge.online", Self::EdgeOnline),
        ("edge.offline", Self::EdgeOffline),
        ("edge.duplicate", Self::EdgeDuplicate),
    ];

    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].0
    }

    /// Whether it is logged as a warning.
    pub(crate) fn is_warning(self) -> bool {
        matches!(
            self,
            Self::MemberDead
                | Self::SlowFull
                | Self::SlowDisconnected
                | Self::SettingsDiffer
                | Self::EdgeDuplicate
        )
    }
}
