//! Describes one topic for `zmesh explain`.

use super::Router;
use crate::mesh::{ClientId, Instance, Time};
use crate::names::groups;
use crate::pubsub::DropReason;
use crate::pubsub::publish::origin::Origin;
use crate::settings::{QueuePolicy, TopicOrder};
use crate::wire::StreamId;

/// How many prefixes and clients are listed at most.
const LISTED: usize = 20;

/// Who subscribes to a topic, and what happens to its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explained {
    /// This node's subscriptions that match the topic, shortest first, and the names of matching
    /// groups with members here; at most 20.
    pub prefixes: Vec<Vec<u8>>,
    /// Number of this node's clients that subscribe to the topic.
    pub subscribers: usize,
    /// Up to 20 of this node's clients that subscribe to the topic.
    pub clients: Vec<ClientId>,
    /// The policy that full subscribers' queues apply to the topic.
    pub policy: QueuePolicy,
    /// The node that matches new messages and sends them to the subscribers' nodes: this one,
    /// unless the topic has one order for all publishers. Then it is the owner, or a successor
    /// while the link to the owner is down.
    pub sends_to: Instance,
    /// Whether the topic has one order for all publishers or one for each.
    pub order: TopicOrder,
    /// Whether new messages wait until the partition's old owner has finished.
    pub moving: bool,
    /// Messages from this node's clients that are not done: those of the partition if it has one
    /// order, otherwise those of all topics without one.
    pub undone_messages: u64,
    /// When and why the partition last dropped a message here.
    pub last_drop: Option<(DropReason, Time)>,
}

impl Router {
    /// Explains a topic. It looks at every prefix, so it must not be called often.
    pub fn explain(&mut self, topic: &[u8], now: Time) -> Explained {
        let context = self.context.at(now);
        let partition = context.partitions.of_topic(topic);
        let stream = Origin::stream_of(context, topic);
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
        let (undone_messages, moving) = self.origin.in_flight.standing(stream);
        Explained {
            prefixes,
            subscribers: ids.len(),
            clients: ids.iter().take(LISTED).copied().map(ClientId).collect(),
            policy: context.clients.matcher.policy(lane),
            sends_to: match is_ordered {
                true => context.owner_of(partition),
                false => context.me,
            },
            order: match is_ordered {
                true => TopicOrder::Topic,
                false => TopicOrder::Publisher,
            },
            moving,
            undone_messages,
            last_drop: context.drops.get(&partition).copied(),
        }
    }
}
