//! A member's judgement of itself: whether it owns partitions, and if not, why.
//!
//! A member withdraws by clearing `ready`, which all versions understand. So all rings stay equal.

use alloc::vec;

use crate::member::Member;

/// The entry of [`Member::fields`]: one byte for the reason, and one for the returns.
const FIELD: u16 = 1;

/// Why a running member should own no data, from the mildest reason to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Standby {
    /// It has failed and returned several times.
    Flapping = 1,
    /// Its weight is 0.
    Weightless = 2,
    /// Its disk keeps failing.
    DiskFailing = 3,
    /// Its links or new connections fail.
    Unreachable = 4,
}

impl Standby {
    /// All reasons.
    pub const ALL: &[Self] = &[
        Self::Flapping,
        Self::Weightless,
        Self::DiskFailing,
        Self::Unreachable,
    ];

    /// Its name in reports and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Flapping => "flapping",
            Self::Weightless => "weight_0",
            Self::DiskFailing => "disk_failing",
            Self::Unreachable => "unreachable",
        }
    }

    /// Whether the member cannot store data, even if no other member can.
    pub fn is_failure(self) -> bool {
        self >= Self::DiskFailing
    }
}

/// What a member announces about its fitness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Role {
    /// Whether it owns partitions. It does so despite a reason if no member is fitter.
    pub owns: bool,
    /// Why it should not.
    pub reason: Option<Standby>,
    /// How often it has returned from a failure recently. The next process inherits this number.
    pub returns: u8,
}

impl Role {
    /// Creates a role.
    pub fn new(owns: bool, reason: Option<Standby>, returns: u8) -> Self {
        Self {
            owns,
            reason,
            returns,
        }
    }
}

impl Member {
    /// What it has announced.
    pub fn role(&self) -> Role {
        let byte = |at: usize| self.fields.get(&FIELD)?.get(at).copied();
        let mut reasons = Standby::ALL.iter().copied();
        Role {
            owns: self.ready && !self.leaving,
            reason: reasons.find(|it| Some(*it as u8) == byte(0)),
            returns: byte(1).unwrap_or(0),
        }
    }

    /// Why it has withdrawn as owner and replica, if it has.
    pub fn standby(&self) -> Option<Standby> {
        let role = self.role();
        role.reason.filter(|_| !role.owns)
    }

    /// Changes the role in this record. In a leaving member, `ready` has another meaning and stays.
    pub fn set_role(&mut self, role: Role) {
        if !self.leaving {
            self.ready = role.owns;
        }
        match (role.reason.map_or(0, |it| it as u8), role.returns) {
            (0, 0) => self.fields.remove(&FIELD),
            (reason, returns) => self.fields.insert(FIELD, vec![reason, returns]),
        };
    }
}
