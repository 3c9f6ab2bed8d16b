//! Finds the busiest topics. Messages are counted at the publisher's node.
//!
//! At low load, every record is counted. To limit the processor time under load, only one random
//! record in [`Topics::STRIDE`] is then counted, and its counts are multiplied by that number.

use std::collections::HashMap;

use foldhash::fast::FixedState;
use zmesh_partition::Partition;

use crate::mesh::Time;
use crate::pubsub::timers::RANK_TOPICS_EVERY;
use crate::wire::PartitionId;

/// After each tick, this many messages are counted exactly in the statistics of topics. From then
/// until the next tick, only a random sample is counted.
const EXACT_PER_TICK: u32 = 2000;

/// The most topics whose traffic is counted separately. Messages on any other topic go into one
/// shared counter.
const MAX_TOPICS: usize = 4096;

/// How many of the busiest topics are listed.
pub(crate) const LISTED: usize = 20;

/// The statistics of topics truncate each topic to this many bytes.
const KEY_BYTES: usize = 64;

/// A topic below this rate, in messages a second, is never listed among the busiest. Its counters
/// are dropped if too many topics are tracked.
const MIN_RATE: f64 = 0.05;

/// The factor by which a topic's message rate must exceed that of a topic in the list of the
/// busiest, to replace it. This keeps the list from changing with every update.
const HYSTERESIS: f64 = 1.25;

/// The traffic of one topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicStats {
    /// The topic up to its first space, truncated to 64 bytes.
    pub key: Vec<u8>,
    /// The topic's partition.
    pub partition: u16,
    /// The number of messages since the topic entered the list of the busiest topics. It never
    /// decreases while the topic stays there.
    pub messages: u64,
    /// Messages a second, as a moving average over a few seconds.
    pub messages_per_second: f64,
    /// Bytes a second, as a moving average over a few seconds.
    pub bytes_per_second: f64,
}

/// Counts the traffic of topics.
#[derive(Debug)]
pub(crate) struct Topics {
    topics: HashMap<Box<[u8]>, Traffic, FixedState>,
    others: u64,
    exact_left: u32,
    skip: u32,
    random: u64,
    updated_at: Time,
}

#[derive(Debug, Default)]
struct Traffic {
    partition: PartitionId,
    listed: bool,
    listed_messages: u64,
    /// The number of messages on the topic since its rates were last updated.
    messages: u64,
    bytes: u64,
    messages_per_second: f64,
    bytes_per_second: f64,
}

impl Topics {
    /// Under load, the statistics of topics count only one record in this many, on average.
    pub(crate) const STRIDE: u32 = 16;

    pub(crate) fn new(now: Time) -> Self {
        Self {
            topics: HashMap::default(),
            others: 0,
            exact_left: EXACT_PER_TICK,
            skip: 0,
            random: 0x9e37_79b9_7f4a_7c15,
            updated_at: now,
        }
    }

    /// Decides whether the statistics count the next record, which has `messages` messages. Returns
    /// the factor for its counts: 1 at low load, and under load either [`Self::STRIDE`], or 0 to
    /// skip it.
    pub(crate) fn weight(&mut self, messages: u32) -> u32 {
        if self.exact_left > 0 {
            self.exact_left = self.exact_left.saturating_sub(messages);
            return 1;
        }
        if self.skip > 0 {
            self.skip -= 1;
            return 0;
        }

        // Draw how many records to skip before the next sample, uniformly from 0 to 2 · (STRIDE −
        // 1). A fixed number could always hit the same topics of a publisher that cycles through
        // its topics. (Marsaglia, Xorshift RNGs, 2003.)
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.skip = (self.random >> 32) as u32 % (2 * Self::STRIDE - 1);
        Self::STRIDE
    }

    /// Adds messages and bytes to the traffic of a topic. `key` is the topic up to its first space.
    pub(crate) fn count(&mut self, whole_key: &[u8], messages: u64, bytes: u64) {
        let key = &whole_key[..whole_key.len().min(KEY_BYTES)];
        if !self.topics.contains_key(key) {
            if self.topics.len() >= MAX_TOPICS {
                self.others += messages;
                return;
            }
            let traffic = Traffic {
                partition: Partition::of_key(whole_key).into(),
                ..Traffic::default()
            };
            self.topics.insert(key.into(), traffic);
        }

        let Some(traffic) = self.topics.get_mut(key) else {
            return;
        };
        traffic.messages += messages;
        traffic.bytes += bytes;
        if traffic.listed {
            traffic.listed_messages += messages;
        } else {
            self.others += messages;
        }
    }

    /// Renews the number of messages that are counted exactly before sampling begins. Also updates
    /// the topics' rates, if that is due.
    pub(crate) fn tick(&mut self, now: Time) {
        self.exact_left = EXACT_PER_TICK;
        let since = now.saturating_sub(self.updated_at);
        if since >= RANK_TOPICS_EVERY {
            self.updated_at = now;
            self.update_rates(since.as_secs_f64());
        }
    }

    /// Updates each topic's message and byte rates with its counts of the last `seconds`, and
    /// chooses the busiest topics.
    fn update_rates(&mut self, seconds: f64) {
        // Compute the weight of the new counts, so that the rates are moving averages with a
        // half-life of about three seconds.
        let new = 1.0 - (-seconds / 4.0).exp();
        for traffic in self.topics.values_mut() {
            let mix = |old: f64, count: u64| old + new * (count as f64 / seconds - old);
            traffic.messages_per_second = mix(traffic.messages_per_second, traffic.messages);
            traffic.bytes_per_second = mix(traffic.bytes_per_second, traffic.bytes);
            traffic.messages = 0;
            traffic.bytes = 0;
        }

        if self.topics.len() > MAX_TOPICS / 2 {
            self.topics
                .retain(|_, traffic| traffic.messages_per_second >= MIN_RATE);
        }

        if self.topics.len() >= MAX_TOPICS {
            // The table is full even without idle topics. Drop its quieter half, so that new topics
            // can be counted.
            let mut rates: Vec<f64> = self.topics.values().map(Traffic::rank).collect();
            let (_, median, _) = rates.select_nth_unstable_by(MAX_TOPICS / 2, f64::total_cmp);
            let median = *median;
            self.topics.retain(|_, traffic| traffic.rank() > median);
        }

        self.choose_listed();
    }

    fn choose_listed(&mut self) {
        let mut all: Vec<(&[u8], &mut Traffic)> = self
            .topics
            .iter_mut()
            .map(|(key, traffic)| (&**key, traffic))
            .collect();
        all.sort_unstable_by(|(a, left), (b, right)| {
            right.rank().total_cmp(&left.rank()).then(a.cmp(b))
        });
        for (rank, (_, traffic)) in all.into_iter().enumerate() {
            let listed = rank < LISTED && traffic.messages_per_second >= MIN_RATE;
            if !listed {
                traffic.listed_messages = 0;
            }
            traffic.listed = listed;
        }
    }

    /// The statistics of the busiest topics, highest message rate first.
    pub(crate) fn listed(&self) -> Vec<TopicStats> {
        let listed = self.topics.iter().filter(|(_, traffic)| traffic.listed);
        let mut listed: Vec<TopicStats> = listed
            .map(|(key, traffic)| TopicStats {
                key: key.to_vec(),
                partition: traffic.partition.get(),
                messages: traffic.listed_messages,
                messages_per_second: traffic.messages_per_second,
                bytes_per_second: traffic.bytes_per_second,
            })
            .collect();
        listed.sort_unstable_by(|a, b| {
            let rates = b.messages_per_second.total_cmp(&a.messages_per_second);
            rates.then_with(|| a.key.cmp(&b.key))
        });
        listed
    }

    /// The number of messages whose topic was not listed among the busiest when they were
    /// published.
    pub(crate) fn others(&self) -> u64 {
        self.others
    }
}

impl Traffic {
    fn rank(&self) -> f64 {
        if self.listed {
            self.messages_per_second * HYSTERESIS
        } else {
            self.messages_per_second
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(topics: &mut Topics, from: u64, to: u64, mut each: impl FnMut(&mut Topics)) {
        for tick in from * 4..to * 4 {
            each(topics);
            topics.tick(Time::from_millis(250 * (tick + 1)));
        }
    }

    fn names(topics: &Topics) -> Vec<Vec<u8>> {
        topics.listed().into_iter().map(|topic| topic.key).collect()
    }

    #[test]
    fn a_long_key_shows_the_partition_that_routes_it() {
        let (mut topics, key) = (Topics::new(Time::ZERO), [b'a'; 100]);
        seconds(&mut topics, 0, 5, |topics| topics.count(&key, 1, 1));
        let routed = PartitionId::from(Partition::of_key(&key));
        assert_eq!(topics.listed()[0].partition, routed.get());
    }

    #[test]
    fn the_busiest_are_listed_and_everything_is_counted_once() {
        let mut topics = Topics::new(Time::ZERO);
        let mut all = 0;
        seconds(&mut topics, 0, 60, |topics| {
            for number in 0..100_u64 {
                let messages = 100 - number;
                let key = format!("topic {number:02}");
                topics.count(key.as_bytes(), messages, messages * 10);
                all += messages;
            }
        });
        let expected = (0..20).map(|it| format!("topic {it:02}").into_bytes());
        assert_eq!(names(&topics), expected.collect::<Vec<_>>());
        let first = &topics.listed()[0];
        assert!((first.messages_per_second - 400.0).abs() < 1.0, "{first:?}");
        assert!((first.bytes_per_second - 4000.0).abs() < 10.0, "{first:?}");
        let listed: u64 = topics.listed().iter().map(|topic| topic.messages).sum();
        assert_eq!(listed + topics.others(), all);
    }

    #[test]
    fn under_load_the_sample_is_accurate_for_alternating_topics() {
        let mut topics = Topics::new(Time::ZERO);
        seconds(&mut topics, 0, 60, |topics| {
            for record in 0..100_000_u64 {
                let weight = u64::from(topics.weight(1));
                if weight > 0 {
                    let key = format!("{}", record % 16);
                    topics.count(key.as_bytes(), weight, weight);
                }
            }
        });
        let listed = topics.listed();
        assert_eq!(listed.len(), 16);
        for topic in listed {
            // Compare with the true rate: 400,000 messages a second, spread over 16 topics.
            let wrong = (topic.messages_per_second - 25_000.0).abs() / 25_000.0;
            assert!(wrong < 0.1, "{topic:?}");
        }
    }

    #[test]
    fn remembered_topics_are_bounded_and_a_new_busy_topic_finds_room() {
        let mut topics = Topics::new(Time::ZERO);
        seconds(&mut topics, 0, 10, |topics| {
            for number in 0..10_000 {
                topics.count(format!("{number}").as_bytes(), 1, 1);
            }
        });
        assert!(topics.topics.len() <= MAX_TOPICS);
        seconds(&mut topics, 10, 20, |topics| {
            topics.count(b"new", 1000, 1);
        });
        assert_eq!(names(&topics)[0], b"new");
    }
}
