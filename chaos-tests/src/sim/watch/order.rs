//! Checks that one order of messages is consistent with the orders that all subscribers have seen.

use std::collections::{BTreeMap, HashMap, HashSet};

use foldhash::fast::FixedState;
use zmesh_core::mesh::ClientId;

use super::{Excuse, Kind, Stamp, Watch};
use crate::sim::Time;
use crate::sim::clients::{ORDERED, TOPICS};
use crate::sim::process::ProcessId;

/// A client of a node.
type At = (ProcessId, ClientId);

/// Messages, and their predecessors at each subscriber.
#[derive(Debug, Default)]
pub(super) struct Order {
    behind: HashMap<Stamp, Vec<(Stamp, At)>, FixedState>,
    /// Number of direct predecessors of each message, over all subscribers.
    before: HashMap<Stamp, usize, FixedState>,
    known: HashSet<(Stamp, Stamp), FixedState>,
}

impl Order {
    /// Notes a message that a client received, with its predecessor.
    pub(super) fn add(&mut self, before: Option<Stamp>, stamp: Stamp, at: At) {
        let count = self.before.entry(stamp).or_default();
        if let Some(before) = before
            && self.known.insert((before, stamp))
        {
            *count += 1;
            self.behind.entry(before).or_default().push((stamp, at));
        }
    }

    /// Returns a cycle of messages, each of which came directly before the next at some subscriber.
    /// A cycle means that the subscribers have seen different orders. The search repeatedly removes
    /// messages without a predecessor; if some remain, there is a cycle (Kahn's algorithm).
    pub(super) fn contradiction(mut self) -> Vec<(Stamp, At)> {
        let first = self.before.iter().filter(|(_, count)| **count == 0);
        let mut free: Vec<Stamp> = first.map(|(stamp, _)| *stamp).collect();
        while let Some(stamp) = free.pop() {
            for (next, _) in self.behind.remove(&stamp).unwrap_or_default() {
                let count = self.before.entry(next).or_default();
                *count -= 1;
                if *count == 0 {
                    free.push(next);
                }
            }
        }
        // Each remaining message has a remaining predecessor, so following the predecessors leads
        // into a cycle.
        let mut before: BTreeMap<Stamp, (Stamp, At)> = BTreeMap::new();
        for (stamp, behind) in &self.behind {
            for (next, at) in behind {
                let one = before.entry(*next).or_insert((*stamp, *at));
                *one = (*stamp, *at).min(*one);
            }
        }
        let mut way: Vec<(Stamp, At)> = Vec::new();
        let mut next = before.keys().next().copied();
        while let Some((stamp, at)) = next.and_then(|it| before.get(&it)) {
            if let Some(index) = way.iter().position(|(seen, _)| seen == stamp) {
                way.drain(..index);
                way.reverse();
                return way;
            }
            way.push((*stamp, *at));
            next = Some(*stamp);
        }
        Vec::new()
    }
}

impl Watch {
    /// The node that sent a message to the subscribers of node `at`, or `None` if there may have
    /// been several. In that case, the subscribers can have received it from different nodes.
    fn server_of(&self, stamp: &Stamp, at: ProcessId) -> Option<ProcessId> {
        let origin = *self.origins.get(&stamp.publisher)?;
        let (by, since) = match self.served.get(stamp).map_or(&[][..], Vec::as_slice) {
            [] => (origin, Time::MAX),
            [(by, since, _)] => (*by, *since),
            _ => return None,
        };
        // A resent message also reaches nodes that were unknown when it was sent first.
        let met = self.met.get(&(by, self.mine[&at].0));
        if by != at && met.is_none_or(|met| *met > since) {
            return None;
        }
        // The publisher's node may have delivered the message to its own subscribers before another
        // node sent it to the others. If a session between the two nodes has ended, the message may
        // have arrived later than elsewhere.
        let has_one = by == origin || at != origin;
        let is_again = self.given.get(stamp).copied().unwrap_or_default();
        (has_one && !is_again && !self.has_passed_over(by, at)).then_some(by)
    }

    /// Whether one of two nodes has ever ended its session with the other.
    fn has_passed_over(&self, one: ProcessId, other: ProcessId) -> bool {
        let pairs = [(one, self.mine[&other].0), (other, self.mine[&one].0)];
        pairs.iter().any(|it| self.passed_over.contains_key(it))
    }

    /// Whether all subscribers got a topic in the same order, whichever nodes have sent it.
    fn has_one_order(&self, topic: u16) -> bool {
        let mut order = Order::default();
        for (at, reader) in &self.readers {
            let mut last = None;
            for stamp in reader.order.get(&topic).into_iter().flatten() {
                order.add(last.replace(*stamp), *stamp, *at);
            }
        }
        order.contradiction().is_empty()
    }

    /// Checks for each topic that all subscribers got the messages of one sending node in the same
    /// order.
    pub fn check_topic_order(&mut self) {
        let mut wrong = Vec::new();
        for topic in 0..TOPICS.len() as u16 {
            let mut orders: BTreeMap<ProcessId, Order> = BTreeMap::new();
            for (at, reader) in &self.readers {
                let mut last: BTreeMap<ProcessId, Stamp> = BTreeMap::new();
                for stamp in reader.order.get(&topic).into_iter().flatten() {
                    let Some(by) = self.server_of(stamp, at.0) else {
                        continue;
                    };
                    let before = last.insert(by, *stamp);
                    orders.entry(by).or_default().add(before, *stamp, *at);
                }
            }
            if TOPICS[usize::from(topic)].starts_with(ORDERED) && !self.has_one_order(topic) {
                self.tally.count(Excuse::OrderOfTwoOwners);
            }
            for (by, order) in orders {
                let cycle = order.contradiction();
                if !cycle.is_empty() {
                    let topic = TOPICS[usize::from(topic)];
                    wrong.push(format!(
                        "in {topic:?}, sent by {by:?}, each message came before the next, and the \
                         last one before the first: {cycle:?}"
                    ));
                }
            }
        }
        for text in wrong {
            self.report(Kind::TopicOrder, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(number: u32) -> Stamp {
        Stamp {
            publisher: number % 2,
            topic: 0,
            number,
        }
    }

    fn contradicts(seen: &[&[u32]]) -> bool {
        let mut order = Order::default();
        for (client, numbers) in seen.iter().enumerate() {
            let at = (ProcessId(1), ClientId(client as u32));
            let mut last = None;
            for number in *numbers {
                order.add(last, stamp(*number), at);
                last = Some(stamp(*number));
            }
        }
        !order.contradiction().is_empty()
    }

    #[test]
    fn gaps_are_consistent_and_a_cycle_of_three_is_found() {
        assert!(!contradicts(&[&[1, 2, 3, 4], &[1, 3], &[2, 4], &[]]));
        assert!(contradicts(&[&[1, 2, 3], &[2, 1]]));
        assert!(contradicts(&[&[1, 2], &[2, 3], &[3, 1]]));
    }
}
