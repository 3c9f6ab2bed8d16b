//! Estimates the hub's clock at a node of an edge.
//!
//! The estimate is an offset from the *uptime* of a process, which is its monotonic clock. The
//! clock that the edge's nodes share is no usable reference, because it jumps when they meet.

use std::num::Saturating;

use super::uptimes::Uptimes;
use super::write::Moment;
use crate::edges::context::Context;
use crate::edges::timers::{
    CLOCK_SHARE_EVERY, ERA_GRID_NANOS, HUB_CLOCK_PRECISION, HUB_CLOCK_STEP,
};
use crate::mesh::{Instance, Time};
use crate::wire::edges::Notice;
use crate::wire::edges::clocks::{Era, Nanos, Readings, nanos, stamp_of};

/// An edge's estimate of the hub's clock, from the latest measurement by any node of the edge. Last
/// values that are written at the edge get their stamps from it.
///
/// Invariant: the estimate changes only if a reading contradicts it, so jitter reorders no writes.
#[derive(Debug, Default)]
pub(super) struct HubClock {
    /// The latest measurement by any node of the edge.
    measured: Option<Measurement>,
    uptimes: Uptimes,
    last_write: Nanos,
    next_share: Time,
    /// A counter that rises whenever the estimate of the hub's clock may have changed.
    version: u64,
}

/// A measurement of the hub's clock, relative to the uptime of the node that `era` names.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    era: Era,
    /// That node's uptime at the moment of the measurement.
    at: Nanos,
}

/// A measurement of the hub's clock by pings: a lower and an upper bound for that clock minus this
/// node's uptime.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe {
    least: Nanos,
    most: Nanos,
    /// How many answered pings this measurement combines. Answers that arrive in a burst count
    /// once.
    trips: u32,
    counted_at: Nanos,
    /// This node's uptime when the last ping was sent.
    sent: Nanos,
    /// The hub's time at the last jump of its clock.
    since: Nanos,
}

impl Probe {
    /// Measures the hub's clock from one ping, which left at `sent` and was answered at `now`. The
    /// answer has a `reading` of that clock, and for how long the clock had run without a jump
    /// (`steady`).
    pub(super) fn new(sent: Time, now: Time, reading: u64, steady: Time) -> Self {
        let reading = Saturating(reading.into());
        let sent = nanos(sent.min(now));
        let since = reading - nanos(steady);
        Self {
            least: reading - nanos(now),
            most: reading - sent,
            trips: 1,
            counted_at: nanos(now),
            sent,
            since: since - since % Saturating(ERA_GRID_NANOS.into()),
        }
    }

    /// Narrows this measurement with an `earlier` one, if their ranges overlap, and continues its
    /// count of round trips.
    pub(super) fn combined_with(mut self, earlier: Self) -> Self {
        let least = self.least.max(earlier.least);
        let most = self.most.min(earlier.most);
        if least <= most {
            self.least = least;
            self.most = most;
        }
        if self.counted_at - earlier.counted_at >= HUB_CLOCK_PRECISION {
            self.trips = earlier.trips.saturating_add(1);
        } else {
            self.trips = earlier.trips;
            self.counted_at = earlier.counted_at;
        }
        self
    }

    fn is_precise(&self) -> bool {
        self.most - self.least <= HUB_CLOCK_PRECISION * Saturating(self.trips.into())
    }
}

impl HubClock {
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn uptimes(&self) -> &Uptimes {
        &self.uptimes
    }

    pub(super) fn measured_at(&self, context: &Context<'_>) -> Option<Nanos> {
        Some(self.own(context)?.at)
    }

    /// The hub's clock minus this node's uptime, or `None` until the hub's clock is measured.
    pub(super) fn start(&self, context: &Context<'_>) -> Option<Nanos> {
        Some(self.own(context)?.era.start)
    }

    /// How many nanoseconds the hub's clock is ahead of the edge's clock.
    pub(super) fn offset(&self, context: &Context<'_>) -> Option<i64> {
        let start = Saturating(context.base.values().clock_start().get().into());
        Some((self.start(context)? - start).0 as i64)
    }

    /// For each known process of the edge, the offset that converts its uptime to the hub's time.
    /// The offsets apply to the current *era*: the period since the hub's clock last jumped.
    pub(super) fn eras(&self, context: &Context<'_>) -> Vec<Era> {
        let Some(Measurement { era: own, .. }) = self.own(context) else {
            return Vec::new();
        };
        let others = self.uptimes.leads().map(|(node, lead)| Era {
            node,
            start: own.start - lead,
            ..own
        });
        others.chain([own]).collect()
    }

    /// Reads the uptime, the edge's clock and the estimated hub's clock for a newly written value.
    /// No two writes of this node get the same uptime. Until the hub's clock is measured, it is
    /// assumed to be `stored_offset` ahead of the edge's.
    pub(super) fn next_moment(&mut self, context: &Context<'_>, stored_offset: i64) -> Moment {
        self.last_write = nanos(context.now).max(self.last_write + Saturating(1));
        let uptime = self.last_write;
        let own = self.own(context);
        let at_edge = uptime + Saturating(context.base.values().clock_start().get().into());
        let guess = at_edge + Saturating(stored_offset.into());
        Moment {
            uptime: stamp_of(uptime),
            at_edge: stamp_of(at_edge),
            at_hub: stamp_of(own.map_or(guess, |it| it.era.start + uptime)),
            measured_ago: own.map(|it| stamp_of(uptime - it.at)),
        }
    }

    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>) {
        if self.next_share <= context.now {
            self.next_share = context.now + CLOCK_SHARE_EVERY;
            context.broadcast(&self.notice());
        }
    }

    pub(super) fn notice(&self) -> Notice {
        Notice::Clock(Box::new(Readings {
            uptime: Nanos::default(),
            leads: self.uptimes.leads().collect(),
            hub: self.measured.map(|it| (it.era, it.at)),
        }))
    }

    pub(super) fn handle_readings(
        &mut self,
        context: &Context<'_>,
        from: Instance,
        readings: &Readings,
    ) {
        let received = readings.hub.map(|(era, at)| Measurement { era, at });
        let needed = [self.measured, received].map(|measured| measured.map(|it| it.era.node));
        self.uptimes
            .record_readings(context, from, readings, &needed);
        let time_of = |measured| self.convert(context, measured).map(|it| it.at);
        if time_of(received) > time_of(self.measured) {
            self.measured = received;
        }
        self.version += 1;
    }

    /// Whether `probe` is good enough to set the estimate of the hub's clock: it is precise, or
    /// confirms the current estimate. A single delayed ping must not determine the stamps of
    /// writes.
    pub(super) fn is_settled_by(&self, context: &Context<'_>, probe: &Probe) -> bool {
        let is_confirmed = |Measurement { era, at }: Measurement| {
            (probe.least..=probe.most).contains(&era.start) && probe.since <= probe.least + at
        };
        probe.is_precise() || self.own(context).is_some_and(is_confirmed)
    }

    /// Corrects the estimate of the hub's clock with a ping's measurement. An estimate near the
    /// measured range is moved into it. Any other is replaced by the middle of the range.
    pub(super) fn apply_probe(&mut self, context: &mut Context<'_>, probe: &Probe) {
        let Probe { least, most, .. } = *probe;
        let known = self.own(context);
        let (start, since) = match known {
            Some(Measurement { era, .. })
                if (least - HUB_CLOCK_STEP..=most + HUB_CLOCK_STEP).contains(&era.start) =>
            {
                (era.start.clamp(least, most), era.since)
            }
            _ => ((least + most) / Saturating(2), probe.since),
        };
        let at = known.map_or(probe.sent, |it| probe.sent.max(it.at + Saturating(1)));
        self.set(context, start, since, at);
    }

    /// Advances the estimate of the hub's clock to at least `reading`, a time that the hub has sent
    /// along with last values. So a later write at the edge gets a higher stamp than those values.
    pub(super) fn advance_to(&mut self, context: &mut Context<'_>, reading: u64) {
        let reading = Saturating(reading.into());
        let now = nanos(context.now);
        if let Some(Measurement { era, at }) = self.own(context)
            && era.start + now < reading
        {
            // Date the corrected estimate only slightly after the previous measurement. The edge's
            // nodes adopt the estimate with the latest date, and `reading` may be old, so it must
            // not displace a fresh measurement by another node.
            let at = now.min(at + HUB_CLOCK_STEP).max(at + Saturating(1));
            self.set(context, reading - now, era.since, at);
        }
    }

    fn set(&mut self, context: &mut Context<'_>, start: Nanos, since: Nanos, at: Nanos) {
        let node = context.base.mesh().me().0;
        let era = Era { node, start, since };
        self.measured = Some(Measurement { era, at });
        self.version += 1;
        context.broadcast(&self.notice());
    }

    fn own(&self, context: &Context<'_>) -> Option<Measurement> {
        self.convert(context, self.measured)
    }

    /// Converts a measurement of the hub's clock, which is relative to the measuring node's uptime,
    /// so that it is relative to this node's uptime. `None` if the measuring node's uptime is
    /// unknown here.
    fn convert(&self, context: &Context<'_>, measured: Option<Measurement>) -> Option<Measurement> {
        let Measurement { mut era, at } = measured?;
        let lead = self.uptimes.lead_of(context, era.node)?;
        era.node = context.base.mesh().me().0;
        era.start += lead;
        Some(Measurement { era, at: at - lead })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many answers it takes until the hub's clock is known, with one ping a second. `arrival`
    /// maps the second of a ping to the second of its answer.
    fn answers_needed(arrival: fn(u64) -> u64) -> Option<usize> {
        let mut probe: Option<Probe> = None;
        let found = (0..12).position(|second| {
            let [sent, now] = [second, arrival(second)].map(Time::from_secs);
            let next = Probe::new(sent, now, sent.as_nanos() as u64, Time::ZERO);
            probe = Some(probe.map_or(next, |it| next.combined_with(it)));
            probe.is_some_and(|it| it.is_precise())
        });
        found.map(|it| it + 1)
    }

    #[test]
    fn a_slow_line_widens_the_tolerance_but_a_stall_does_not() {
        assert_eq!(answers_needed(|sent| sent + 3), Some(6));
        assert_eq!(answers_needed(|_| 13), None);
    }
}
