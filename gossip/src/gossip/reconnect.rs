//! Tries to reach dead members, so that a network partition ends without an operator.

use core::time::Duration;

use rand::RngExt;

use super::context::Context;
use crate::id::NodeId;
use crate::packet::Body;

#[derive(Debug, Default)]
pub(super) struct Reconnects {
    next: Duration,
}

impl Reconnects {
    pub(super) fn deadline(&self, context: &Context) -> Duration {
        let idle = context.table.dead().is_empty() || !context.announced;
        if idle { Duration::MAX } else { self.next }
    }

    /// Pings one dead member.
    pub(super) fn due(&mut self, context: &mut Context) {
        let now = context.now;
        if now < self.deadline(context) {
            return;
        }

        self.next = now + context.config.reconnect_pace;
        let next = |id: &NodeId| Some((context.table.get(*id)?.reconnect_at, *id));
        let Some((at, target)) = context.table.dead().iter().filter_map(next).min() else {
            return;
        };
        if at > now {
            self.next = self.next.max(at);
            return;
        }
        let wait = interval(context, target);
        let Some(entry) = context.table.get_mut(target) else {
            return;
        };

        entry.reconnect_at = now + wait;
        let nonce = entry.member.nonce;
        let seq = context.next_seq();
        context.send_member(target, Body::Ping { seq, target, nonce });
    }

    /// Schedules attempts for a member that has just died. The first one is at a random time, so
    /// that not all members try at once.
    pub(super) fn schedule(&mut self, context: &mut Context, id: NodeId) {
        let first = interval(context, id).mul_f64(context.rng.random::<f64>());
        let at = context.now + context.config.reconnect_pace + first;
        if let Some(entry) = context.table.get_mut(id) {
            entry.reconnect_at = at;
        }
        self.next = self.next.min(at);
    }
}

/// Time between two attempts of this node to reach a member that has gone.
pub(super) fn interval(context: &Context, id: NodeId) -> Duration {
    let config = &context.config;
    let members = u32::try_from(context.table.live().len()).unwrap_or(u32::MAX);
    let base_interval = config.reconnect_interval.saturating_mul(members.max(1));
    let entry = context.table.get(id);
    let age = entry.map_or(Duration::ZERO, |entry| entry.age(context.now));
    if age <= config.reconnect_backoff_after {
        return base_interval;
    }
    base_interval.mul_f64(age.as_secs_f64() / config.reconnect_backoff_after.as_secs_f64())
}
