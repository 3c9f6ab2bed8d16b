//! Tracks the clients of this edge node that take tasks from the hub's queues, or wait for the hub
//! to answer a get.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::flushes::Flushed;
use super::proxy::{Get, Proxy};
use super::sessions::{Sessions, Slot};
use crate::clients::Segment;
use crate::edges::context::Context;
use crate::edges::timers::{GET_FLUSH_TIMEOUT, REGISTRATION_REPEAT_EVERY};
use crate::mesh::{ClientId, Time};
use crate::wire::edges::{Frame, Kind};

/// The limit on the workers and open gets that this node represents at the hub. At the limit, new
/// gets fail. Above it, an offline edge drops the unsent task reports of a worker that disconnects.
const MAX_PROXIES: usize = 2000;

/// Identifies a worker or a get that this node represents at the hub: the client, and the get's
/// sequence number at this node, or 0 for a worker.
type Key = (ClientId, u64);

/// The number in the [`Key`] of a worker.
const WORKER: u64 = 0;

/// The proxies of this edge node. Each represents a worker or a get at the hub.
///
/// Invariant: `by_session` maps the number of each uplink session of a proxy to that proxy. Entries
/// of ended sessions stay until the next tick.
#[derive(Debug, Default)]
pub(crate) struct Proxies {
    all: BTreeMap<Key, Proxy>,
    by_session: BTreeMap<u64, Key>,
    due: BTreeSet<Key>,
    last_get: u64,
    /// This node's gets up to this sequence number may go to the hub, because the edge's earlier
    /// writes have arrived there.
    flushed: u64,
    /// For each client, the sizes of the segments with tasks that the driver has taken, but not yet
    /// written to the socket. Each size is paired with the uplink session that brought the tasks,
    /// or with `None` for tasks of the edge's own queues.
    writing: BTreeMap<ClientId, VecDeque<(usize, Option<Slot>)>>,
    /// When each worker last got a task of the hub.
    last_task_at: BTreeMap<ClientId, Time>,
}

fn keys_of(client: ClientId) -> RangeInclusive<Key> {
    (client, 0)..=(client, u64::MAX)
}

impl Proxies {
    pub(crate) fn works(&self, client: ClientId) -> bool {
        self.all
            .get(&(client, WORKER))
            .is_some_and(Proxy::reports_tasks)
    }

    pub(crate) fn has_worker(&self, client: ClientId) -> bool {
        self.all.contains_key(&(client, WORKER))
    }

    pub(super) fn is_busy(&self, client: ClientId) -> bool {
        self.all
            .range(keys_of(client))
            .any(|(_, proxy)| proxy.is_busy())
    }

    pub(super) fn queues(&self) -> impl Iterator<Item = &Bytes> {
        self.all.values().flat_map(Proxy::queues)
    }

    pub(super) fn last_get(&self) -> u64 {
        self.last_get
    }

    pub(super) fn is_any_busy(&self) -> bool {
        self.all.values().any(Proxy::is_busy)
    }

    pub(in crate::edges) fn with_jobs(&self) -> usize {
        self.all.values().filter(|it| it.has_jobs()).count()
    }

    pub(super) fn wake(&mut self, session: u64) {
        self.due.extend(self.by_session.get(&session));
    }

    pub(super) fn wake_all(&mut self) {
        self.due.extend(self.all.keys());
        self.by_session.retain(|number, key| {
            let proxy = self.all.get(key);
            proxy.is_some_and(|it| it.slots().any(|slot| slot.number() == *number))
        });
    }

    pub(super) fn worker(&mut self, client: ClientId, kind: Kind) -> &mut Proxy {
        self.due.insert((client, WORKER));
        self.all
            .entry((client, WORKER))
            .or_insert_with(|| Proxy::new(kind, None))
    }

    /// Whether a worker's registration only repeats what the hub knows, so that forwarding it would
    /// needlessly keep the uplink busy.
    pub(super) fn is_repeat(
        &self,
        client: ClientId,
        queue: &[u8],
        message: &[u8],
        now: Time,
    ) -> bool {
        let is_turn = now.as_secs() % REGISTRATION_REPEAT_EVERY.as_secs() < 2;
        let may_be_late = self
            .last_task_at
            .get(&client)
            .is_some_and(|at| is_turn || now < *at + 2 * REGISTRATION_REPEAT_EVERY);
        !may_be_late
            && self
                .all
                .get(&(client, WORKER))
                .is_some_and(|it| it.is_registered(queue, message))
    }

    /// Forwards a worker's `$zmesh.sync` to the hub, so that the answer arrives after all tasks
    /// that the hub has already sent to this worker. Returns `false`, and sends nothing, if the
    /// worker can get no tasks from the hub.
    pub(super) fn forward_sync(
        &mut self,
        sessions: &mut Sessions,
        client: ClientId,
        chunk: &Bytes,
        span: &Span,
    ) -> bool {
        let proxy = self.all.get(&(client, WORKER));
        let Some(proxy) = proxy.filter(|it| it.is_busy() && sessions.is_open(it.slot())) else {
            return false;
        };
        proxy.send(sessions, Bytes::copy_from_slice(&chunk[span.range()]));
        self.due.insert((client, WORKER));
        true
    }

    /// Queues a client's get to be sent to the hub. Returns `false` if this node already represents
    /// too many workers and gets there.
    pub(super) fn add_get(
        &mut self,
        client: ClientId,
        kind: Kind,
        message: Bytes,
        now: Time,
    ) -> bool {
        let has_room = self.all.len() < MAX_PROXIES;
        if has_room {
            self.last_get += 1;
            let until = now + GET_FLUSH_TIMEOUT;
            let proxy = Proxy::new(kind, Some(Get { message, until }));
            self.all.insert((client, self.last_get), proxy);
            self.due.insert((client, self.last_get));
        }
        has_room
    }

    pub(super) fn handle_closed(&mut self, sessions: &mut Sessions, client: ClientId) {
        self.writing.remove(&client);
        self.last_task_at.remove(&client);
        for (key, proxy) in self.all.range_mut(keys_of(client)) {
            proxy.close();
            self.due.insert(*key);
        }
        if self.all.len() > MAX_PROXIES && sessions.terms().is_none() {
            self.remove(sessions, (client, WORKER));
        }
    }

    /// Advances the proxies that are due, including gets that may have waited for the `flushed`
    /// writes. Removes those that are no longer needed.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        flushed: Flushed,
    ) {
        let before = std::mem::replace(&mut self.flushed, flushed.up_to);
        if before < flushed.up_to {
            self.due
                .extend(self.all.keys().filter(|(_, number)| *number > before));
        }
        for key in std::mem::take(&mut self.due) {
            let Some(proxy) = self.all.get_mut(&key) else {
                continue;
            };
            let (client, number) = key;
            if proxy.advance(context, sessions, client, number, flushed) {
                self.by_session.insert(proxy.slot().number(), key);
            } else {
                self.remove(sessions, key);
            }
        }
    }

    fn remove(&mut self, sessions: &mut Sessions, key: Key) {
        if let Some(proxy) = self.all.remove(&key) {
            for slot in proxy.slots() {
                sessions.close(slot);
            }
        }
    }

    /// Chooses the next messages to write to a client. `own` has messages from the edge's own
    /// patterns, and goes first. Without it, messages from the hub are taken.
    pub(super) fn take_segment(
        &mut self,
        sessions: &mut Sessions,
        client: ClientId,
        own: Option<Segment>,
        now: Time,
    ) -> Option<Segment> {
        let (segment, slot) = match own {
            Some(segment) => (segment, None),
            None => self
                .all
                .range_mut(keys_of(client))
                .find_map(|(key, proxy)| {
                    self.due.insert(*key);
                    proxy
                        .take_messages(sessions)
                        .map(|(segment, slot)| (segment, Some(slot)))
                })?,
        };
        if let Segment::Tasks(bytes) = &segment {
            self.writing
                .entry(client)
                .or_default()
                .push_back((bytes.len(), slot));
            if slot.is_some() {
                self.last_task_at.insert(client, now);
            }
        }
        Some(segment)
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Splits the `bytes` that were written to a client by their source, in order. Reports the
    /// hub's bytes in their uplink session, and the others to the local patterns.
    pub(super) fn handle_written(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        client: ClientId,
        mut bytes: usize,
    ) {
        while bytes > 0
            && let Some(writing) = self.writing.get_mut(&client)
            && let Some((left, slot)) = writing.pop_front()
        {
            let written = left.min(bytes);
            bytes -= written;
            if written < left {
                writing.push_front((left - written, slot));
            }
            let Some(slot) = slot else {
                context.enter().handle_written(client, written);
                continue;
            };
            if let Some(stream) = sessions.stream(slot) {
                stream.send(&Frame::Delivered(written as u64));
            }
        }
    }
}
