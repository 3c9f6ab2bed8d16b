//! Forms larger records for a publisher that sends on many topics faster than the mesh takes them.
//!
//! Each record costs work at its origin, owner, replica and receivers, and has only one partition.
//! Such a publisher's messages must wait somewhere. If they wait here instead of in the links,
//! later ones can join their records, as in Nagle's algorithm.

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::{ClientId, Context, New, Origin, Owner, Receiver, Time};
use crate::pubsub::publish::accumulator::{Accumulator, Bucket};
use crate::pubsub::publish::buffered::Buffered;
use crate::pubsub::publish::gather::Run;
use crate::pubsub::timers::MAX_ACCUMULATION;
use crate::stats::Amount;
use crate::wire::StreamId;

/// Messages are held back to form larger records only up to about this average size. Beyond it,
/// copying them once more would cost more than sending separate records.
const SMALL_BYTES: usize = 4 << 10;

/// While a publisher's messages are held back to form larger records, its budget divided by this
/// number still stays in flight, so that the other nodes have work.
const WINDOW: usize = 4;

/// The records of one publisher in one buffer.
struct Records {
    client: ClientId,
    buffer: Bytes,
    runs: Vec<Run>,
    taken_at: Time,
}

impl Origin {
    /// Removes and returns a client's accumulator, where its messages wait to form larger records,
    /// so that the caller can add the new messages `spans`. If those are large on average, sends
    /// all waiting messages instead, and returns `None`.
    pub(super) fn take_accumulator(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        client: ClientId,
        spans: &[Span],
    ) -> Option<Accumulator> {
        let mut accumulator = self.accumulators.remove(&client)?;
        if bytes_in(spans) <= spans.len() * SMALL_BYTES {
            return Some(accumulator);
        }
        while let Some(bucket) = accumulator.take_oldest() {
            self.send_bucket(context, owner, receiver, client, &bucket);
        }
        None
    }

    /// Sends the messages on topics with one order from one read of a client's socket. If they form
    /// mostly small records and the client has a backlog, its next messages wait to form larger
    /// records.
    pub(super) fn send_gathered(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        client: ClientId,
        chunk: &Bytes,
        spans: &[Span],
    ) {
        let (buffer, runs) = self.ordered.take(chunk);
        let bytes: usize = runs.iter().map(|it| it.range.len()).sum();
        let is_scattered = bytes < runs.len() * SMALL_BYTES && 2 * bytes > bytes_in(spans);
        let records = Records {
            client,
            buffer,
            runs,
            taken_at: context.now,
        };
        self.send_records(context, owner, receiver, records);
        if is_scattered && context.publishers.may_accumulate(client) {
            self.accumulators.insert(client, Accumulator::new());
        }
    }

    /// Sends messages that were held back to form larger records, for each client that has little
    /// in flight or whose messages have waited too long.
    pub(crate) fn send_accumulated(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
    ) {
        let due = self.accumulators.iter().filter(|(id, accumulator)| {
            has_room(context, **id, accumulator) || is_late(context, accumulator)
        });
        for client in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some(accumulator) = self.accumulators.remove(&client) {
                self.fill_window(context, owner, receiver, client, accumulator);
            }
        }
    }

    /// Sends the messages that have waited too long in a client's `accumulator`, and then more,
    /// until enough are in flight to keep all nodes busy. Drops the accumulator if it runs empty
    /// first, and otherwise stores it for the client.
    pub(super) fn fill_window(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        client: ClientId,
        mut accumulator: Accumulator,
    ) {
        // If the oldest message has waited its maximum time and only few bytes have collected, send
        // them all and stop holding messages back. Larger records only save processor time, which
        // is no bottleneck at such a low rate.
        let sends_all = is_late(context, &accumulator) && accumulator.cost() < window(context);
        while sends_all || is_late(context, &accumulator) || has_room(context, client, &accumulator)
        {
            let Some(bucket) = accumulator.take_oldest() else {
                return;
            };
            self.send_bucket(context, owner, receiver, client, &bucket);
        }
        self.accumulators.insert(client, accumulator);
    }

    /// Sends all messages of `stream` that were held back to form larger records. Called before a
    /// message that asks for an ack is sent, so that older values cannot follow and replace it.
    pub(super) fn flush_stream(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        stream: StreamId,
    ) {
        let buckets = self
            .accumulators
            .iter_mut()
            .filter_map(|(id, it)| Some((*id, it.take_stream(stream)?)));
        for (client, bucket) in Vec::from_iter(buckets) {
            self.send_bucket(context, owner, receiver, client, &bucket);
        }
    }

    /// Whether this node holds back any client's messages to form larger records.
    pub(crate) fn is_accumulating(&self) -> bool {
        !self.accumulators.is_empty()
    }

    /// The count and bytes of all messages that are held back to form larger records.
    pub(crate) fn accumulated(&self) -> Amount {
        let mut amount = Amount::default();
        for accumulator in self.accumulators.values() {
            accumulator.count(&mut amount);
        }
        amount
    }

    fn send_bucket(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        client: ClientId,
        bucket: &Bucket,
    ) {
        context.nodes.trim();
        context.clients.matcher.trim();
        let (buffer, runs) = bucket.to_runs();
        let records = Records {
            client,
            buffer,
            runs,
            taken_at: bucket.added_at(),
        };
        self.send_records(context, owner, receiver, records);
        let publishers = &mut context.publishers;
        let mut resumed = Vec::new();
        publishers.discharge_bytes(client, bucket.cost(), &mut resumed);
        context.wake(resumed);
    }

    /// Numbers records, and sends them to their owners.
    fn send_records(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        records: Records,
    ) {
        let chunk = &records.buffer;
        let limits = context.limits.frames;
        for run in &records.runs {
            self.in_flight.prefetch(run.stream);
        }

        for run in records.runs {
            owner.count_topics(limits, run.messages, chunk, run.range.clone());
            let new = New {
                stream: run.stream,
                client: records.client,
                count: run.messages,
                body: chunk.slice(run.range.clone()),
                taken_at: records.taken_at,
                acked_on: None,
            };

            let assigned = self.in_flight.assign(context, new);
            if let Some(target) = assigned.to {
                let record = Buffered {
                    origin: context.me,
                    header: assigned.header,
                    chunk,
                    range: run.range,
                    stamp: None,
                };
                self.send_to_owner(context, owner, receiver, target, record, assigned.stamp);
            }
        }

        self.end_buffer(context, owner, receiver, chunk);
    }
}

/// Whether a client has so few bytes in flight that more of the messages waiting in its
/// `accumulator` should be sent. Always true if the client has disconnected.
fn has_room(context: &Context, client: ClientId, accumulator: &Accumulator) -> bool {
    context.publishers.of(client).undone <= accumulator.cost() + window(context)
}

fn window(context: &Context) -> usize {
    context.limits.connection_budget / WINDOW
}

fn is_late(context: &Context, accumulator: &Accumulator) -> bool {
    let since = accumulator.since();
    since.is_some_and(|it| context.now >= it + MAX_ACCUMULATION)
}

fn bytes_in(spans: &[Span]) -> usize {
    match (spans.first(), spans.last()) {
        (Some(first), Some(last)) => (first.range().start..last.range().end).len(),
        _ => 0,
    }
}
