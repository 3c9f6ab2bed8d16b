//! Explains why a member should own no data.

use crate::report::current::{Member, Mesh, Node};

/// A member's reason, for people.
#[derive(Debug)]
pub struct Explanation {
    /// Its state and the reason.
    pub text: String,
    /// What an operator can do.
    pub remedy: &'static str,
    /// How bad it is.
    pub severity: Severity,
}

/// How bad a reason is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// An operator wants it.
    Intended,
    /// It ends by itself.
    Passing,
    /// It needs a repair.
    Failure,
}

/// Returns `None` for a member without a reason.
pub fn explain(member: &Member) -> Option<Explanation> {
    let (severity, why, remedy) = match member.standby.as_deref()? {
        "weight_0" => (
            Severity::Intended,
            "its weight is 0",
            "if it should own data, start it with a higher --weight",
        ),
        "flapping" => (
            Severity::Passing,
            "it has failed and returned several times",
            "check its host and its network; it owns data again within 30 s",
        ),
        "disk_failing" => (
            Severity::Failure,
            "its disk keeps failing",
            "free some space, or repair the disk",
        ),
        "unreachable" => (
            Severity::Failure,
            "all its incoming or outgoing links fail",
            "open the link ports in the firewall, and check its --bind, --advertise and MTU",
        ),
        newer => (Severity::Failure, newer, "see its log"),
    };
    let state = match member.in_view {
        true => "owns data only because no other member can",
        false => "is on standby",
    };
    Some(Explanation {
        text: format!("{} {state}: {why}", member.name),
        remedy,
        severity,
    })
}

/// Whether a node knows no other member. Its view lacks those on standby.
pub fn is_alone(mesh: &Mesh, node: &Node) -> bool {
    node.view_size <= 1
        && mesh
            .members
            .iter()
            .all(|it| it.in_view || it.standby.is_none())
}
