//! The queue of a subscriber: notices report the exact losses at the right position for each rule,
//! and the counters balance.

use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use zmesh_core::core::Sessions;
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::output::Output;
use zmesh_core::pubsub::{DropReason, Limits, Router};
use zmesh_core::settings::{QueueConfig, QueuePolicy, QueueRule};
use zmesh_zmtp::frames::{Span, message};

use crate::support::{FRAMES, spans, texts};

const PUBLISHER: ClientId = ClientId(1);
const READER: ClientId = ClientId(2);

/// The second and third topic have a rule. The prefix of the second rule also matches the third
/// topic.
const TOPICS: [&str; 4] = ["other", "stock", "stock.fx", "zebra"];

/// A single node with a publisher, and a subscriber to all topics.
struct Node {
    router: Router,
    sessions: Sessions,
    now: Time,
    rules: Vec<QueueRule>,
    /// The prefix of the rule that applied to each message.
    published: Vec<String>,
    closed: bool,
}

/// An item that the subscriber received.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Got {
    /// The message with this number.
    Message(usize),
    /// A notice of dropped messages: their number, the reason, the total number so far, and the
    /// prefix of the rule.
    Dropped(u64, String, u64, String),
}

impl Node {
    /// Small queues with these policies: the default, and the rules `stock` and `stock.`.
    fn new(policies: [QueuePolicy; 3], bytes: usize) -> Self {
        Self::with_budget(policies, bytes, 1 << 30)
    }

    /// Queues with these policies, and with this common memory limit.
    fn with_budget(policies: [QueuePolicy; 3], bytes: usize, queue_budget: usize) -> Self {
        zmesh_core::invariants::enable();
        let limits = Limits {
            frames: FRAMES,
            connection_budget: 1 << 30,
            node_budget: 1 << 30,
            subscriptions: 100,
            queue: QueueConfig {
                bytes,
                policy: policies[0],
            },
            queue_budget,
        };
        let mut router = Router::new(Instance(7), limits, Time::ZERO);
        router.handle_client_opened(PUBLISHER);
        router.handle_client_opened(READER);
        let mut node = Self {
            router,
            sessions: Sessions::new(limits.node_budget),
            now: Time::ZERO,
            rules: Vec::new(),
            published: Vec::new(),
            closed: false,
        };
        node.subscribe("");
        node.set(policies[0], bytes, [Some(policies[1]), Some(policies[2])]);
        node
    }

    /// Sets the default policy and the rules.
    fn set(&mut self, queue: QueuePolicy, bytes: usize, rules: [Option<QueuePolicy>; 2]) {
        let config = QueueConfig {
            bytes,
            policy: queue,
        };
        let rule = |(prefix, policy): (&str, Option<QueuePolicy>)| {
            Some(QueueRule {
                prefix: prefix.into(),
                policy: policy?,
                bytes: None,
            })
        };
        let rules = ["stock", "stock."].into_iter().zip(rules).filter_map(rule);
        self.rules = rules.collect();
        self.router
            .handle_queue_rules(config, &self.rules, self.now);
    }

    /// The prefix of the rule that currently applies to a topic.
    fn rule(&self, topic: &str) -> String {
        let rules = self.rules.iter().map(|rule| &rule.prefix);
        let longest = rules
            .filter(|prefix| topic.starts_with(&***prefix))
            .max_by_key(|it| it.len());
        longest.cloned().unwrap_or_default()
    }

    fn subscribe(&mut self, prefix: &str) {
        let taken = self
            .router
            .handle_subscribe(READER, prefix.as_bytes(), self.now);
        taken.expect("one subscription is not too many");
    }

    /// Publishes messages in one buffer. Each has two frames, the topic and its number.
    fn publish(&mut self, topics: &[usize]) {
        let mut bytes = Vec::new();
        for topic in topics {
            let number = self.published.len().to_string();
            bytes.extend(message(&[TOPICS[*topic], &number]));
            self.published.push(self.rule(TOPICS[*topic]));
        }
        self.now += Duration::from_millis(1);
        let chunk = Bytes::from(bytes);
        let spans = spans(&chunk);
        self.router
            .handle_publish(&mut self.sessions, PUBLISHER, &chunk, &spans, self.now);
        while let Some(output) = self.router.poll_output() {
            self.closed |= output == Output::CloseClient(READER);
        }
    }

    /// Reads up to this number of segments.
    fn read(&mut self, most: usize) -> Vec<Got> {
        let mut got = Vec::new();
        for _ in 0..most {
            let Some(segment) = self.router.take_segment(READER, self.now) else {
                break;
            };
            let before = got.len();
            got.extend(
                spans(&segment.bytes)
                    .iter()
                    .map(|it| parse(&segment.bytes, it)),
            );
            assert_eq!(got.len() - before, segment.messages as usize);
        }
        got
    }

    fn dropped(&self) -> u64 {
        let stats = self.router.client_stats(READER);
        stats.expect("the reader is there").dropped_messages
    }

    /// Checks all received items of the subscriber.
    fn check(&self, got: &[Got]) {
        let mut sum = 0;
        let mut last = None;
        for got in got {
            match got {
                Got::Message(number) => {
                    assert!(last < Some(*number), "{number} after {last:?}");
                    last = Some(*number);
                }
                Got::Dropped(count, _, total, _) => {
                    sum += count;
                    assert_eq!(*total, sum, "the sum of all counts so far");
                }
            }
        }
        assert_eq!(sum, self.dropped());
        for prefix in ["", "stock", "stock."] {
            self.check_rule(prefix, got);
        }
        let stats = self.router.stats();
        let dropped: u64 = stats.dropped.iter().sum();
        assert_eq!(stats.matched_messages, stats.delivered_messages + dropped);
        assert_eq!(stats.delivered_messages, got.len() as u64);
        assert_eq!((stats.queued_bytes, stats.undone_bytes), (0, 0));
    }

    /// Checks for one rule that the notices between two messages report the exact number of missing
    /// ones.
    fn check_rule(&self, prefix: &str, got: &[Got]) {
        let numbers = 0..self.published.len();
        let mut expected = numbers.filter(|number| self.published[*number] == prefix);
        let mut reported = 0;
        for got in got {
            match got {
                Got::Message(number) if self.published[*number] == prefix => {
                    let missing = expected.by_ref().take_while(|it| it != number).count();
                    assert_eq!(missing as u64, reported, "before {number} of {prefix:?}");
                    reported = 0;
                }
                Got::Dropped(count, _, _, of) if of == prefix => reported += count,
                _ => {}
            }
        }
        assert_eq!(
            expected.count() as u64,
            reported,
            "at the end of {prefix:?}"
        );
    }
}

fn parse(bytes: &[u8], span: &Span) -> Got {
    let frames = texts(bytes, span);
    let number = |text: &str| text.parse().expect("a number");
    match frames[..] {
        ["$zmesh.dropped", count, reason, total, prefix] => {
            Got::Dropped(number(count), reason.into(), number(total), prefix.into())
        }
        [_, text] => Got::Message(text.parse().expect("a number")),
        _ => panic!("another message: {frames:?}"),
    }
}

fn policy() -> impl Strategy<Value = QueuePolicy> {
    use QueuePolicy::{Block, DropNewest, DropOldest};
    prop::sample::select(vec![DropNewest, DropOldest, Block])
}

fn rules() -> impl Strategy<Value = [Option<QueuePolicy>; 2]> {
    prop::array::uniform2(prop::option::of(policy()))
}

fn sizes() -> impl Strategy<Value = usize> {
    prop::sample::select(vec![1, 200, 500, 1000])
}

/// Messages to publish, and the number of segments to read afterwards.
fn turns() -> impl Strategy<Value = Vec<(Vec<usize>, usize)>> {
    let topics = prop::collection::vec(0..TOPICS.len(), 0..8);
    prop::collection::vec((topics, 0usize..4), 0..60)
}

proptest! {
    #[test]
    fn a_reader_knows_exactly_what_is_missing_and_where(
        policies in prop::array::uniform3(policy()),
        bytes in sizes(),
        budget in prop::sample::select(vec![600, 2000, 1 << 30]),
        turns in turns(),
    ) {
        let mut node = Node::with_budget(policies, bytes, budget);
        node.subscribe("$zmesh.dropped");
        let mut got = Vec::new();
        for (topics, reads) in turns {
            node.publish(&topics);
            prop_assert!(node.router.stats().queue_memory_bytes <= budget);
            got.extend(node.read(reads));
        }
        got.extend(node.read(usize::MAX));
        node.check(&got);
        prop_assert!(!node.closed);
        let only_block = policies == [QueuePolicy::Block; 3];
        prop_assert!(!only_block || node.dropped() == 0);
    }

    #[test]
    fn a_reader_knows_what_is_missing_even_when_the_rules_change(
        changes in prop::collection::vec((policy(), rules(), sizes(), turns()), 1..5),
    ) {
        let mut node = Node::new([QueuePolicy::DropNewest; 3], 500);
        node.subscribe("$zmesh.dropped");
        let mut got = Vec::new();
        for (policy, rules, bytes, turns) in changes {
            node.set(policy, bytes, rules);
            for (topics, reads) in turns {
                node.publish(&topics);
                got.extend(node.read(reads));
            }
        }
        got.extend(node.read(usize::MAX));
        node.check(&got);
    }

    #[test]
    fn drop_reports_need_a_subscription_and_the_queue_is_bounded(
        policies in prop::array::uniform3(policy()),
        turns in turns(),
    ) {
        const LIMIT: usize = 500;
        let mut node = Node::new(policies, LIMIT);
        for (topics, reads) in turns {
            node.publish(&topics);
            let stats = node.router.client_stats(READER).expect("the reader is there");
            for lane in stats.lanes.iter().filter(|it| it.policy != QueuePolicy::Block) {
                // The queue may exceed its limit by the messages of one buffer.
                prop_assert!(lane.bytes < LIMIT + 8 * 90, "{lane:?}");
            }
            let reported = node.read(reads).into_iter().find(|it| matches!(it, Got::Dropped(..)));
            prop_assert_eq!(reported, None);
        }
    }
}

#[test]
fn a_flood_of_one_rule_does_not_affect_another() {
    use QueuePolicy::{Block, DropNewest, DropOldest};
    let mut node = Node::new([DropNewest, DropOldest, Block], 500);
    node.subscribe("$zmesh.dropped");
    node.publish(&[0, 2]);
    for _ in 0..100 {
        node.publish(&[1]);
    }
    node.publish(&[0, 2]);
    let got = node.read(usize::MAX);
    node.check(&got);
    assert!(
        [0, 1, 102, 103]
            .iter()
            .all(|number| got.contains(&Got::Message(*number)))
    );
    let reasons: Vec<&str> = got
        .iter()
        .filter_map(|it| match it {
            Got::Dropped(_, reason, _, prefix) => {
                assert_eq!(prefix, "stock");
                Some(reason.as_str())
            }
            Got::Message(_) => None,
        })
        .collect();
    assert_eq!(reasons, [DropReason::QueueOldest.name()]);
}

#[test]
fn a_late_or_repeated_subscription_to_notices_gets_the_total_since_the_last_one() {
    let mut node = Node::new([QueuePolicy::DropNewest; 3], 200);
    let flood = |node: &mut Node| (0..10).for_each(|_| node.publish(&[0]));
    flood(&mut node);
    let before = node.dropped();
    node.subscribe("$zmesh.d");
    flood(&mut node);
    let reported = |got: Vec<Got>| {
        let mut reported = got.into_iter().filter(|it| matches!(it, Got::Dropped(..)));
        let first = reported.next();
        assert_eq!(reported.next(), None);
        first
    };
    let gap = |count, total| {
        let reason = DropReason::QueueFull.name().into();
        Some(Got::Dropped(count, reason, total, String::new()))
    };
    assert_eq!(reported(node.read(usize::MAX)), gap(10, before + 10));
    flood(&mut node);
    let unreported = node.dropped();
    node.router.handle_unsubscribe(READER, b"$zmesh.d");
    assert_eq!(reported(node.read(usize::MAX)), None);
    node.subscribe("$zmesh.dropped");
    flood(&mut node);
    let count = node.dropped() - unreported;
    assert_eq!(
        reported(node.read(usize::MAX)),
        gap(count, unreported + count)
    );
}

#[test]
fn disconnect_applies_only_to_its_rule() {
    use QueuePolicy::{Disconnect, DropNewest};
    let mut node = Node::new([DropNewest, Disconnect, DropNewest], 300);
    (0..20).for_each(|_| node.publish(&[0, 2]));
    assert!(!node.closed);
    (0..20).for_each(|_| node.publish(&[1]));
    assert!(node.closed);
    node.router.handle_client_closed(READER, node.now);
    let stats = node.router.stats();
    assert_eq!(stats.matched_messages, stats.dropped.iter().sum::<u64>());
}

#[test]
fn after_a_withdrawal_queues_keep_their_messages_and_get_no_new_ones() {
    let mut node = Node::new([QueuePolicy::DropNewest; 3], 1 << 20);
    node.publish(&[0, 1]);
    node.router.handle_withdrawal();
    assert!(node.router.is_interest_known());
    node.publish(&[0, 1]);
    node.subscribe("stock");
    node.publish(&[1]);
    let waiting = node.router.client_waiting(READER);
    assert_eq!(waiting.messages, 2);
    assert_eq!(node.read(usize::MAX), [Got::Message(0), Got::Message(1)]);
    assert!(node.router.is_drained());
    assert_eq!(node.router.subscriptions().count(), 0);
}

#[test]
fn throttled_publishers_continue_when_the_rules_change() {
    use QueuePolicy::{Block, DropNewest};
    let full = || {
        let mut node = Node::new([DropNewest, Block, DropNewest], 200);
        (0..10).for_each(|_| node.publish(&[1]));
        assert!(!node.router.may_read(PUBLISHER));
        node
    };
    for (queue, bytes, rules) in [
        (DropNewest, 1 << 20, [Some(Block), None]),
        (DropNewest, 200, [Some(DropNewest), None]),
        (Block, 1 << 20, [None, None]),
        (Block, 200, [None, None]),
    ] {
        let mut node = full();
        node.set(queue, bytes, rules);
        assert!(
            node.router.may_read(PUBLISHER),
            "{queue:?} {bytes} {rules:?}"
        );
        let all: Vec<Got> = (0..10).map(Got::Message).collect();
        assert_eq!(node.read(usize::MAX), all);
    }
    let mut node = full();
    node.set(DropNewest, 300, [Some(Block), None]);
    assert!(!node.router.may_read(PUBLISHER), "it is still full");
}
