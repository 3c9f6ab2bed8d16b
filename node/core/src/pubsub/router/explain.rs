//! Describes one topic for `zmesh explain`.

use bytes::Bytes;

use super::Router;
use crate::mesh::{ClientId, Instance, Time};
use crate::names::groups;
use crate::pubsub::DropReason;
use crate::pubsub::publish::origin::Origin;
use crate::settings::{QueuePolicy, TopicOrder};
use crate::wire::StreamId;

/// `zmesh explain` lists at most this many of a topic's subscribed prefixes, and at most this many
/// of its subscribers.
const LISTED: usize = 20;

/// Who subscribes to a topic, and what happens to its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explained {
    /// The prefixes that this node's clients subscribe to and that match the topic, and the names
    /// of their groups that match it. The list is sorted, and has at most 20 entries.
    pub prefixes: Vec<Vec<u8>>,
    /// The queues of the groups of the whole mesh that collect the topic, at most 20.
    pub groups: Vec<Bytes>,
    /// Whether the topic's last values are stored.
    pub is_kept: bool,
    /// Number of this node's clients that subscribe to the topic.
    pub subscribers: usize,
    /// Up to 20 of this node's clients that subscribe to the topic.
    pub clients: Vec<ClientId>,
    /// What happens to a message on this topic if a subscriber's queue is full.
    pub policy: QueuePolicy,
    /// The node that matches the topic's messages against the subscriptions, and sends them to the
    /// subscribers' nodes. For a topic with one order, that is the topic's owner, or the owner's
    /// successor while the link to the owner is down. For other topics, it is this node.
    pub sends_to: Instance,
    /// Whether the topic has one order for all publishers or one for each.
    pub order: TopicOrder,
    /// Whether the topic's partition is changing its owner, so that this node holds new messages
    /// back until the former owner has finished the earlier ones.
    pub moving: bool,
    /// The number of messages that this node's clients have published, and that have not reached
    /// all subscribers' nodes yet. For a topic with one order, the count covers the topic's
    /// partition. For any other topic, it covers all topics that are ordered only per publisher.
    pub undone_messages: u64,
    /// Why and when this node last dropped a message of the topic's partition.
    pub last_drop: Option<(DropReason, Time)>,
}

impl Router {
    /// Describes who subscribes to a topic at this node, and how its messages are routed. The call
    /// scans all prefixes of this node, so it must not be made often.
    pub fn explain(&mut self, topic: &[u8], now: Time) -> Explained {
        let context = self.context.at(now);
        let partition = context.partitions.of_topic(topic);
        let stream = Origin::stream_of(context, topic);
        let mut queues = self.origin.groups.queues_of(&context.nodes, topic);
        queues.retain(|it| !groups::is_nameless(it));
        queues.truncate(LISTED);

        let set = context.clients.matcher.find(topic);
        let (ids, lane) = context.clients.matcher.wanted_by(set);
        let all = self
            .subscriptions
            .interest()
            .prefixes()
            .map(|(prefix, _)| prefix);
        let wanted = |prefix: &&[u8]| {
            let own = groups::parts(prefix).map_or(*prefix, |(_, prefix)| prefix);
            topic.starts_with(own)
        };
        let mut prefixes: Vec<Vec<u8>> = all.filter(wanted).map(<[u8]>::to_vec).collect();
        prefixes.sort_unstable();
        prefixes.truncate(LISTED);

        let is_ordered = stream != StreamId::DIRECT;
        let (undone_messages, moving) = self.origin.in_flight.stream_status(stream);
        Explained {
            prefixes,
            groups: queues,
            is_kept: stream.is_values(),
            subscribers: ids.len(),
            clients: ids.iter().take(LISTED).copied().map(ClientId).collect(),
            policy: context.clients.matcher.policy(lane),
            sends_to: if is_ordered {
                context.owner_of(partition)
            } else {
                context.me
            },
            order: if is_ordered {
                TopicOrder::Topic
            } else {
                TopicOrder::Publisher
            },
            moving,
            undone_messages,
            last_drop: context.drops.get(&partition).copied(),
        }
    }
}
