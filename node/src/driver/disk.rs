//! Carries batches from the core to the disk thread, and reports their syncs.

use std::rc::Rc;

use tokio::sync::Notify;
use zmesh_core::disk::Rows;

use super::Hub;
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

impl Hub {
    /// Passes the stored rows to the core. It must not have met other nodes yet.
    pub(crate) fn open_disk(&self, rows: Rows) {
        self.input(|core, now| core.open_disk(rows, now));
    }

    pub(crate) fn disk_report(&self) -> Option<report::Disk> {
        self.storage.as_ref().map(|it| it.writer.report())
    }
}

/// Writes batches for as long as the node runs. Changes accumulate while one is being written.
pub(crate) async fn store(hub: Rc<Hub>) {
    let Some(Storage { writer, due }) = &hub.storage else {
        return;
    };
    loop {
        due.notified().await;
        let mut next = hub.input(|core, now| core.take_batch(now));
        while let Some(batch) = next {
            let Some(written) = writer.write(batch).await else {
                return tracing::error!("the disk thread has ended: this is a bug");
            };
            next = hub.input(|core, now| {
                if written.is_full {
                    return core.handle_full(written.room_bytes, now);
                }
                core.handle_room(written.room_bytes);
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
            "some members have not returned: until they do, their tasks and values may be \
             missing, and finished tasks may be delivered again"
        );
    }
    tracing::info!(tasks, topics, "restoring from the disk");
}
