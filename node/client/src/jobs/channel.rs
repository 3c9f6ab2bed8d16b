//! A worker's state on one connection.

use super::outcomes::Outcomes;
use super::{Registration, SYNC};
use crate::link::{Notice, Outbox, TICKS_PER_SECOND};

/// How long to wait for the answer to `$zmesh.sync`. At an edge, the answer needs the uplink, and
/// may never come.
const SYNC_TICKS: u32 = 5 * TICKS_PER_SECOND;

/// What a node knows of the worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Standing {
    #[default]
    Unknown,
    /// The worker has registered with this credit.
    Joined(usize),
    /// The worker has left, and has waited this many ticks for the jobs still in transit.
    Syncing(u32),
    /// The worker has left. No job arrives once the node has confirmed this many messages.
    Left(u64),
}

#[derive(Default)]
pub(super) struct Channel {
    /// The number of the connection, or 0 before it opens.
    pub(super) connection: u64,
    pub(super) standing: Standing,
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
        if !matches!(self.standing, Standing::Joined(_)) {
            return;
        }
        // These are shorter than the registration, so they are within the limits.
        if outbox.notice() != Notice::Leaving {
            (registration.leaving.iter()).for_each(|it| drop(outbox.send(it)));
        }
        self.standing = if outbox.has_notices() && outbox.send(&(SYNC, "1")).is_ok() {
            Standing::Syncing(0)
        } else {
            Standing::Left(outbox.sent())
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

    /// Whether the last job has arrived. Also true if the node is silent.
    pub(super) fn has_left(&self, outbox: &mut Outbox) -> bool {
        match self.standing {
            Standing::Unknown => true,
            Standing::Joined(_) => false,
            Standing::Syncing(_) => outbox.is_silent(),
            Standing::Left(count) => outbox.is_silent() || outbox.confirm(count),
        }
    }
}
