//! The faults of trials, and the time in which a mesh must detect each.

use crate::sim::Time;
use crate::sim::faults::Absence;
use crate::sim::network::Firewall;

/// The single fault of a trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// A node hangs, is cut off, or is killed.
    Away(Absence),
    /// The same, four times.
    Flaps(Absence),
    /// A host is lost without closing its connections.
    LostHost,
    /// The link port of a running node is closed.
    Closed(Firewall),
    /// A node starts with a closed link port.
    JoinsClosed(Firewall),
    /// No write to a disk succeeds.
    FailingDisk,
    /// Two nodes cannot reach each other.
    CutPair,
    /// One direction between two nodes carries nothing.
    CutOneWay,
    /// Only one node reaches the others.
    OnlyBridge,
    /// The relay of two nodes is killed.
    LostRelay,
    /// A host gets another address.
    NewAddress,
    /// A disk has no room for new data.
    FullDisk,
}

impl Defect {
    /// All of them. Seeds take them in turn.
    pub const ALL: [Self; 18] = [
        Self::Away(Absence::Pause),
        Self::Away(Absence::Cut),
        Self::Away(Absence::Crash),
        Self::Flaps(Absence::Pause),
        Self::Flaps(Absence::Cut),
        Self::Flaps(Absence::Crash),
        Self::LostHost,
        Self::Closed(Firewall::Drop),
        Self::Closed(Firewall::Reject),
        Self::JoinsClosed(Firewall::Drop),
        Self::JoinsClosed(Firewall::Reject),
        Self::FailingDisk,
        Self::CutPair,
        Self::CutOneWay,
        Self::OnlyBridge,
        Self::LostRelay,
        Self::NewAddress,
        Self::FullDisk,
    ];

    /// The fault in the trial of a seed.
    pub fn of_seed(seed: u64) -> Self {
        Self::ALL[(seed % Self::ALL.len() as u64) as usize]
    }

    /// The time in which all healthy nodes must have detected it, on a network without latency.
    pub fn bound(self) -> Time {
        Time::from_secs(match self {
            Self::FailingDisk => 12,
            Self::Flaps(_) | Self::NewAddress => 10,
            _ => 5,
        })
    }

    /// Whether it takes a node out. Otherwise, the operations of all nodes are judged.
    pub(super) fn has_bad_node(self) -> bool {
        !matches!(
            self,
            Self::CutPair | Self::CutOneWay | Self::OnlyBridge | Self::NewAddress
        )
    }
}
