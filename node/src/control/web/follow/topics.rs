//! Where an event stream is in each of its topics, and whether it has caught up.
//!
//! A page does not say whether more messages follow. So the stream asks for the cursor of the
//! topic's end. It has caught up when it reaches that cursor, however many messages arrive
//! meanwhile.

use bytes::Bytes;
use zmesh_core::text;

use super::query::{NOW, Query, SEPARATOR};
use crate::zmtp::frames::message;

/// The topics of one stream.
pub(super) struct Topics {
    all: Vec<Topic>,
    wants_caught_up: bool,
    /// Whether the client was told that it has caught up, and has had no gap since.
    has_notified: bool,
}

struct Topic {
    name: Bytes,
    cursor: String,
    progress: Progress,
}

/// How far a topic is from its end.
#[derive(PartialEq, Eq)]
enum Progress {
    /// The next page starts with the oldest message, which may be newer than any end cursor known
    /// so far.
    Unplaced,
    /// The stream has a position, but does not know the end.
    Placed,
    /// The stream is reading towards this end cursor.
    Until(String),
    CaughtUp,
}

/// A read of the topic with this index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Asks for the messages after the topic's cursor.
    Page(usize),
    /// Asks for the cursor of the topic's end. The node answers at once.
    End(usize),
}

impl Question {
    pub(super) fn topic(self) -> usize {
        match self {
            Self::Page(topic) | Self::End(topic) => topic,
        }
    }
}

impl Topics {
    /// Starts each topic at its cursor from the query. A topic without one has no position yet.
    pub(super) fn new(query: Query) -> Self {
        let all = query.topics.into_iter().map(|(name, cursor)| Topic {
            name: name.into(),
            progress: if cursor.is_empty() {
                Progress::Unplaced
            } else {
                Progress::Placed
            },
            cursor,
        });
        Self {
            all: all.collect(),
            wants_caught_up: query.wants_caught_up,
            has_notified: false,
        }
    }

    /// The line with the id of an event.
    pub(super) fn id_line(&self) -> String {
        let cursors: Vec<_> = self.all.iter().map(|it| it.cursor.as_str()).collect();
        format!("id: {}\n", cursors.join(SEPARATOR))
    }

    /// One read per topic, of a kind that is answered at once. Only a stream with a single topic
    /// reads a page here, because the answers stay in memory until all have arrived.
    pub(super) fn first_questions(&self) -> Vec<Question> {
        match &self.all[..] {
            [only] if only.cursor.is_empty() => vec![Question::Page(0)],
            all => (0..all.len()).map(Question::End).collect(),
        }
    }

    pub(super) fn next_question(&self, topic: usize) -> Question {
        if self.wants_caught_up && self.all[topic].progress == Progress::Placed {
            Question::End(topic)
        } else {
            Question::Page(topic)
        }
    }

    /// The message that asks a question.
    pub(super) fn read(&self, question: Question) -> Vec<u8> {
        let topic = &self.all[question.topic()];
        let (kind, cursor) = match question {
            Question::Page(_) => (b'p', topic.cursor.as_str()),
            Question::End(_) => (b'e', NOW),
        };
        let id = [kind, question.topic() as u8];
        message(&[b"$zmesh.read", &id[..], &topic.name, cursor.as_bytes()])
    }

    /// The question that an answer with this id belongs to.
    pub(super) fn question(&self, id: &[u8]) -> Option<Question> {
        let question = match *id {
            [b'p', topic] => Question::Page(topic.into()),
            [b'e', topic] => Question::End(topic.into()),
            _ => return None,
        };
        (question.topic() < self.all.len()).then_some(question)
    }

    /// Moves a topic's cursor to a position in a page. Returns whether the cursor has changed.
    pub(super) fn advance(&mut self, topic: usize, cursor: &str) -> bool {
        let topic = &mut self.all[topic];
        match &topic.progress {
            Progress::Unplaced => topic.progress = Progress::Placed,
            Progress::Until(end) if end == cursor => topic.progress = Progress::CaughtUp,
            _ => {}
        }

        let has_moved = topic.cursor != cursor;
        cursor.clone_into(&mut topic.cursor);
        has_moved
    }

    pub(super) fn handle_gap(&mut self, topic: usize, cursor: String) {
        self.all[topic].cursor = cursor;
        self.all[topic].progress = Progress::Unplaced;
        self.has_notified = false;
    }

    /// Notes the cursor of a topic's end.
    pub(super) fn handle_end(&mut self, topic: usize, end: String) {
        let topic = &mut self.all[topic];
        if topic.cursor == NOW || topic.cursor == end {
            topic.cursor = end;
            topic.progress = Progress::CaughtUp;
        } else if topic.progress == Progress::Placed {
            topic.progress = Progress::Until(end);
        }
    }

    /// Whether to tell the client now that it has caught up.
    pub(super) fn take_caught_up(&mut self) -> bool {
        let is_due = self.wants_caught_up
            && !self.has_notified
            && self.all.iter().all(|it| it.progress == Progress::CaughtUp);
        self.has_notified |= is_due;
        is_due
    }

    /// The topic name to put in a gap event. For compatibility with existing clients, a stream with
    /// a single topic and no `caught-up` gets no name.
    pub(super) fn name_in_gap(&self, topic: usize) -> Option<Bytes> {
        (self.all.len() > 1 || self.wants_caught_up).then(|| self.all[topic].name.clone())
    }

    /// Adds the topic to the text of an error, if the stream has several.
    pub(super) fn explain(&self, question: Option<Question>, why: String) -> String {
        match question {
            Some(question) if self.all.len() > 1 => {
                let name = text::of(&self.all[question.topic()].name);
                format!("topic {name}: {why}")
            }
            _ => why,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics(cursors: &[&str]) -> Topics {
        let all = cursors.iter().map(|it| (Vec::new(), it.to_string()));
        Topics::new(Query {
            topics: all.collect(),
            wants_caught_up: true,
        })
    }

    #[test]
    fn a_stream_catches_up_when_it_passes_the_end_that_it_has_asked_for() {
        let mut topics = topics(&["1", "now", "7"]);
        for (topic, end) in ["3", "5", "7"].into_iter().enumerate() {
            topics.handle_end(topic, end.into());
        }
        assert_eq!(topics.id_line(), "id: 1.5.7\n");

        let told = ["2", "3", "4"].map(|cursor| {
            topics.advance(0, cursor);
            topics.take_caught_up()
        });
        assert_eq!(told, [false, true, false]);
    }

    #[test]
    fn after_a_gap_the_end_is_asked_for_only_after_the_first_page() {
        let mut topics = topics(&["now"]);
        topics.handle_end(0, "1".into());
        assert!(topics.take_caught_up());

        topics.handle_gap(0, "gap".into());
        assert_eq!(topics.next_question(0), Question::Page(0));
        topics.advance(0, "8");
        assert_eq!(topics.next_question(0), Question::End(0));
        topics.handle_end(0, "9".into());
        assert_eq!(topics.next_question(0), Question::Page(0));
        assert!(!topics.take_caught_up());

        topics.advance(0, "9");
        assert!(topics.take_caught_up());
    }
}
