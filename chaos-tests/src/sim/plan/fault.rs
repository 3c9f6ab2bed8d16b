//! The kinds of faults, and which of them a run has.

use std::time::Duration;

use clap::ValueEnum;

use crate::sim::Time;
use crate::sim::dice::Dice;

/// Kinds of faults. Each run has only some of them, because together they would hide each other's
/// effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum)]
pub enum Fault {
    /// A process is killed. Its host stays up.
    Kill,
    /// A host is lost without closing its connections.
    LoseHost,
    /// A process is paused (SIGSTOP, or a suspended virtual machine).
    Stall,
    /// A process runs slowly.
    Slow,
    /// A process's clock jumps ahead.
    ClockJump,
    /// A connection is reset.
    Reset,
    /// A pair of hosts cannot reach each other.
    CutPair,
    /// One direction between two hosts carries nothing.
    CutOneWay,
    /// A host is cut off from all others.
    Isolate,
    /// The hosts are split into two or three parts.
    Split,
    /// The hosts are split into two parts, but one host reaches both.
    Bridge,
    /// Some paths lose packets.
    Lossy,
    /// Some paths have a high latency and a low bandwidth.
    FarAway,
    /// A node joins.
    Join,
    /// A node leaves gracefully.
    Leave,
    /// A client connects, disconnects, or changes its subscriptions.
    Churn,
    /// A node drains while another one joins.
    DrainDuringJoin,
    /// The owner of a queue is paused until publishers resend, and killed later.
    PauseThenKill,
    /// The owner of a queue is cut off from all others, but not from its clients, and then lost.
    CutThenLose,
    /// All nodes of a zone die at once.
    LoseZone,
    /// All nodes die at once, or all but one.
    PowerFailure,
    /// All nodes drain at once.
    StopAll,
    /// The syncs of a disk take very long, or fail and are repeated.
    StallDisk,
    /// A disk fails for so long that its node withdraws.
    FailDisk,
    /// A firewall closes the link port of a running or a new node.
    ClosePort,
    /// Only one host reaches the others.
    Star,
    /// A node is paused, cut off or killed several times in a row.
    Flap,
    /// A host gets another address.
    NewAddress,
    /// One disk or all have little room left, or none.
    FillDisk,
    /// The wall clock of a host is set, while its node runs or restarts.
    WrongClock,
    /// A node reloads another `kept-size`.
    ChangeBudget,
}

impl Fault {
    /// The basic kinds, which any run can have.
    pub const ALL: [Self; 16] = [
        Self::Kill,
        Self::LoseHost,
        Self::Stall,
        Self::Slow,
        Self::ClockJump,
        Self::Reset,
        Self::CutPair,
        Self::CutOneWay,
        Self::Isolate,
        Self::Split,
        Self::Bridge,
        Self::Lossy,
        Self::FarAway,
        Self::Join,
        Self::Leave,
        Self::Churn,
    ];

    /// Whether it only changes settings, or lets nodes or clients join and leave gracefully.
    pub(super) fn is_orderly(self) -> bool {
        matches!(
            self,
            Self::Join | Self::Leave | Self::Churn | Self::DrainDuringJoin | Self::ChangeBudget
        )
    }
}

/// Random kinds of faults, with the mean time between two faults of each kind.
pub(super) fn draw_faults(dice: &mut Dice) -> Vec<(Fault, Time)> {
    let seconds = Duration::from_secs;
    let share = dice.pick(&[0.15, 0.3, 0.5]).unwrap_or(0.3);
    let mut faults = Vec::new();
    for fault in Fault::ALL {
        if dice.chance(share) {
            faults.push((fault, dice.time(seconds(3), seconds(40))));
        }
    }
    if dice.chance(0.1) {
        // Without failures, the manual allows few exceptions.
        faults.retain(|(fault, _)| fault.is_orderly());
    }
    faults
}
