//! The last tasks of a draining node. They would be lost when the node stops, so they do not wait
//! at a full queue.

use super::Pushes;
use crate::queues::context::Context;
use crate::wire::queues::Message;

/// Which tasks of a draining node may exceed the limits of their queues. A client that can go on
/// sending must still wait for room, or it would fill the queue for as long as the drain lasts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LastTasks {
    /// The tasks that were pushed before [`Pushes::mark`].
    Marked,
    /// The tasks of `Marked`, and all tasks of PUSH and PUB sockets, because these sockets are
    /// being disconnected.
    OfSenders,
}

impl Pushes {
    pub(in crate::queues) fn set_last(&mut self, last: LastTasks) {
        self.last = Some(last);
    }

    /// Tells the owners which tasks of this draining node cannot wait for room. Each check repeats
    /// the message, so its loss does no harm.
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
            if let Some(number) = newest.max(marked).filter(|_| context.knows_backlogs(owner)) {
                let queue = queue.clone();
                context.send(owner, Message::LastTasks { queue, number });
            }
        }
    }
}
