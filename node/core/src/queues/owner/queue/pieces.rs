//! Cuts a hand-off into pieces. The due tasks come first, because the next owner delivers no new
//! task before them. Delayed tasks and dead letters follow.

use super::replicated::ReplicatedCopy;
use crate::names::groups::GROUP;
use crate::queues::context::Context;
use crate::queues::copy::{Read, Reader, State, Store, Task};
use crate::queues::timers::HANDOFF_DUE_WITHIN;
use crate::wire::queues::TaskId;

/// **Invariant:** each task behind the reader is in an earlier piece, or in `postponed`. The last
/// piece follows all postponed tasks.
#[derive(Debug)]
pub(super) struct Pieces {
    reader: Reader,
    postponed: Vec<TaskId>,
    /// The index of the next postponed task, once the reader has ended.
    next: Option<usize>,
    /// Whether the postponed tasks that are left are sorted by the time at which they are due.
    is_sorted: bool,
}

/// A place in a hand-off, from which its pieces can be repeated.
#[derive(Debug)]
pub(super) struct Place {
    reader: Reader,
    postponed: usize,
    next: Option<usize>,
}

impl Pieces {
    pub(super) fn new(reader: Reader) -> Self {
        Self {
            reader,
            postponed: Vec::new(),
            next: None,
            is_sorted: false,
        }
    }

    pub(super) fn reader(&self) -> &Reader {
        &self.reader
    }

    /// The tasks of the pieces to come, in their order.
    pub(super) fn unread<'a>(
        &'a self,
        store: &'a Store,
    ) -> impl Iterator<Item = (TaskId, &'a Task)> {
        let postponed = self.postponed[self.next.unwrap_or(0)..]
            .iter()
            .filter_map(|id| Some((*id, store.get(*id)?)));
        self.reader.unread_tasks(store).chain(postponed)
    }

    /// Whether only postponed tasks are left.
    pub(super) fn has_read_due(&self) -> bool {
        self.next.is_some()
    }

    /// Sorts the postponed tasks that are left by the time at which they are due, with dead letters
    /// last. Earlier places become invalid, so all pieces must be acked.
    pub(super) fn sort_postponed(&mut self, store: &Store) {
        if !self.is_sorted
            && let Some(next) = self.next
        {
            let is_dead = |id| store.state(id) == Some(State::Dead);
            let left = &mut self.postponed[next..];
            left.sort_by_cached_key(|id| (is_dead(*id), store.notes().of(*id).due_at));
            self.is_sorted = true;
        }
    }

    /// Whether the next piece begins with a postponed task that workers cannot use yet.
    pub(super) fn can_wait(&self, context: &Context, copy: &ReplicatedCopy) -> bool {
        let mut unread = self.unread(copy.store());
        self.has_read_due()
            && unread
                .next()
                .is_some_and(|(id, _)| can_wait(context, copy, id))
    }

    pub(super) fn place(&self) -> Place {
        Place {
            reader: self.reader.clone(),
            postponed: self.postponed.len(),
            next: self.next,
        }
    }

    pub(super) fn rewind(&mut self, place: Place) {
        self.reader = place.reader;
        self.postponed.truncate(place.postponed);
        self.next = place.next;
        self.is_sorted &= self.next.is_some();
    }

    /// Reads the next piece of a hand-off. If the queue needs several pieces, tasks that can wait
    /// are postponed until all others have been read.
    pub(super) fn read(&mut self, context: &Context, copy: &ReplicatedCopy) -> Read {
        let content = copy.content();
        let bytes = context.limits.piece_bytes();
        let now = context.now;
        if let Some(next) = &mut self.next {
            let (read, count) = Read::of_listed(content, &self.postponed[*next..], bytes, now);
            *next += count;
            return read;
        }

        let is_large = copy.store().bytes() > bytes;
        let postpones = |id| {
            let waits = is_large && can_wait(context, copy, id);
            if waits {
                self.postponed.push(id);
            }
            waits
        };
        let mut read = self.reader.read_except(content, bytes, postpones, now);
        if read.is_last && !self.postponed.is_empty() {
            self.next = Some(0);
            read.is_last = false;
        }
        read
    }
}

/// Whether later tasks may overtake this one, because it is dead or not due soon. The messages of
/// groups and the tasks of edges keep their places, because their order has further rules.
fn can_wait(context: &Context, copy: &ReplicatedCopy, id: TaskId) -> bool {
    if copy.name().starts_with(GROUP) || context.local.is_some() {
        return false;
    }
    let due_at = copy.store().notes().of(id).due_at;
    let is_due_later = due_at.is_some_and(|at| at > context.now + HANDOFF_DUE_WITHIN);
    is_due_later || copy.store().state(id) == Some(State::Dead)
}
