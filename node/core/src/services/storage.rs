//! `$zmesh.storage`: tells a publisher how the mesh stores a topic, and so what an empty message
//! would do there.

use bytes::Bytes;
use zmesh_zmtp::frames::last_frame;
use zmesh_zmtp::parts::Parts;

use super::context::Context;
use crate::command::{Form, MAX_NAME_BYTES, Refusal, Reply};
use crate::mesh::ClientId;
use crate::pubsub::Orders;

const FORMAT: &str = "the format is [$zmesh.storage, id, topic], with an id of at most 255 bytes";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StorageQuery {
    pub(super) reply: Reply,
    pub(super) topic: Bytes,
}

impl StorageQuery {
    pub(super) fn parse(message: &Parts<'_>, mut reply: Reply) -> Result<Self, Refusal> {
        let id = message.get(1).filter(|it| it.len() <= MAX_NAME_BYTES);
        reply.form = id.clone().map_or(Form::Plain, Form::Named);
        match (id, message.get(2), message.count()) {
            (Some(_), Some(topic), 3) => Ok(Self { reply, topic }),
            _ => Err(Refusal {
                reply,
                text: FORMAT.into(),
            }),
        }
    }

    pub(super) fn answer(&self, context: &mut Context, rules: &mut Orders, client: ClientId) {
        let word = match rules.rule_of(&self.topic) {
            Some(rule) if rule.is_feed => "feed",
            Some(rule) if rule.keep > 0 => "values",
            _ => "none",
        };
        context.write(client, &self.reply.head(true), &last_frame(word.as_bytes()));
    }
}
