//! Carries batches from the core to the disk thread, and tells the core when they are synced.

use std::rc::Rc;

use tokio::sync::{Notify, oneshot};
use zmesh_core::disk::Rows;

use super::Driver;
use super::turn::USUAL_TURN;
use crate::disk::Writer;
use crate::report;

/// The disk of a node, as the data thread sees it.
pub(crate) struct Storage {
    writer: Writer,
    /// Notified when the core has a batch.
    pub(super) due: Notify,
}

impl Storage {
    pub(crate) fn new(writer: Writer) -> Self {
        let due = Notify::new();
        Self { writer, due }
    }
}

impl Driver {
    /// Passes the stored rows to the core. Call this before the core meets any other node.
    pub(crate) fn open_disk(&self, rows: Rows) {
        self.input(|core, now| core.open_disk(rows, now));
    }

    /// Asks the disk thread to verify its files now, if this node stops with the only copy of its
    /// data on its disk.
    pub fn verify_last_disk(&self) -> Option<oneshot::Receiver<()>> {
        if !self.read(|core| core.mesh().stops_on_disk()) {
            return None;
        }
        self.storage.as_ref()?.writer.verify()
    }

    /// Tells the core whether the disk has lost data that was already synced. Returns `true` if so.
    pub fn update_disk_loss(&self) -> bool {
        let is_lost = self.storage.iter().any(|it| *it.writer.loss().borrow());
        self.input(|core, now| core.handle_disk_loss(is_lost, now));
        is_lost
    }

    pub fn disk_report(&self) -> Option<report::Disk> {
        self.storage.as_ref().map(|it| it.writer.report())
    }
}

/// Serves the disk for as long as the node runs.
pub(crate) async fn store(driver: Rc<Driver>) {
    let Some(Storage { writer, due }) = &driver.storage else {
        return;
    };
    tokio::join!(
        write_batches(&driver, writer, due),
        follow_progress(&driver, writer),
        follow_loss(&driver, writer)
    );
}

async fn follow_progress(driver: &Driver, writer: &Writer) {
    let mut progress = writer.progress();
    while progress.changed().await.is_ok() {
        driver.input(|core, now| core.handle_disk_progress(now));
    }
}

async fn follow_loss(driver: &Driver, writer: &Writer) {
    let mut loss = writer.loss();
    while loss.changed().await.is_ok() {
        driver.update_disk_loss();
    }
}

/// Writes one batch at a time. Changes accumulate in the core while a batch is being written.
async fn write_batches(driver: &Driver, writer: &Writer, due: &Notify) {
    let mut was_long = false;
    loop {
        due.notified().await;
        if was_long {
            // Let the acks of the last batch go out, and new requests come in, before the next
            // batch is built.
            tokio::task::yield_now().await;
        }

        let start = driver.now();
        let mut next = driver.input(|core, now| core.take_batch(now));
        was_long = driver.now() >= start + USUAL_TURN;
        while let Some(batch) = next {
            let Some(written) = writer.write(batch).await else {
                return tracing::error!("the disk thread has ended: this is a bug");
            };
            next = driver.input(|core, now| {
                if written.is_full {
                    return core.handle_full(written.room_bytes, now);
                }
                core.handle_room(written.room_bytes);
                if let Some(free_bytes) = written.free_bytes {
                    core.handle_space(written.room_bytes, free_bytes);
                }
                core.handle_synced(now);
                None
            });
        }
    }
}

pub(super) fn log_restoring(tasks: usize, topics: usize, missing: &[String]) {
    if !missing.is_empty() {
        tracing::warn!(
            missing = ?missing.join(", "),
            "some members have not returned: `zmesh check` tells whether tasks and values may be \
             missing without them. Finished tasks may be delivered again"
        );
    }
    tracing::info!(tasks, topics, "restoring from the disk");
}
