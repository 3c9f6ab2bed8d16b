//! The kinds of events, and their names.

/// Every kind of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventKind {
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

    pub(crate) fn name(self) -> &'static str {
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
