//! Watches a node's drop counters, so that findings can say when drops happened.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use zmesh_core::core::Core;
use zmesh_core::pubsub::DropReason;
use zmesh_core::text;

use super::Shared;
use crate::findings::drops::{Cause, Counter, RecentDrop};
use crate::settings::QueuePolicy;

/// Without regular checks, a drop would be dated by the next query, which may come days later.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until the data thread ends.
pub(crate) async fn watch_drops(shared: Arc<Shared>) {
    while let Some(counters) = shared.data.ask(|driver| driver.read(counters)).await {
        shared.note_drops(counters);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The totals of this node's losses, by cause.
pub(super) fn counters(core: &Core) -> Vec<Counter> {
    let counter = |cause, total| Counter {
        cause,
        total,
        example: String::new(),
    };
    let stats = core.router().stats();
    let disconnected = stats.became_slow[QueuePolicy::Disconnect as usize];
    // A subscriber that disconnects wants no more messages.
    let mut all: Vec<_> = DropReason::ALL
        .map(|(_, reason)| reason)
        .into_iter()
        .filter(|it| *it != DropReason::SubscriberGone)
        .map(|it| counter(Cause::Message(it), stats.dropped[it as usize]))
        .collect();
    all.extend([
        counter(Cause::Disconnected, disconnected),
        counter(Cause::Evicted, core.values().stats().evicted),
        counter(Cause::Refused, core.refused_values()),
        counter(Cause::FollowerGap, core.services().follower_gaps()),
    ]);

    let trimmed = core.values().trimmed();
    all.push(Counter {
        example: text::of(&trimmed.topic),
        ..counter(Cause::Trimmed, trimmed.messages)
    });

    let router = core.router();
    for (cause, unreceived) in [
        (Cause::Forbidden, router.forbidden()),
        (Cause::Unwanted, router.unwanted()),
    ] {
        all.extend(unreceived.map(|dropped| Counter {
            example: text::of(&dropped.topic),
            ..counter(cause, dropped.messages)
        }));
    }

    all
}

impl Shared {
    /// Notes the current counters, and returns the drops of the last minutes.
    pub(super) fn note_drops(&self, counters: Vec<Counter>) -> Vec<RecentDrop> {
        let mut history = self.drops.lock().unwrap_or_else(PoisonError::into_inner);
        let now = self.uptime();
        history.note(counters, now);
        history.recent(now)
    }
}
