//! Events of the mesh, as this node sees them. Each event is logged, counted, added to the list of
//! recent events, and sent to the clients that subscribe to it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::sync::mpsc;

use crate::metrics::{EVENTS, Metrics};
use crate::refusals::Refusals;
use crate::report::{Event, EventKind};

/// How many events are remembered for the HTTP API.
const REMEMBERED: usize = 256;

/// How many events may wait for the data thread. Further ones are still logged, counted and listed,
/// but not sent to subscribers, which can see the gap in the numbers.
const WAITING: usize = 1024;

/// The events of a node; clones share them.
#[derive(Clone, Debug)]
pub struct Events {
    node: Arc<str>,
    metrics: Metrics,
    latest: Arc<Mutex<Latest>>,
    refusals: Refusals,
    to_clients: mpsc::Sender<Event>,
}

#[derive(Debug, Default)]
struct Latest {
    seq: u64,
    events: VecDeque<Event>,
}

impl Events {
    /// Creates a node's events. The returned receiver gets the events to send to clients.
    pub fn new(node: &str, metrics: Metrics) -> (Self, mpsc::Receiver<Event>) {
        let (to_clients, for_clients) = mpsc::channel(WAITING);
        let events = Self {
            node: node.into(),
            metrics,
            latest: Arc::default(),
            refusals: Refusals::default(),
            to_clients,
        };
        (events, for_clients)
    }

    /// Reports an event. `subject` is what it is about, and `text` is a sentence for people,
    /// without a full stop.
    pub fn emit(&self, kind: EventKind, subject: &str, text: &str, fields: &[(&str, String)]) {
        let details: BTreeMap<String, String> = fields
            .iter()
            .map(|(name, value)| ((*name).into(), value.clone()))
            .collect();
        if kind.is_warning() {
            tracing::warn!(event = kind.name(), subject, "{text}");
        } else {
            tracing::info!(event = kind.name(), subject, "{text}");
        }

        self.metrics.add(&EVENTS, &[kind.name()], 1);
        self.record_and_publish(Event {
            event: kind.name().into(),
            node: self.node.to_string(),
            seq: 0,
            at_ms: wall_clock_ms(),
            subject: subject.into(),
            text: text.into(),
            fields: details,
        });
    }

    /// The name of this node.
    pub fn node(&self) -> &str {
        &self.node
    }

    /// The metrics, for counters that belong to an event.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The clients that were refused lately.
    pub fn refusals(&self) -> &Refusals {
        &self.refusals
    }

    /// The latest events, oldest first.
    pub fn latest(&self, max_events: usize) -> Vec<Event> {
        let latest = self.lock();
        let surplus = latest.events.len().saturating_sub(max_events);
        latest.events.iter().skip(surplus).cloned().collect()
    }

    /// Numbers an event, remembers it, and passes it to clients. All of this happens under one
    /// lock, so that the numbers, the list and the clients agree on the order.
    fn record_and_publish(&self, mut event: Event) {
        let mut latest = self.lock();
        latest.seq += 1;
        event.seq = latest.seq;
        if latest.events.len() >= REMEMBERED {
            latest.events.pop_front();
        }
        latest.events.push_back(event.clone());
        if self.to_clients.try_send(event).is_err() {
            tracing::debug!(
                "an event is not sent to clients: the data thread is busy or has ended"
            );
        }
    }

    /// The lock is held briefly, and only for events and queries.
    fn lock(&self) -> MutexGuard<'_, Latest> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Milliseconds since 1970; 0 if the clock is before that.
pub fn wall_clock_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(0)
}
