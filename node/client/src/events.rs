//! What a client tells its program and the log.

use std::fmt;
use std::sync::Arc;

use crate::{Error, Status};

/// What happens to a client and its connections.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A connection to this node is open.
    Connected(String),
    /// A connection to this node has ended, or was replaced by another connection.
    Lost(String),
    /// A connection has failed to reach any of its nodes, and keeps trying.
    Unreachable(Error),
    /// A message of a worker was refused. The worker continues.
    Refused(Error),
    /// A node has read the registration of a worker, also after a reconnect.
    #[non_exhaustive]
    Registered {
        /// The service, the queue, or the first prefix of the group.
        name: Vec<u8>,
    },
    /// Every node knows the group of a worker.
    Joined,
    /// A worker has joined a prefix of its group, also after a reconnect. This needs nodes of
    /// 0.2.2 or later.
    #[non_exhaustive]
    Group {
        /// The name of the group.
        group: Vec<u8>,
        /// The prefix.
        prefix: Vec<u8>,
        /// Whether this join has created the group. If so, the group lacks the messages published
        /// since its allowed absence ran out.
        is_new: bool,
    },
    /// A follower has received only errors or no answer for 15 s, and keeps trying.
    Stalled(Error),
    /// The state of the whole client has changed.
    Status(Status),
    /// A subscription was interrupted, and may have missed messages. Every node knows it again, so
    /// a cache that reloads now misses nothing. The subscription's `receive` emits this event.
    #[non_exhaustive]
    Gap {
        /// A prefix of the subscription. Each prefix gets its own event.
        prefix: Vec<u8>,
    },
    /// Handlers have run past the deadlines of their requests. Each worker reports this at most
    /// every 10 s.
    #[non_exhaustive]
    Overrun {
        /// The name of the service.
        service: Vec<u8>,
        /// The number of overruns since the last event.
        count: u64,
    },
}

/// Logs events, and passes them to the program.
#[derive(Clone, Default)]
pub(crate) struct Observer(Option<Arc<dyn Fn(Event) + Send + Sync>>);

impl Observer {
    pub(crate) fn new(observer: impl Fn(Event) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(observer)))
    }

    /// Logs the event, unless its source has done so, and passes it to the observer, if any.
    pub(crate) fn emit(&self, event: Event) {
        match &event {
            Event::Connected(node) => tracing::debug!(node, "connected"),
            Event::Lost(node) => tracing::debug!(node, "connection lost"),
            Event::Unreachable(error) => tracing::debug!(%error, "cannot connect"),
            Event::Refused(error) => tracing::warn!(%error, "a worker's message was refused"),
            Event::Stalled(error) => tracing::warn!(%error, "a follower keeps trying"),
            Event::Registered { name } => {
                tracing::debug!(name = %name.escape_ascii(), "a worker has registered");
            }
            Event::Joined => tracing::debug!("every node knows the group"),
            Event::Group { group, is_new, .. } => {
                if *is_new {
                    tracing::info!(group = %group.escape_ascii(), "began a group")
                } else {
                    tracing::debug!(group = %group.escape_ascii(), "joined a group")
                }
            }
            Event::Overrun { service, count } => {
                let service = service.escape_ascii();
                tracing::warn!(%service, count, "handlers have run past their deadlines");
            }
            // These are logged at their source, which knows whether a restart was announced.
            Event::Status(_) | Event::Gap { .. } => {}
        }
        if let Some(observer) = &self.0 {
            observer(event);
        }
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").finish_non_exhaustive()
    }
}
