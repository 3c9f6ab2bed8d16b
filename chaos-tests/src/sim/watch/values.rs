//! Records values and their readers.

use bytes::Bytes;

use super::{ClientAt, Watch, unsent};
use crate::oracle::{Change, Id, Watcher, Write};
use crate::sim::Time;
use crate::sim::patterns::values::KEPT;
use crate::sim::tags::Tag;

impl Watch {
    /// Adds a value or a deletion, before its first attempt.
    pub fn add_write(&mut self, topic: &str, wants_ack: bool, deletes: bool) -> Id {
        let (id, sent) = (self.history.writes.len() as Id, unsent(topic, wants_ack));
        self.trace(|| format!("Write({id}) on {topic}, deletes: {deletes}"));
        self.history.writes.push(Write { sent, deletes });
        id
    }

    /// A value or a deletion that has arrived, or `None` if it was changed.
    pub fn change_of(&self, message: &[Bytes]) -> Option<Change> {
        let [topic, body] = message else { return None };
        let topic = String::from_utf8(topic.to_vec()).ok()?;
        let value = match Tag::of(body) {
            Some(Tag::Write(id)) if self.history.writes.get(id as usize)?.sent.name == topic => {
                Some(id)
            }
            _ if body.is_empty() => None,
            _ => return None,
        };
        Some(Change {
            at: self.now,
            waited: Time::ZERO,
            topic,
            value,
        })
    }

    /// Records a subscriber of all values. Topics with these prefixes have a `keep` above 1.
    pub fn watches(&mut self, client: ClientAt, histories: Vec<String>) {
        self.connection(client).watcher = Some(self.history.watchers.len());
        self.history.watchers.push(Watcher {
            node: client.0.0,
            from: self.now,
            prefix: KEPT.into(),
            histories,
            ..Watcher::default()
        });
    }

    /// Records a received value or deletion, which has `waited` at most this long for the
    /// subscriber to read. Returns `None` if the message is invalid.
    pub fn changed(&mut self, client: ClientAt, message: &[Bytes], waited: Time) -> Option<()> {
        let (change, index) = (self.change_of(message)?, self.connection(client).watcher?);
        self.trace(|| format!("{client:?} gets {:?} on {}", change.value, change.topic));
        self.history.watchers[index]
            .changes
            .push(Change { waited, ..change });
        Some(())
    }
}
