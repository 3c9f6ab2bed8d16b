//! Tracks when the disk has forgotten a member or a loss, because `zmesh accept-loss` waits for it.

use crate::mesh::OwnLoss;

/// What the disk must remember of a loss, and how far the latest erasure has got.
#[derive(Debug, Default)]
pub(super) struct Erasure {
    /// `None` until the first review.
    own_loss: Option<OwnLoss>,
    progress: Progress,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Progress {
    Due,
    InBatch,
    #[default]
    Synced,
}

impl Erasure {
    pub(super) fn own_loss(&self) -> OwnLoss {
        self.own_loss.unwrap_or_default()
    }

    /// Returns whether the disk must now remember or forget a loss.
    pub(super) fn update_own_loss(&mut self, loss: OwnLoss) -> bool {
        let before = self.own_loss.replace(loss).unwrap_or(OwnLoss::Settled);
        let has_changed = match loss {
            OwnLoss::Undecided => before == OwnLoss::Reported,
            _ => loss != before,
        };
        if has_changed && loss == OwnLoss::Settled {
            self.begin();
        }
        has_changed
    }

    pub(super) fn begin(&mut self) {
        self.progress = Progress::Due;
    }

    pub(super) fn note_batch(&mut self) {
        if self.progress == Progress::Due {
            self.progress = Progress::InBatch;
        }
    }

    pub(super) fn handle_synced(&mut self) {
        if self.progress == Progress::InBatch {
            self.progress = Progress::Synced;
        }
    }

    pub(super) fn is_pending(&self) -> bool {
        self.progress != Progress::Synced
    }
}
