//! Compares the counters of the nodes with each other, and with the messages that clients have sent
//! and received.

use std::collections::BTreeMap;

use zmesh_node::report;

use super::Site;
use crate::live::process::Node;
use crate::live::wait;

/// Reasons of drops that happen after a message was matched with a subscriber.
const AFTER_MATCH: [&str; 3] = ["queue_full", "queue_oldest", "subscriber_gone"];

/// The counters of all nodes at some time.
#[derive(Clone, Debug, Default)]
pub struct Accounts {
    nodes: BTreeMap<usize, Account>,
    /// Whether a node has ended since then, so that its counters are lost.
    broken: bool,
    /// Whether an owner lost its connections. It counts messages as dropped that the origin may
    /// have sent to another owner.
    counted_twice: bool,
}

/// The counters of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Account {
    taken: u64,
    matched: u64,
    delivered: u64,
    dropped: BTreeMap<String, u64>,
    undone: u64,
}

impl Accounts {
    /// Notes that a node has restarted, so that its counters begin at 0.
    pub fn forget(&mut self, host: usize) {
        self.nodes.remove(&host);
        self.broken = true;
    }

    fn since(&self, before: &Self) -> Rise {
        let rise = |what: fn(&Account) -> u64| {
            let sum = |it: &Self| it.nodes.values().map(what).sum::<u64>();
            sum(self) - sum(before)
        };
        Rise {
            taken: rise(|it| it.taken),
            matched: rise(|it| it.matched),
            dropped: rise(Account::unmatched_drops),
        }
    }

    /// Notes that an owner has lost its connections.
    pub fn may_count_twice(&mut self) {
        self.counted_twice = true;
    }
}

/// The increase of all counters since the beginning of the load.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rise {
    taken: u64,
    matched: u64,
    /// Messages dropped before they were matched.
    dropped: u64,
}

impl Rise {
    /// Checks that the nodes have received all sent messages, and have delivered or counted each
    /// one for each matching subscriber. `late` messages do not have to be counted.
    fn compare(self, sent: u64, wanted: u64, late: u64, counted_twice: bool) -> Vec<String> {
        let Self {
            taken,
            matched,
            dropped,
        } = self;
        let mut complaints = Vec::new();
        if taken != sent {
            complaints.push(format!(
                "{sent} messages sent, but {taken} received by nodes"
            ));
        }
        let counted = matched + dropped;
        if counted + late < wanted || (counted > wanted && !counted_twice) {
            complaints.push(format!(
                "{wanted} deliveries expected, but {matched} matched and {dropped} dropped before; \
                 {late} do not have to be counted"
            ));
        }
        complaints
    }
}

impl Account {
    fn of(node: &Node) -> Self {
        let status: report::Node = node.status();
        Self {
            taken: status.taken_messages,
            matched: node.metric("zmesh_messages_matched_total", ""),
            delivered: status.delivered_messages,
            dropped: status.dropped_messages,
            undone: status.undone_bytes,
        }
    }

    /// Whether all matched messages were delivered or dropped, and none is in flight.
    fn is_at_rest(&self) -> bool {
        let dropped: u64 = AFTER_MATCH
            .iter()
            .filter_map(|it| self.dropped.get(*it))
            .sum();
        self.undone == 0 && self.matched == self.delivered + dropped
    }

    fn unmatched_drops(&self) -> u64 {
        let reasons = self
            .dropped
            .iter()
            .filter(|(it, _)| !AFTER_MATCH.contains(&it.as_str()));
        reasons.map(|(_, count)| count).sum()
    }
}

impl Site {
    pub(super) fn take_accounts(&self) -> Accounts {
        let nodes = self
            .up()
            .into_iter()
            .map(|host| (host, Account::of(&self.nodes[host])));
        Accounts {
            nodes: nodes.collect(),
            ..Accounts::default()
        }
    }

    /// Waits until all running nodes are idle. Returns the ones that are not.
    pub(super) fn wait_at_rest(&self) -> Vec<String> {
        let mut complaints = Vec::new();
        for host in self.up() {
            let node = &self.nodes[host];
            if !wait::comes_true(|| Account::of(node).is_at_rest()) {
                complaints.push(format!("n{} at rest: {:?}", host + 1, Account::of(node)));
            }
        }
        complaints
    }

    /// The increase of all counters since the beginning of the load, or `None` if a node has ended
    /// since then.
    pub(super) fn counted(&self) -> Option<Rise> {
        let whole = !self.accounts.broken && self.down.is_empty();
        whole.then(|| self.take_accounts().since(&self.accounts))
    }

    /// Compares the counters with the records. `sent` is the number of sent messages, and `wanted`
    /// the number of expected deliveries. `late` is the number of lost deliveries that nodes do not
    /// have to count.
    pub(super) fn compare(&self, rise: Rise, sent: u64, wanted: u64, late: u64) -> Vec<String> {
        rise.compare(sent, wanted, late, self.accounts.counted_twice)
    }

    /// Dropped messages of all running nodes, by reason.
    pub(super) fn drops(&self) -> BTreeMap<String, u64> {
        let mut sum = BTreeMap::new();
        for host in self.up() {
            for (reason, count) in self.nodes[host].status().dropped_messages {
                *sum.entry(reason).or_insert(0) += count;
            }
        }
        sum.retain(|_, count| *count > 0);
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complaints(taken: u64, matched: u64, dropped: u64, counted_twice: bool) -> usize {
        let rise = Rise {
            taken,
            matched,
            dropped,
        };
        rise.compare(10, 30, 0, counted_twice).len()
    }

    #[test]
    fn missing_messages_must_have_been_counted() {
        assert_eq!(complaints(10, 30, 0, false), 0);
        assert_eq!(
            complaints(10, 25, 5, false),
            0,
            "five are missing, and counted"
        );
        assert_eq!(
            complaints(10, 25, 4, false),
            1,
            "one is missing and was not counted"
        );
        assert_eq!(complaints(10, 25, 4, true), 1);
    }

    #[test]
    fn delivered_messages_count_as_dropped_only_if_an_owner_lost_its_connections() {
        assert_eq!(complaints(10, 30, 1, false), 1);
        assert_eq!(complaints(10, 30, 1, true), 0);
    }

    #[test]
    fn late_messages_need_not_be_counted() {
        let rise = Rise {
            taken: 10,
            matched: 25,
            dropped: 1,
        };
        assert_eq!(rise.compare(10, 30, 4, true).len(), 0);
        assert_eq!(rise.compare(10, 30, 3, true).len(), 1);
    }

    #[test]
    fn nodes_must_have_received_all_sent_messages() {
        assert_eq!(complaints(9, 30, 0, true), 1);
    }
}
