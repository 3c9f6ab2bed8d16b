//! Retries of requests, for services that are configured as idempotent.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Asks;
use crate::mesh::{Time, mix};
use crate::services::context::Context;
use crate::services::timers::FIRST_RETRY_WAIT;
use crate::wire::RequestSeq;

/// The times at which requests are to be retried. An entry stays even if its request ends before
/// then.
#[derive(Debug, Default)]
pub(in crate::services) struct Retries {
    due: BinaryHeap<Reverse<(Time, RequestSeq)>>,
    /// How many retries of requests this node has sent since it started.
    pub(in crate::services) count: u64,
}

impl Retries {
    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.due.peek().map(|Reverse((at, _))| *at)
    }
}

/// The wait before the next retry of a request. Its maximum doubles with each of the `attempts` so
/// far. The random number `random` picks a time between half of that maximum and all of it.
fn wait(attempts: u32, random: u64) -> Time {
    let step = FIRST_RETRY_WAIT.saturating_mul(1 << (attempts - 1).min(10));
    step / 2 + (step / 2).mul_f64((random >> 11) as f64 / (1_u64 << 53) as f64)
}

impl Asks {
    /// Schedules a retry of a request, if its body was stored for retries and its deadline leaves
    /// enough time. Returns whether a retry was scheduled.
    pub(super) fn schedule_retry(&mut self, context: &Context, number: RequestSeq) -> bool {
        let Some(ask) = self.open.get_mut(&number) else {
            return false;
        };
        let attempts = u32::from(ask.id.attempt) + 1;
        let random = mix(context.me.0 ^ (number.get() << 8) ^ u64::from(attempts));
        let at = context.now + wait(attempts, random);
        if ask.retry_body.is_none() || at >= ask.until || ask.id.attempt == u8::MAX {
            return false;
        }
        ask.id.attempt += 1;
        ask.worker = None;
        ask.owner = None;
        self.retries.due.push(Reverse((at, number)));
        true
    }

    /// Resends the requests whose scheduled retry is due.
    pub(super) fn send_retries(&mut self, context: &Context) {
        while let Some(Reverse((at, number))) = self.retries.due.peek().copied()
            && at <= context.now
        {
            self.retries.due.pop();
            // Resend the request only if it still waits for this retry. It may have ended
            // meanwhile, because a late reply has arrived or its client has disconnected.
            if let Some(ask) = self.open.get(&number)
                && ask.owner.is_none()
                && let Some(body) = ask.retry_body.clone()
            {
                self.retries.count += 1;
                self.send(number, body);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_and_half_of_each_is_jitter() {
        for attempts in 1..=11 {
            let step = FIRST_RETRY_WAIT * (1 << (attempts - 1));
            let waits = (0..1000).map(|number| wait(attempts, mix(number)));
            let (least, most) = waits.fold((step, Time::ZERO), |(least, most), it| {
                (least.min(it), most.max(it))
            });
            assert!(least >= step / 2 && most <= step);
            assert!(
                most - least > step * 9 / 20,
                "{least:?} to {most:?} of {step:?}"
            );
        }
        assert_eq!(wait(1000, u64::MAX), wait(11, u64::MAX));
    }
}
