//! The load of a run: its path, its topics, and which subscriber gets which message.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

/// The path between publishers and subscribers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Path {
    /// A TCP connection over loopback.
    Direct,
    /// Nodes of a mesh. The subscribers connect to those of `to` in turn.
    Mesh {
        from: SocketAddr,
        to: Vec<SocketAddr>,
    },
    /// The same with `zmesh-client`. With a key, it is the only path through the mesh.
    Rust {
        from: SocketAddr,
        to: Vec<SocketAddr>,
        is_encrypted: bool,
    },
    /// The same with minimal clients, like those for NATS.
    Bare {
        from: SocketAddr,
        to: Vec<SocketAddr>,
    },
    /// NATS servers, with the clients at the same positions.
    Nats {
        from: SocketAddr,
        to: Vec<SocketAddr>,
    },
}

impl Path {
    /// The nodes of the senders and of the receivers, if it leads through a mesh.
    pub(super) fn nodes(&self) -> Option<(SocketAddr, &[SocketAddr])> {
        match self {
            Self::Mesh { from, to } | Self::Rust { from, to, .. } | Self::Bare { from, to } => {
                Some((*from, to))
            }
            Self::Direct | Self::Nats { .. } => None,
        }
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Direct => "direct",
            Self::Rust {
                is_encrypted: false,
                ..
            } => "Rust",
            Self::Mesh { .. } | Self::Rust { .. } => "mesh",
            Self::Bare { .. } => "bare",
            Self::Nats { .. } => "NATS",
        })
    }
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) path: Path,
    /// Size of a payload in bytes.
    pub(super) size: usize,
    pub(super) publishers: usize,
    pub(super) subscribers: usize,
    /// Message `n` of a run has topic `n % topics.len()`.
    pub(super) topics: Vec<String>,
    /// Whether subscriber `n` subscribes to topic `n`. Otherwise all subscribe to the first topic,
    /// which is a prefix of the others.
    pub(super) topic_per_subscriber: bool,
    /// Timeout for the connections and subscriptions.
    pub(super) timeout: Duration,
}

impl Plan {
    /// Number of different subscriptions. Message `n` matches subscription `n % subscriptions`,
    /// and subscriber `n` has that subscription.
    pub(super) fn subscriptions(&self) -> usize {
        if self.topic_per_subscriber {
            self.subscribers
        } else {
            1
        }
    }

    /// The prefix to which a subscriber subscribes.
    pub(super) fn prefix(&self, subscriber: usize) -> &str {
        &self.topics[subscriber % self.subscriptions()]
    }

    /// How many of the `count` messages of a run a subscriber must receive.
    pub(super) fn expected(&self, count: u64, subscriber: usize) -> u64 {
        let subscriptions = self.subscriptions();
        share(count, subscriptions, subscriber % subscriptions)
    }

    /// The number of missing messages, from the number that each subscriber has received.
    pub(super) fn lost(&self, count: u64, received: impl Iterator<Item = u64>) -> u64 {
        let missing = |(number, received)| self.expected(count, number).saturating_sub(received);
        received.enumerate().map(missing).sum()
    }

    /// The number of messages that have reached all their subscribers, from the number that each
    /// subscriber has received.
    pub(super) fn delivered(&self, received: impl Iterator<Item = u64>) -> u64 {
        if self.topic_per_subscriber {
            received.sum()
        } else {
            received.min().unwrap_or(0)
        }
    }
}

/// The topics of a plan: the first as given, the others numbered.
pub(super) fn topics(first: &str, count: usize) -> Vec<String> {
    let others = (1..count).map(|number| format!("{first}.{number}"));
    std::iter::once(first.to_string()).chain(others).collect()
}

/// Topics of equal length, so that none is a prefix of another.
pub(super) fn disjoint_topics(prefix: &str, count: usize) -> Vec<String> {
    let width = count.to_string().len();
    let topic = |number| format!("{prefix}.{number:0width$}");
    (0..count).map(topic).collect()
}

/// The size of one part, if `count` things are dealt out to `parts` parts in turn.
pub(super) fn share(count: u64, parts: usize, part: usize) -> u64 {
    let parts = parts as u64;
    let part = part as u64;
    count / parts + u64::from(part < count % parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_topic_begins_with_the_first_and_differs() {
        assert_eq!(topics("a", 1), ["a"]);
        assert_eq!(topics("a", 3), ["a", "a.1", "a.2"]);
    }

    #[test]
    fn each_subscriber_is_checked_against_its_own_share() {
        let plan = |topic_per_subscriber| Plan {
            path: Path::Direct,
            size: 0,
            publishers: 1,
            subscribers: 3,
            topics: disjoint_topics("t", 3),
            topic_per_subscriber,
            timeout: Duration::ZERO,
        };
        assert_eq!(plan(true).lost(10, [4, 3, 3].into_iter()), 0);
        assert_eq!(plan(true).lost(10, [3, 4, 3].into_iter()), 1);
        assert_eq!(plan(false).lost(10, [10, 9, 7].into_iter()), 4);
    }

    #[test]
    fn no_disjoint_topic_is_a_prefix_of_another() {
        let topics = disjoint_topics("a", 101);
        for prefix in &topics {
            assert_eq!(topics.iter().filter(|it| it.starts_with(prefix)).count(), 1);
        }
    }
}
