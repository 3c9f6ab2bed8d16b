//! Decides whether a group that falls behind may slow a publisher.

use zmesh_zmtp::frames::first_frame;

use crate::mesh::ClientId;
use crate::output::Grouped;
use crate::pubsub::context::{Context, SELF};
use crate::settings::QueuePolicy;

/// Names the publisher in those of its messages for which it may be slowed.
///
/// A PUB socket that is not read silently drops messages, also those for other subscribers. So does
/// an edge. These publishers are therefore slowed only if an ordinary subscriber would slow them.
pub(super) fn name_publisher(context: &mut Context, client: ClientId, messages: &mut [Grouped]) {
    let can_wait = !context.slow_links.is_lossy(client) && !client.is_internal();
    for message in messages {
        if can_wait || is_blocking(context, message) {
            message.publisher = Some(client);
        }
    }
}

/// Whether a node of the group's consumers has the policy `block` for this message.
fn is_blocking(context: &mut Context, message: &Grouped) -> bool {
    let topic = first_frame(&message.body);
    let matcher = &mut context.clients.matcher;
    let peers = &context.peers;
    context.nodes.ids_of(&message.queue).iter().any(|slot| {
        if *slot == SELF {
            let set = matcher.find(topic);
            return matcher.may_block(set);
        }
        let policy = peers
            .get(*slot)
            .and_then(|it| it.traffic.reports.policy_of(topic));
        policy.is_some_and(|(_, policy)| policy.when_full == QueuePolicy::Block)
    })
}
