//! The last value of each topic that this node has passed to its subscribers. Each of them has
//! this value, unless its queue has noted it as [missed](super::missed).

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::rc::Rc;

use super::digest::{Digest, for_each_topic};
use crate::names::deletes;

/// Estimated memory of a topic, without its name.
const TOPIC_BYTES: usize = 112;

/// A partition, and the name of a topic in it.
pub(crate) type Name<'a> = (u16, &'a [u8]);

/// The values of this node's subscribers. Deleted topics have none.
#[derive(Debug, Default)]
pub(crate) struct Latest {
    topics: BTreeMap<Box<[u8]>, Value>,
    bytes: usize,
    /// The memory that they may take. A forgotten value can be sent again, and its deletion can be
    /// missed.
    pub(crate) limit: usize,
    /// Rises whenever a value is set.
    version: u64,
}

/// The value of one topic.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) partition: u16,
    pub(crate) digest: Digest,
    /// Set if only these subscribers have it, in ascending order. The owner did not send it to the
    /// others, for example because it was cut off from the nodes that have it.
    pub(crate) only_at: Option<Rc<[u32]>>,
    version: u64,
}

/// What all subscribers had of a topic before a message, if that is known: a value, or none.
pub(crate) type Before = Option<Option<Digest>>;

/// The same for each run of messages on one topic in a segment. Most segments have only one.
#[derive(Debug, Default)]
pub(crate) struct Replaced {
    first: Before,
    others: Vec<Before>,
}

impl Replaced {
    pub(crate) fn of_run(&self, run: usize) -> Before {
        match run.checked_sub(1) {
            None => self.first,
            Some(other) => self.others.get(other).copied().flatten(),
        }
    }
}

impl Value {
    /// Whether it was passed to this subscriber.
    pub(crate) fn is_at(&self, client: u32) -> bool {
        let only_at = self.only_at.as_ref();
        only_at.is_none_or(|ids| ids.binary_search(&client).is_ok())
    }
}

impl Latest {
    pub(crate) fn get(&self, name: &[u8]) -> Option<&Value> {
        self.topics.get(name)
    }

    /// Published messages are passed to the subscribers.
    pub(crate) fn note_published(&mut self, partition: u16, messages: &[u8]) -> Replaced {
        let mut replaced: Option<Replaced> = None;
        for_each_topic(messages, |name, _, last| {
            let is_value = !deletes(&last, messages);
            let digest = is_value.then(|| Digest::of(&messages[last.range()]));
            let before = self.replace((partition, name), digest);
            match &mut replaced {
                None => replaced.insert(Replaced::default()).first = before,
                Some(replaced) => replaced.others.push(before),
            }
        });
        replaced.unwrap_or_default()
    }

    /// Whether all subscribers of its topic have this value, or no value if it is a deletion.
    pub(crate) fn is_known(&self, message: &[u8]) -> bool {
        let mut is_known = false;
        for_each_topic(message, |name, _, last| {
            is_known = match self.get(name) {
                Some(value) => value.only_at.is_none() && value.digest == Digest::of(message),
                None => deletes(&last, message),
            };
        });
        is_known
    }

    /// All subscribers of a topic have this value, or none.
    pub(crate) fn set(&mut self, name: Name<'_>, digest: Option<Digest>) {
        self.replace(name, digest);
    }

    fn replace(&mut self, (partition, name): Name<'_>, digest: Option<Digest>) -> Before {
        let before = |known: Value| known.only_at.is_none().then_some(Some(known.digest));
        let Some(digest) = digest else {
            return self.remove(name).map_or(Some(None), before);
        };
        self.version += 1;
        let value = Value {
            partition,
            digest,
            only_at: None,
            version: self.version,
        };
        if let Some(known) = self.topics.get_mut(name) {
            return before(std::mem::replace(known, value));
        }
        self.topics.insert(name.into(), value);
        self.bytes += cost(name);
        while self.bytes > self.limit {
            self.forget_oldest();
        }
        Some(None)
    }

    /// Only these subscribers have the value of a topic.
    pub(crate) fn restrict(&mut self, name: &[u8], clients: Rc<[u32]>) {
        if clients.is_empty() {
            self.remove(name);
        } else if let Some(value) = self.topics.get_mut(name) {
            value.only_at = Some(clients);
        }
    }

    /// The topics with a prefix.
    pub(crate) fn with_prefix(&self, prefix: &[u8]) -> impl Iterator<Item = (&[u8], &Value)> {
        let topics = self.topics.range::<[u8], _>((Included(prefix), Unbounded));
        let topics = topics.map(|(name, value)| (&name[..], value));
        topics.take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// Forgets all topics.
    pub(crate) fn clear(&mut self) {
        (self.topics, self.bytes) = Default::default();
    }

    fn remove(&mut self, name: &[u8]) -> Option<Value> {
        let value = self.topics.remove(name)?;
        self.bytes -= cost(name);
        Some(value)
    }

    /// Forgets the quarter of the topics that has been silent longest.
    fn forget_oldest(&mut self) {
        let mut versions: Vec<u64> = self.topics.values().map(|it| it.version).collect();
        let quarter = versions.len() / 4;
        let newest = *versions.select_nth_unstable(quarter).1;
        self.topics.retain(|_, it| it.version > newest);
        self.bytes = self.topics.keys().map(|name| cost(name)).sum();
    }
}

fn cost(name: &[u8]) -> usize {
    TOPIC_BYTES + name.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topics_that_were_silent_longest_make_room() {
        let mut latest = Latest {
            limit: 100 * cost(&[0; 2]),
            ..Latest::default()
        };
        let digest = Some(Digest::of(b"value"));
        for number in 0..1000_u16 {
            latest.set((0, b"ok"), digest);
            latest.set((number % 7, &number.to_le_bytes()), digest);
            assert!(latest.topics.len() <= 100);
        }
        assert!(latest.get(b"ok").is_some() && latest.get(&[0; 2]).is_none());
    }
}
