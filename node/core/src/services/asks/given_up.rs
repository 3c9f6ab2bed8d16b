//! Notices that callers at an endpoint keep giving up on a service.
//!
//! A program with a timeout of its own closes its socket, and tries again with a new one. None of
//! its requests grows old or fails, however long the service is down.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Asks;
use crate::mesh::{ClientId, Time};
use crate::services::timers::{GIVEN_UP_AFTER, GIVING_UP_ENDS_AFTER};

/// For each service, the series of requests that were given up since its last reply. Only the
/// services of endpoints occur here.
#[derive(Debug, Default)]
pub(super) struct GivenUp(BTreeMap<Bytes, Series>);

#[derive(Clone, Copy, Debug)]
struct Series {
    /// When its first request was made.
    since: Time,
    /// When its last request was given up.
    until: Time,
}

impl GivenUp {
    pub(super) fn note_reply(&mut self, service: &[u8]) {
        self.0.remove(service);
    }

    fn note(&mut self, service: Bytes, since: Time, now: Time) {
        self.0.retain(|_, it| now < it.until + GIVING_UP_ENDS_AFTER);
        let series = Series { since, until: now };
        self.0.entry(service).or_insert(series).until = now;
    }
}

impl Asks {
    /// A client has disconnected, so its requests are dropped.
    pub(in crate::services) fn handle_disconnect(&mut self, client: ClientId, now: Time) {
        let gone = self.open.extract_if(|_, ask| ask.client == client);
        for (_, ask) in gone.collect::<Vec<_>>() {
            self.release(&ask);
            // A request that has reached a worker may be one that needs no reply.
            let has_waited = ask.worker.is_none() && now >= ask.since + GIVEN_UP_AFTER;
            if ask.patient.is_some() && has_waited && !client.is_internal() {
                self.given_up.note(ask.service, ask.since, now);
            }
        }
        self.drop_old_deadlines();
    }

    /// The services on which callers keep giving up, and for how long they have done so.
    pub(in crate::services) fn given_up(&self, now: Time) -> impl Iterator<Item = (&Bytes, Time)> {
        self.given_up
            .0
            .iter()
            .filter(move |(_, it)| now < it.until + GIVING_UP_ENDS_AFTER)
            .map(|(service, it)| (service, it.until.saturating_sub(it.since)))
    }
}
