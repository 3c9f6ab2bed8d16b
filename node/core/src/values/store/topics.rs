//! The topics of one partition, by name.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;

use crate::values::topic::Topic;

/// The topics of a partition, by name. Most partitions have only one topic, so the first is stored
/// outside the `BTreeMap`, which would allocate room for eleven.
///
/// Invariant: `first` has the lowest name, and is `None` only if there is no topic.
#[derive(Debug, Default)]
pub(super) struct Topics {
    first: Option<Topic>,
    others: BTreeMap<Bytes, Topic>,
    /// The memory of the partition's topics. `Index::change` keeps it up to date.
    pub(super) bytes: usize,
}

impl Topics {
    pub(super) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.others.len()
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&Topic> {
        let first = self.first.as_ref().filter(|it| it.name == name);
        first.or_else(|| self.others.get(name))
    }

    pub(super) fn get_mut(&mut self, name: &[u8]) -> Option<&mut Topic> {
        let first = self.first.as_mut().filter(|it| it.name == name);
        first.or_else(|| self.others.get_mut(name))
    }

    /// Adds an empty topic and returns it. No topic with this name may exist yet.
    pub(super) fn add(&mut self, name: &[u8]) -> &mut Topic {
        let topic = Topic::new(Bytes::copy_from_slice(name));
        if self.first.as_ref().is_some_and(|it| it.name < topic.name) {
            return self.others.entry(topic.name.clone()).or_insert(topic);
        }
        let second = self.first.take();
        self.others.extend(second.map(|it| (it.name.clone(), it)));
        self.first.insert(topic)
    }

    pub(super) fn remove(&mut self, name: &[u8]) {
        if self.first.as_ref().is_some_and(|it| it.name == name) {
            self.first = self.others.pop_first().map(|(_, topic)| topic);
        } else {
            self.others.remove(name);
        }
    }

    pub(super) fn first(&self) -> Option<&Topic> {
        self.first.as_ref()
    }

    /// The topics, in the order of their names.
    pub(super) fn values(&self) -> impl Iterator<Item = &Topic> {
        self.first.iter().chain(self.others.values())
    }

    /// The names of the topics that start with `prefix`, in ascending order.
    pub(super) fn names<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a Bytes> {
        let first = self
            .first
            .iter()
            .map(|it| &it.name)
            .filter(move |it| it[..] >= *prefix);
        let others = self.others.range::<[u8], _>((Included(prefix), Unbounded));
        let names = first.chain(others.map(|it| it.0));
        names.take_while(move |it| it.starts_with(prefix))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::mesh::mix;

    #[test]
    fn topics_stay_in_the_order_of_their_names() {
        let (mut topics, mut model) = (Topics::default(), BTreeSet::new());
        for step in 0..500 {
            let name = Bytes::from(vec![mix(step) as u8 % 4]);
            assert_eq!(topics.get(&name).map(|it| &it.name), model.get(&name));
            if model.remove(&name) {
                topics.remove(&name);
            } else {
                assert_eq!(topics.add(&name).name, name);
                model.insert(name);
            }
            assert!(topics.names(b"").eq(&model) && topics.len() == model.len());
        }
    }
}
