//! A worker's state on one connection.

use super::outcomes::Outcomes;
use super::{Registration, SYNC};
use crate::link::{Notice, Outbox, TICKS_PER_SECOND};

/// How long to wait for the answer to `$zmesh.sync`. At an edge, the answer needs the uplink, and
/// may never come.
const SYNC_TICKS: u32 = 5 * TICKS_PER_SECOND;

/// What a node knows of the worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Membership {
    #[default]
    Unknown,
    /// The worker has registered with this credit.
    Joined { credit: usize },
    /// The worker has left, and has waited this many ticks for the jobs still in transit.
    Syncing { ticks: u32 },
    /// The worker has left. No job arrives once the node has confirmed this many messages.
    Left { sent: u64 },
}

#[derive(Default)]
pub(super) struct Channel {
    /// The number of the connection, or 0 before it opens.
    pub(super) connection: u64,
    pub(super) membership: Membership,
    /// The message number of the first registration, until the node has read it.
    pub(super) registration: Option<u64>,
    /// How many jobs from this connection are waiting or running.
    pub(super) open: usize,
    pub(super) outcomes: Outcomes,
    /// Whether the connection was retired because its node may not reach the owners of the tasks.
    pub(super) is_cut_off: bool,
}

impl Channel {
    pub(super) fn new(credit: usize) -> Self {
        Self {
            outcomes: Outcomes::new(credit),
            ..Self::default()
        }
    }

    /// Tells the node to send no more jobs.
    pub(super) fn leave(&mut self, registration: &Registration, outbox: &mut Outbox) {
        if !matches!(self.membership, Membership::Joined { .. }) {
            return;
        }
        // These messages are shorter than the registration, so they are within the node's limits.
        if outbox.notice() != Notice::Leaving {
            for message in &registration.leaving {
                let _ = outbox.send(message);
            }
        }
        self.membership = if outbox.has_notices() && outbox.send(&(SYNC, "1")).is_ok() {
            Membership::Syncing { ticks: 0 }
        } else {
            Membership::Left {
                sent: outbox.sent(),
            }
        };
    }

    pub(super) fn note_synced(&mut self) {
        if let Membership::Syncing { .. } = self.membership {
            self.membership = Membership::Left { sent: 0 };
        }
    }

    pub(super) fn tick(&mut self, outbox: &Outbox) {
        self.membership = match self.membership {
            Membership::Syncing { ticks: SYNC_TICKS } => Membership::Left {
                sent: outbox.sent(),
            },
            Membership::Syncing { ticks } => Membership::Syncing { ticks: ticks + 1 },
            other => other,
        };
    }

    /// Whether the last job has arrived. Also true if the node is silent.
    pub(super) fn has_left(&self, outbox: &mut Outbox) -> bool {
        match self.membership {
            Membership::Unknown => true,
            Membership::Joined { .. } => false,
            Membership::Syncing { .. } => outbox.is_silent(),
            Membership::Left { sent } => outbox.is_silent() || outbox.confirm(sent),
        }
    }
}
