//! The order within each topic of a sticky consumer.

use foldhash::HashSet;

use super::Job;
use crate::Frames;

/// The topics that have a running job. A node with the feature `serial` sends no second message of
/// such a topic, but an older node does.
#[derive(Default)]
pub(super) struct BusyTopics(HashSet<Vec<u8>>);

impl BusyTopics {
    pub(super) fn admits(&self, message: &Frames) -> bool {
        self.0.is_empty() || !self.0.contains(topic_of(message))
    }

    pub(super) fn begin(&mut self, job: &mut Job, message: &Frames) {
        let topic = job.topic.insert(topic_of(message).to_vec());
        self.0.insert(topic.clone());
    }

    /// Returns whether the job has kept a topic busy.
    pub(super) fn end(&mut self, job: &Job) -> bool {
        match &job.topic {
            Some(topic) => self.0.remove(topic),
            None => false,
        }
    }
}

/// The topic of a message. In a single-frame message, the topic ends at the first space.
fn topic_of(message: &Frames) -> &[u8] {
    let first = message.at(0);
    match message.get(1) {
        Some(_) => first,
        None => first.split(|it| *it == b' ').next().unwrap_or(first),
    }
}
