//! The answers to clients' commands.

use zmesh_zmtp::address::Address;

use super::replies::Replies;
use crate::mesh::ClientId;
use crate::names::groups;
use crate::output::PublishError;

/// What a client that joins a group is told about whether the group has existed before.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Continuity {
    Unasked,
    New,
    Continued,
}

/// Confirms to a client that it has joined the group `name`, and that all nodes know this.
pub(crate) fn notify_joined(
    replies: &mut Replies,
    client: ClientId,
    name: &[u8],
    continuity: Continuity,
) {
    if let Some((group, prefix)) = groups::parts(name) {
        let mut frames = vec![b"$zmesh.subscribed", prefix, group];
        match continuity {
            Continuity::Unasked => {}
            Continuity::New => frames.push(b"new"),
            Continuity::Continued => frames.push(b"continued"),
        }
        replies.send(client, &Address::NONE, &frames);
    }
}

/// Sends a publisher the ack for its message `id`. If the message came through a ZeroMQ proxy, `id`
/// begins with the return address of the publisher.
pub(crate) fn notify_published(replies: &mut Replies, client: ClientId, id: &[u8], receivers: u32) {
    let (address, id) = Address::split(id);
    let receivers = receivers.to_string();
    let frames = [b"$zmesh.published", id, receivers.as_bytes()];
    replies.send(client, &address, &frames);
}

/// The text of the error `timeout` for a task or message that found no node for its replica.
pub(crate) const NO_REPLICA: &str = "this node has `min-copies = 2`, and no other one to store a \
                                     second copy: send it again with the same id, to another node \
                                     or when one is back";

/// Sends a publisher an error instead of an ack: its message was refused, or may not have reached
/// all interested nodes.
pub(crate) fn notify_unpublished(
    replies: &mut Replies,
    client: ClientId,
    id: &[u8],
    why: PublishError,
) {
    let (code, text) = match why {
        PublishError::Late => (
            "timeout",
            "an interested node has not acked the message in time, and may or may not have it: \
             send it again with the same id",
        ),
        PublishError::NoReplica => ("timeout", NO_REPLICA),
        PublishError::Leaving => (
            "busy",
            "this node is about to end and has not taken the message: publish it at another",
        ),
        PublishError::Full => (
            "busy",
            "subscribers do not keep up, and this node can hold no more on its way to them: \
             publish it again later",
        ),
        PublishError::Paused => (
            "busy",
            "this node was paused, so the value may be outdated: unless another node has acked \
             it, send it again with the same id",
        ),
        PublishError::LacksRules => (
            "busy",
            "no other node has reached this one yet, so it knows neither their subscribers nor \
             their rules: publish at another node, and check the link ports with `zmesh doctor`",
        ),
        PublishError::OutboxFull => (
            "busy",
            "this edge has no room for more messages to its hub: send it again later, and check \
             the uplink with `zmesh edges`",
        ),
        PublishError::GroupFull => (
            "busy",
            "a group that wants the message does not keep up and has no room for more; the \
             others have it: send it again later with the same id",
        ),
    };

    let (address, id) = Address::split(id);
    let frames = [b"$zmesh.error", code.as_bytes(), text.as_bytes(), id];
    replies.send(client, &address, &frames);
}

/// Sends the error `bad_request` to a client. If the client is a ZeroMQ proxy, `address` names the
/// socket behind it that gets the error.
pub(crate) fn refuse(
    replies: &mut Replies,
    client: ClientId,
    address: &Address,
    text: &str,
    id: &[u8],
) {
    let frames = [b"$zmesh.error", &b"bad_request"[..], text.as_bytes(), id];
    replies.send(client, address, &frames);
}

/// Sends the error `denied` to a client that lacks the permission for a command.
pub(crate) fn deny(
    replies: &mut Replies,
    client: ClientId,
    address: &Address,
    text: &str,
    id: &[u8],
) {
    let frames = [&b"$zmesh.error"[..], b"denied", text.as_bytes(), id];
    replies.send(client, address, &frames);
}
