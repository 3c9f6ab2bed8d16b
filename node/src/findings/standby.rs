//! Explains why a member should own no data.

use super::Kind;
use super::catalogue::{MEMBER_DISK_FAILING, MEMBER_FLAPPING, MEMBER_UNREACHABLE};
use crate::report::current::{Member, Node};

/// A human-readable explanation of why a member is on standby.
#[derive(Debug)]
pub struct Explanation {
    /// The member's state, and the reason for it.
    pub text: String,
    /// The finding, or `None` if the operator has chosen this state.
    pub kind: Option<&'static Kind>,
}

/// Returns `None` if the member has no reason to be on standby.
pub fn explain(member: &Member) -> Option<Explanation> {
    let (kind, why) = match member.standby.as_deref()? {
        "weight_0" => (None, "its weight is 0"),
        "flapping" => (
            Some(&MEMBER_FLAPPING),
            "it has failed and returned several times",
        ),
        "disk_failing" => (Some(&MEMBER_DISK_FAILING), "its disk keeps failing"),
        "unreachable" => (
            Some(&MEMBER_UNREACHABLE),
            "its links or new connections fail",
        ),
        // The member has a later version, and reports its own finding.
        newer => (None, newer),
    };

    let state = if member.in_view {
        "owns data only because no other member can"
    } else {
        "is on standby"
    };
    let text = format!("{} {state}: {why}", member.name);
    Some(Explanation { text, kind })
}

/// Whether a node knows no other member. Its view omits members on standby, so the member list is
/// checked too.
pub fn is_alone(members: &[Member], node: &Node) -> bool {
    node.view_size <= 1 && members.iter().all(|it| it.in_view || it.standby.is_none())
}
