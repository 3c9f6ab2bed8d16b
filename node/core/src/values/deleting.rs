//! Deletes last values for an operator. The node publishes the deletions itself, with acks, so they
//! reach subscribers and replicas like any others.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_zmtp::frames::last_frame;

use crate::mesh::{Instance, Time};
use crate::peers::Sessions;
use crate::pubsub::{NOBODY, Router, message_key};

/// How many operator requests to delete last values are tracked. Beyond this number, the oldest
/// request counts as failed.
const MAX_DELETIONS: usize = 64;

/// A topic whose value is to be deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The name of the topic.
    pub name: Vec<u8>,
    /// Whether the topic's messages have one frame. Subscribers expect the deletion in that form.
    pub has_one_frame: bool,
}

/// The progress of operators' requests to delete last values. For each numbered request, it counts
/// the topics whose deletion is not acked yet. A failed request is removed.
///
/// Invariant: there are at most [`MAX_DELETIONS`] requests, and no number is used twice.
#[derive(Debug, Default)]
pub(crate) struct Deletions {
    unacked: BTreeMap<u64, usize>,
    last: u64,
}

impl Deletions {
    /// Deletes the values of these topics.
    pub(crate) fn start(
        &mut self,
        router: &mut Router,
        sessions: &mut Sessions,
        me: Instance,
        topics: &[DeletedTopic],
        now: Time,
    ) -> Deletion {
        self.last += 1;
        let number = self.last;
        self.unacked.insert(number, topics.len());
        if self.unacked.len() > MAX_DELETIONS {
            self.unacked.pop_first();
        }

        let publisher = me.0.to_le_bytes();
        for (index, topic) in (0_u64..).zip(topics) {
            let id = Bytes::from([number, index].map(u64::to_le_bytes).concat());
            let (first, rest) = if topic.has_one_frame {
                ([&topic.name[..], b" "].concat(), Bytes::new())
            } else {
                (topic.name.clone(), last_frame(b""))
            };
            let key = message_key(&publisher, &id);
            router.handle_acked_publish(sessions, NOBODY, id, key, (&first, &rest), now);
        }

        Deletion(number)
    }

    /// How many topics of a request to delete values are not deleted yet; `None` if the request has
    /// failed.
    pub(crate) fn unacked(&self, deletion: Deletion) -> Option<usize> {
        self.unacked.get(&deletion.0).copied()
    }

    /// Notes the ack or the failure of the message that deletes one topic. A failure fails the
    /// operator's whole request.
    pub(crate) fn handle_answer(&mut self, id: &[u8], is_acked: bool) {
        let number = id.first_chunk().copied().map_or(0, u64::from_le_bytes);
        match self.unacked.get_mut(&number) {
            Some(unacked) if is_acked => *unacked -= 1,
            _ => {
                self.unacked.remove(&number);
            }
        }
    }
}

/// A handle to ask for the progress of an operator's deletion of last values.
#[derive(Clone, Copy, Debug)]
pub struct Deletion(u64);
