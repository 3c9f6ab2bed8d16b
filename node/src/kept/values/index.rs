//! Finds the topics of all partitions by name and by silence, and counts their memory.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::forward::Time;
use crate::kept::topic::Topic;

/// The order of topics by their silence is only renewed after this time, so that busy topics cost
/// less.
const PRECISION: Time = Time::from_secs(1);

/// The topics of one partition, by name.
pub(super) type Topics = BTreeMap<Bytes, Topic>;

/// All topics. Each change of a topic goes through [`Index::change`].
#[derive(Debug, Default)]
pub(super) struct Index {
    pub(super) names: BTreeSet<Bytes>,
    /// Topics with messages.
    pub(super) live: List,
    /// Topics whose messages are deleted or forgotten.
    pub(super) ended: List,
    pub(super) messages: usize,
}

/// Topics by [`Topic::listed`], and their memory.
#[derive(Debug, Default)]
pub(super) struct List {
    pub(super) by_silence: BTreeSet<(Time, Bytes)>,
    pub(super) bytes: usize,
}

impl Index {
    /// Changes a topic. It is created if it is missing, and removed if nothing is left of it.
    pub(super) fn change<T>(
        &mut self,
        topics: &mut Topics,
        name: &[u8],
        change: impl FnOnce(&mut Topic) -> T,
    ) -> T {
        let topic = match topics.get_mut(name) {
            Some(topic) => topic,
            None => {
                let name = Bytes::copy_from_slice(name);
                topics.entry(name.clone()).or_insert(Topic::new(name))
            }
        };
        let (was_void, messages, cost) = (topic.is_void(), topic.messages(), topic.cost());
        let result = change(topic);
        self.messages = self.messages + topic.messages() - messages;
        let (was_live, is_live) = (messages > 0, topic.messages() > 0);
        let is_moved = was_void
            || topic.is_void()
            || was_live != is_live
            || topic.touched.abs_diff(topic.listed) >= PRECISION;
        if !was_void {
            let list = self.list(was_live);
            list.bytes -= cost;
            if is_moved {
                let was_listed = list.by_silence.remove(&(topic.listed, topic.name.clone()));
                assert!(was_listed, "each topic is in the list of its kind");
            }
        }
        if topic.is_void() {
            if !was_void {
                self.names.remove(name);
            }
            topics.remove(name);
            return result;
        }
        if was_void {
            self.names.insert(topic.name.clone());
        }
        let list = self.list(is_live);
        list.bytes += topic.cost();
        if is_moved {
            topic.listed = topic.touched;
            list.by_silence.insert((topic.listed, topic.name.clone()));
        }
        result
    }

    /// Removes a topic without a trace. Returns its stamp.
    pub(super) fn remove(&mut self, topics: &mut Topics, name: &[u8]) -> u64 {
        self.change(topics, name, |topic| {
            let stamp = topic.stamp();
            topic.trim(0);
            topic.forgotten = 0;
            stamp
        })
    }

    fn list(&mut self, is_live: bool) -> &mut List {
        match is_live {
            true => &mut self.live,
            false => &mut self.ended,
        }
    }
}

impl List {
    /// The topic that has been silent longest, and since when.
    pub(super) fn oldest(&self) -> Option<(Time, Bytes)> {
        self.by_silence.first().cloned()
    }
}
