//! Asks owners to accept the remaining uncommitted tasks of a draining node even into full queues,
//! because these tasks would be lost when the node stops.

use super::Pushes;
use crate::queues::context::Context;
use crate::wire::queues::Message;

/// Which uncommitted tasks of a draining node the owners accept even into full queues. New tasks of
/// a client that can go on sending are excluded, because that client would overfill the queue for
/// as long as the drain lasts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LastTasks {
    /// The tasks that were already uncommitted when the drain called [`Pushes::mark`] to begin
    /// waiting for them.
    Marked,
    /// The tasks that `Marked` covers, and also all later tasks from PUSH and PUB sockets. These
    /// sockets are being disconnected, so they cannot go on filling the queue.
    OfSenders,
}

impl Pushes {
    pub(in crate::queues) fn set_last(&mut self, last: LastTasks) {
        self.last = Some(last);
    }

    /// Tells the owners which tasks of this draining node they must accept even into full queues.
    /// It is called on each tick, so a lost message does no harm.
    pub(in crate::queues) fn announce_last(&self, context: &mut Context) {
        let Some(last) = self.last else {
            return;
        };
        context.start_ticking();
        for (queue, outgoing) in &self.queues {
            let newest = match last {
                _ if self.is_withdrawn => outgoing.newest(),
                LastTasks::OfSenders => outgoing.newest_without_ack(),
                LastTasks::Marked => None,
            };
            let marked = outgoing.up_to(self.marked).last().map(|it| it.task.number);
            let owner = context.owner_of(queue);
            if let Some(number) = newest.max(marked)
                && context.mesh.is_live(owner)
            {
                let queue = queue.clone();
                context.send(owner, Message::LastTasks { queue, number });
            }
        }
    }
}
