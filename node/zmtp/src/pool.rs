//! Reuses the buffers of large messages. The allocator returns each of them to the system, so the
//! next one would cost a page fault every 4 KiB.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::BytesMut;

/// A budget that covers the large messages that are in flight at full speed.
pub const POOL_BYTES: usize = 32 << 20;

/// A buffer that was not reused for this long leaves the pool.
const KEPT_FOR: Duration = Duration::from_secs(5);

/// How many of the oldest buffers are checked. Messages mostly end in order.
const TRIED: usize = 8;

/// Buffers whose messages may be gone by now. The default pool keeps none.
///
/// Invariant: the buffers that are free or being filled are within the budget. Those of complete
/// messages can leave the pool, because the budgets of messages count them.
#[derive(Debug, Default)]
pub struct Pool {
    budget: usize,
    bytes: usize,
    /// Least recently used first.
    buffers: VecDeque<Kept>,
    now: Duration,
}

#[derive(Debug)]
struct Kept {
    /// An empty part of the buffer, which can claim all of it when the other parts are gone.
    handle: BytesMut,
    capacity: usize,
    used_at: Duration,
    filling: Weak<()>,
}

/// Held until the message in a buffer is complete. Otherwise, senders that stall could each keep a
/// large buffer of which only the start is counted.
#[derive(Debug)]
pub struct Filling(#[expect(dead_code, reason = "only its life matters")] Arc<()>);

impl Pool {
    /// Creates a pool of at most this many bytes.
    pub fn new(budget: usize) -> Self {
        Self {
            budget,
            ..Self::default()
        }
    }

    /// The size of all its buffers.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// A buffer for a message of this size, unless the pool has no room for one.
    pub fn take(&mut self, bytes: usize) -> Option<(BytesMut, Filling)> {
        let mut buffer = self.reuse(bytes).or_else(|| self.allocate(bytes))?;
        let capacity = buffer.capacity();
        let filling = Arc::new(());
        self.bytes += capacity;
        self.buffers.push_back(Kept {
            handle: buffer.split_off(capacity),
            capacity,
            used_at: self.now,
            filling: Arc::downgrade(&filling),
        });
        Some((buffer, Filling(filling)))
    }

    fn reuse(&mut self, bytes: usize) -> Option<BytesMut> {
        let capacity = capacity_for(bytes);
        let mut tried = self
            .buffers
            .iter_mut()
            .enumerate()
            .filter(|(_, kept)| kept.capacity == capacity)
            .take(TRIED);
        let at = tried.find_map(|(at, kept)| kept.handle.try_reclaim(capacity).then_some(at))?;
        self.remove(at)
    }

    fn allocate(&mut self, bytes: usize) -> Option<BytesMut> {
        let capacity = capacity_for(bytes);
        if capacity > self.budget / 3 {
            return None;
        }
        while self.bytes + capacity > self.budget {
            let mut oldest = self.buffers.iter_mut().take(TRIED);
            let free = oldest.position(|it| it.handle.try_reclaim(it.capacity))?;
            self.remove(free);
        }
        Some(BytesMut::with_capacity(capacity))
    }

    /// Drops the buffers that were not needed lately. Call it about every second.
    pub fn expire(&mut self, now: Duration) {
        self.now = now;
        self.buffers
            .retain(|it| now < it.used_at + KEPT_FOR || it.filling.strong_count() > 0);
        self.bytes = self.buffers.iter().map(|it| it.capacity).sum();
    }

    fn remove(&mut self, at: usize) -> Option<BytesMut> {
        let kept = self.buffers.remove(at)?;
        self.bytes -= kept.capacity;
        Some(kept.handle)
    }
}

/// Rounds a size up by at most a sixteenth, which no budget counts. Messages of similar sizes then
/// share buffers, and a read has room for the start of the next message.
fn capacity_for(bytes: usize) -> usize {
    let step = (1 << bytes.max(16).ilog2()) / 16;
    (bytes / step).saturating_add(1).saturating_mul(step)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: usize = 1 << 20;

    #[test]
    fn a_buffer_is_reused_only_when_its_message_is_gone() {
        let mut pool = Pool::new(8 * MESSAGE);
        let (mut buffer, _) = pool.take(MESSAGE).unwrap();
        buffer.resize(MESSAGE, 7);
        let (address, slice) = (buffer.as_ptr(), buffer.freeze().slice(5..9));
        assert!(pool.reuse(MESSAGE).is_none());
        drop(slice);
        assert!(pool.reuse(MESSAGE / 2).is_none());
        let (again, _) = pool.take(MESSAGE + 100).unwrap();
        assert_eq!((again.as_ptr(), again.len()), (address, 0));
        assert_eq!(again.capacity(), MESSAGE + MESSAGE / 16);
    }

    #[test]
    fn the_pool_stays_within_its_budget_and_counts_stalled_messages() {
        let mut pool = Pool::new(8 * MESSAGE);
        assert!(pool.take(3 * MESSAGE).is_none());
        let used = Vec::from_iter(std::iter::from_fn(|| pool.take(MESSAGE)));
        assert_eq!(used.len(), 7);
        drop(used);
        assert!(pool.take(2 * MESSAGE).is_some() && pool.bytes() <= 8 * MESSAGE);
        let (stalled, filling) = pool.take(MESSAGE).unwrap();
        pool.expire(KEPT_FOR);
        assert_eq!(pool.bytes(), stalled.capacity());
        drop(filling);
        pool.expire(KEPT_FOR);
        assert_eq!(pool.bytes(), 0);
    }
}
