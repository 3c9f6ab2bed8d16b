//! The thread that takes a snapshot of the mesh every second, and at once if other data is needed.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result};

use super::INTERVAL;
use super::sample::{Sample, Selection};
use crate::address::Address;

/// The snapshots, and the channel that selects their data.
pub(super) struct Feed {
    pub(super) samples: Receiver<Result<Sample>>,
    selections: Sender<Selection>,
}

impl Feed {
    pub(super) fn start(node: &Address, selection: Selection) -> Result<Self> {
        let (send_sample, samples) = channel();
        let (selections, selected) = channel();
        let node = node.clone();
        thread::Builder::new()
            .name("samples".into())
            .spawn(move || poll_mesh(&node, selection, &selected, &send_sample))
            .context("cannot start a thread")?;
        Ok(Self {
            samples,
            selections,
        })
    }

    pub(super) fn select(&self, selection: Selection) {
        // If the thread has ended, the receiver of the snapshots reports it.
        let _ = self.selections.send(selection);
    }
}

/// Takes snapshots until the receiver has gone.
fn poll_mesh(
    node: &Address,
    mut selection: Selection,
    selected: &Receiver<Selection>,
    samples: &Sender<Result<Sample>>,
) {
    loop {
        let begun = Instant::now();
        if samples.send(Sample::take(node, &selection)).is_err() {
            return;
        }
        let left = INTERVAL.saturating_sub(begun.elapsed());
        match selected.recv_timeout(left) {
            // Only the last of several counts.
            Ok(new) => selection = selected.try_iter().last().unwrap_or(new),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
