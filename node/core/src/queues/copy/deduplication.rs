//! Deduplicates pushes and messages for groups by their idempotency keys, which the code also calls
//! message ids. Tasks with the same key count as one: a copy of the queue keeps one of them, and
//! all are finished when any is done.
//!
//! A task belongs to a key only while this module lists it, whatever key its body contains. That is
//! because a publisher may reuse the key for another message after two minutes.
//!
//! If a client sends a message on both sides of a network partition, the two tasks meet only when
//! the partition heals. So expired keys are retained (*held*) meanwhile. Such a key matches no new
//! message, only an equal key of about the same age from another copy.

use std::collections::BTreeSet;

use smallvec::SmallVec;
use zmesh_zmtp::frames::frames;

use super::index::Index;
use super::sharded::Sharded;
use crate::copies::{KEY_LIFETIME, KeyCursor, KeyOrder};
use crate::mesh::Time;
use crate::pubsub::{Mark, marked};
use crate::queues::timers::{MESSAGE_ID_CLOCK_OFFSET, SAME_MESSAGE_WITHIN};
use crate::wire::queues::{MessageId, TaskId};

/// How many tasks are listed at most under one idempotency key. A key gets several tasks only if a
/// resend reaches an owner that lacks the first task, such as on the other side of a network
/// partition.
const MAX_TASKS: usize = 64;

/// During a network partition, a node retains expired idempotency keys, but only while it has at
/// most this many keys. The limit is needed, because a host that is lost for good looks like a
/// partition that never ends.
pub(super) const MAX_HELD_KEYS: usize = 100_000;

/// How many expired idempotency keys a queue removes from memory at a time. Expired keys that still
/// await removal do not make a new message a duplicate.
const MAX_EXPIRED: usize = 20_000;

/// The idempotency keys of a queue's recent messages, each with the tasks that were created under
/// it.
#[derive(Debug, Default)]
pub(in crate::queues) struct Deduplication {
    ids: Sharded<Tasks>,
    keys: Index<u128>,
    /// The idempotency keys under which more than one task was created.
    shared: BTreeSet<u128>,
    /// The idempotency keys, oldest first. A key that a client has reused can be listed several
    /// times.
    by_age: KeyOrder<u128>,
    /// The idempotency keys that were first seen up to this time have expired.
    expired: Time,
    held_until: Time,
}

#[derive(Debug, Default)]
struct Tasks {
    tasks: SmallVec<TaskId, 1>,
    created: Time,
}

/// The idempotency key in the body of a message that was published to a group, if it has one.
pub(in crate::queues) fn key_in(body: &[u8]) -> Option<u128> {
    let (_, first) = frames(body, 0..body.len()).next()?;
    match marked(body.get(first)?)? {
        (Mark::Acked(key), _) => Some(key),
        _ => None,
    }
}

fn age_ms(created: Time, now: Time) -> u32 {
    (now + MESSAGE_ID_CLOCK_OFFSET)
        .saturating_sub(created)
        .min(MESSAGE_ID_CLOCK_OFFSET)
        .as_millis() as u32
}

impl MessageId {
    /// Links the idempotency key of a message that has just arrived to the task that the message
    /// has become.
    pub(in crate::queues) fn new(key: u128, task: TaskId) -> Self {
        Self {
            key,
            age_ms: 0,
            is_closed: false,
            tasks: vec![task],
        }
    }
}

impl Deduplication {
    pub(super) fn len(&self) -> usize {
        self.by_age.len()
    }

    pub(in crate::queues) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// The idempotency key under which a task was created, if it is still remembered.
    pub(super) fn key_of(&self, task: TaskId) -> Option<u128> {
        self.keys.get(task)
    }

    /// The tasks that were created under this idempotency key.
    pub(in crate::queues) fn tasks(&self, key: u128) -> &[TaskId] {
        self.ids.get(key).map_or(&[], |it| &it.tasks)
    }

    /// Whether this idempotency key is known, and had not expired at the last call of
    /// [`Self::expire`]. A new message with the key is then a resend.
    pub(in crate::queues) fn is_recent(&self, key: u128) -> bool {
        self.ids
            .get(key)
            .is_some_and(|it| it.created > self.expired)
    }

    /// Adds an idempotency key with its tasks, or only the tasks if the key is known. A new key
    /// keeps the age that `other` states, so moving between nodes does not extend its life.
    pub(in crate::queues) fn merge(&mut self, other: &MessageId, now: Time) {
        let created = now + MESSAGE_ID_CLOCK_OFFSET - Time::from_millis(other.age_ms.into());
        let is_old = |created: Time| created + KEY_LIFETIME <= now + MESSAGE_ID_CLOCK_OFFSET;
        // Ignore an idempotency key whose stated age is exactly one of these limits. The sending
        // node may have capped the age there, so the real age is unknown.
        let is_unknown = [KEY_LIFETIME, MESSAGE_ID_CLOCK_OFFSET]
            .contains(&(now + MESSAGE_ID_CLOCK_OFFSET - created));
        let is_forgotten = is_old(created) && now >= self.held_until;
        if is_forgotten || is_unknown {
            return;
        }

        if let Some(known) = self.ids.get(other.key).map(|it| it.created)
            && is_old(known.min(created))
            && known.abs_diff(created) >= SAME_MESSAGE_WITHIN
        {
            // The client has reused an expired idempotency key for another message. Remember the
            // key only for the later of the two messages.
            if created < known {
                return;
            }
            self.remove(other.key);
        }

        let id = self.ids.get_or_insert_with(other.key, || {
            self.by_age.push(created, other.key);
            Tasks {
                created,
                ..Tasks::default()
            }
        });
        for task in &other.tasks {
            if id.tasks.len() < MAX_TASKS && self.keys.get(*task).is_none() {
                self.keys.insert(*task, other.key);
                id.tasks.push(*task);
            }
        }
        if id.tasks.len() > 1 {
            self.shared.insert(other.key);
        }
    }

    /// Exports an idempotency key with its age and the ids of its tasks, for another copy of the
    /// queue.
    pub(in crate::queues) fn get(&self, key: u128, now: Time) -> Option<MessageId> {
        self.ids.get(key).map(|known| MessageId {
            key,
            age_ms: age_ms(known.created, now),
            is_closed: false,
            tasks: known.tasks.to_vec(),
        })
    }

    pub(super) fn next_key(&self, cursor: &mut KeyCursor<u128>) -> Option<u128> {
        self.by_age.next(cursor)
    }

    /// The idempotency keys under which more than one task was created.
    pub(in crate::queues) fn shared(&self) -> impl Iterator<Item = u128> {
        self.shared.iter().copied()
    }

    /// Exports the idempotency key of a `task` that moves to another queue. The result lists the
    /// task under `new`, its id in that queue.
    pub(in crate::queues) fn moved(
        &self,
        task: TaskId,
        new: TaskId,
        now: Time,
    ) -> Option<MessageId> {
        let key = self.key_of(task)?;
        Some(MessageId {
            age_ms: age_ms(self.ids.get(key)?.created, now),
            ..MessageId::new(key, new)
        })
    }

    /// Postpones the removal of expired idempotency keys, because the network may be split. The
    /// keys are needed to find duplicate tasks when the queue's copies from both sides merge.
    pub(super) fn hold(&mut self, now: Time) {
        self.held_until = now + KEY_LIFETIME;
    }

    /// Lets expired idempotency keys go at once, because memory is short.
    pub(super) fn release(&mut self) {
        self.held_until = Time::ZERO;
    }

    /// Expires old idempotency keys, so that they match no new message. Also removes them from
    /// memory, unless they are still needed for a merge after a network partition.
    pub(in crate::queues) fn expire(&mut self, now: Time) {
        self.expired = now + MESSAGE_ID_CLOCK_OFFSET - KEY_LIFETIME;
        if now >= self.held_until {
            self.forget(MAX_EXPIRED, self.expired);
        }
    }

    /// Forgets the `count` oldest idempotency keys, even if they have not expired.
    pub(super) fn forget_oldest(&mut self, count: usize) {
        self.forget(count, Time::MAX);
    }

    fn forget(&mut self, count: usize, until: Time) {
        for _ in 0..count {
            let Some((created, key)) = self.by_age.pop(until) else {
                break;
            };
            if self.ids.get(key).is_some_and(|it| it.created == created) {
                self.remove(key);
            }
        }
    }

    fn remove(&mut self, key: u128) {
        self.shared.remove(&key);
        for task in self.ids.remove(key).unwrap_or_default().tasks {
            self.keys.remove(task);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(number: u64) -> TaskId {
        TaskId { origin: 1, number }
    }

    #[test]
    fn an_id_stays_for_two_minutes_wherever_it_moves() {
        let (mut first, mut second) = (Deduplication::default(), Deduplication::default());
        let second_of = Time::from_secs;
        first.merge(&MessageId::new(7, task(1)), second_of(1000));
        first.merge(&MessageId::new(7, task(2)), second_of(1050));
        let mut cursor = KeyCursor::Start;
        while let Some(key) = first.next_key(&mut cursor) {
            let id = first.get(key, second_of(1100)).unwrap();
            second.merge(&id, Time::ZERO);
        }
        second.expire(second_of(19));
        assert_eq!(second.tasks(7), [task(1), task(2)]);
        assert_eq!(second.key_of(task(2)), Some(7));
        second.expire(second_of(20));
        assert!(second.is_empty() && second.key_of(task(2)).is_none());
        let moved = first.moved(task(1), task(3), second_of(1100));
        assert_eq!(moved.map(|it| it.age_ms), Some(100_000));
    }

    #[test]
    fn an_expired_id_does_not_join_a_new_message_with_the_same_id() {
        let (mut paused, mut owner) = (Deduplication::default(), Deduplication::default());
        paused.merge(&MessageId::new(7, task(1)), Time::ZERO);
        let now = KEY_LIFETIME + Time::from_secs(5);
        owner.merge(&MessageId::new(7, task(2)), now);
        owner.merge(&paused.get(7, now).unwrap(), now);
        assert_eq!(owner.tasks(7), [task(2)]);
    }
}
