//! Buffers uploads of unknown length: fragmented WebSocket messages, and chunked bodies. A ZMTP
//! frame starts with its length, so only uploads of known length can stream into their session.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};
use zmesh_core::memory::Usage;

use crate::zmtp::CloseReason;
use crate::zmtp::local::unread::{SMALL_BYTES, holding};

/// Memory is granted in blocks. The first block of each upload does not count against the budget.
const BLOCK_BYTES: usize = SMALL_BYTES;

/// While the budget is exhausted, each block must arrive within this time.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(3);

/// The memory of all uploads.
#[derive(Clone, Debug)]
pub(super) struct Uploads {
    budget: usize,
    blocks: Arc<Semaphore>,
    /// One upload at a time may exceed the budget. Otherwise all uploads could end up waiting for
    /// each other.
    overdraft: Arc<Semaphore>,
}

/// Invariant: each block after the first has a permit, or the upload has the overdraft.
pub(super) struct Upload {
    all: Uploads,
    blocks: Vec<(Vec<u8>, Option<OwnedSemaphorePermit>)>,
    overdraft: Option<OwnedSemaphorePermit>,
    length: usize,
    due_at: Instant,
}

impl Uploads {
    pub(super) fn new(budget: usize) -> Self {
        Self {
            budget,
            blocks: Arc::new(Semaphore::new(budget.div_ceil(BLOCK_BYTES))),
            overdraft: Arc::new(Semaphore::new(1)),
        }
    }

    pub(super) fn usage(&self) -> Usage {
        let free = self.blocks.available_permits() * BLOCK_BYTES;
        Usage::new("web_uploads", self.budget.saturating_sub(free), self.budget)
    }

    pub(super) fn begin(&self) -> Upload {
        Upload {
            all: self.clone(),
            blocks: Vec::new(),
            overdraft: None,
            length: 0,
            due_at: Instant::now() + BLOCK_TIMEOUT,
        }
    }
}

impl Upload {
    pub(super) fn len(&self) -> usize {
        self.length
    }

    /// Waits for the client. Fails if it stalls while the memory is used up.
    pub(super) async fn receive<F: Future>(&mut self, next: F) -> Result<F::Output, CloseReason> {
        let mut next = pin!(next);
        loop {
            match timeout_at(self.due_at, &mut next).await {
                Ok(received) => return Ok(received),
                Err(_) if self.blocks.len() > 1 && self.all.blocks.available_permits() == 0 => {
                    return Err(CloseReason::IncompleteMessage);
                }
                Err(_) => self.due_at = Instant::now() + BLOCK_TIMEOUT / 6,
            }
        }
    }

    /// Adds bytes, as soon as there is room.
    pub(super) async fn extend(&mut self, mut bytes: &[u8]) {
        self.length += bytes.len();
        while !bytes.is_empty() {
            match self.blocks.last_mut() {
                Some((block, _)) if block.len() < BLOCK_BYTES => {
                    let part;
                    (part, bytes) = bytes.split_at(bytes.len().min(BLOCK_BYTES - block.len()));
                    block.extend_from_slice(part);
                }
                _ => self.add_block().await,
            }
        }
    }

    async fn add_block(&mut self) {
        let mut permit = None;
        if !self.blocks.is_empty() && self.overdraft.is_none() {
            let Uploads {
                blocks, overdraft, ..
            } = self.all.clone();
            // Try without waiting first. Otherwise the scheduler could make a free block look
            // taken.
            permit = Arc::clone(&blocks).try_acquire_owned().ok();
            if permit.is_none() {
                tokio::select! {
                    block = blocks.acquire_owned() => permit = block.ok(),
                    overdraft = overdraft.acquire_owned() => self.overdraft = overdraft.ok(),
                }
            }
        }

        self.blocks.push((Vec::with_capacity(BLOCK_BYTES), permit));
        self.due_at = Instant::now() + BLOCK_TIMEOUT;
    }

    /// The blocks, in order. Each block frees its memory when the session has read it.
    pub(super) fn into_blocks(self) -> impl Iterator<Item = Bytes> {
        let blocks = self.blocks.into_iter();
        let overdraft = Arc::new(self.overdraft);
        blocks.map(move |(block, permit)| holding(block.into(), (permit, Arc::clone(&overdraft))))
    }
}
