//! What a worker has to do with one connection.

use super::outcomes::Outcomes;
use super::{Registration, SYNC};
use crate::link::{Notice, Outbox, TICKS_PER_SECOND};

/// At an edge, the answer to `$zmesh.sync` needs the uplink, and may never come.
const SYNC_TICKS: u32 = 5 * TICKS_PER_SECOND;

/// What a node knows of the worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Standing {
    #[default]
    Unknown,
    /// With this credit.
    Joined(usize),
    /// It has left, and has waited so many ticks for the jobs on their way.
    Syncing(u32),
    /// No job follows the receipt for the message of this number.
    Left(u64),
}

#[derive(Default)]
pub(super) struct Channel {
    /// The number of the connection, or 0 before it opens.
    pub(super) connection: u64,
    pub(super) standing: Standing,
    /// The number of its first registration, until the node has read that.
    pub(super) registration: Option<u64>,
    /// How many of its jobs wait or run.
    pub(super) open: usize,
    pub(super) outcomes: Outcomes,
    /// Whether it was retired because its node may not reach the owners of the tasks.
    pub(super) is_cut_off: bool,
}

impl Channel {
    pub(super) fn new(credit: usize) -> Self {
        Self {
            outcomes: Outcomes::new(credit),
            ..Self::default()
        }
    }

    /// Asks for no more jobs.
    pub(super) fn leave(&mut self, registration: &Registration, outbox: &mut Outbox) {
        if !matches!(self.standing, Standing::Joined(_)) {
            return;
        }
        // These are shorter than the registration, so they are within the limits.
        if outbox.notice() != Notice::Leaving {
            (registration.leaving.iter()).for_each(|it| drop(outbox.send(it)));
        }
        self.standing = match outbox.has_notices() && outbox.send(&(SYNC, "1")).is_ok() {
            true => Standing::Syncing(0),
            false => Standing::Left(outbox.sent()),
        };
    }

    pub(super) fn note_synced(&mut self) {
        if let Standing::Syncing(_) = self.standing {
            self.standing = Standing::Left(0);
        }
    }

    pub(super) fn tick(&mut self, outbox: &Outbox) {
        self.standing = match self.standing {
            Standing::Syncing(SYNC_TICKS) => Standing::Left(outbox.sent()),
            Standing::Syncing(ticks) => Standing::Syncing(ticks + 1),
            other => other,
        };
    }

    /// Whether the last job has arrived. A silent node is not waited for.
    pub(super) fn has_left(&self, outbox: &mut Outbox) -> bool {
        match self.standing {
            Standing::Unknown => true,
            Standing::Joined(_) => false,
            Standing::Syncing(_) => outbox.is_silent(),
            Standing::Left(count) => outbox.is_silent() || outbox.confirm(count),
        }
    }
}
