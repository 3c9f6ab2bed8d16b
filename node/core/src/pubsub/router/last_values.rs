//! The functions through which the last values (`values`) pass their messages, pages and notices to
//! publish/subscribe.

use bytes::Bytes;

use super::Router;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::output::Output;
use crate::pubsub::catch_up::snapshots;
use crate::pubsub::publish::buffered::Buffered;
use crate::pubsub::publish::flight::Source;
use crate::wire::pubsub::{RecordAck, Restored};
use crate::wire::values::Page;
use crate::wire::{Header, PartitionId, Stamp, StreamId};

/// A node may use at least this many bytes to remember which last values its subscribers have
/// received. The minimum is needed because subscribers get the values of the whole mesh, even if
/// their own node may store only few.
const MIN_LATEST_BYTES: usize = 1 << 20;

impl Router {
    /// Sets the current time, and the clock that stamps last values. `stamp` is the offset to add
    /// to `now` to get the time of that clock, which all nodes share.
    pub(crate) fn set_clock(&mut self, stamp: Stamp, now: Time) {
        self.context.at(now).clock_start = stamp;
        self.origin.in_flight.set_clock_start(stamp);
    }

    /// Sets how many bytes this node may use to remember which last values its subscribers have
    /// received. The limit is at least `MIN_LATEST_BYTES`.
    pub fn handle_kept_size(&mut self, bytes: usize) {
        self.context.refresh.latest.limit = bytes.max(MIN_LATEST_BYTES);
    }

    /// Notes that a merge of copies has changed the last values of a partition that this node owns.
    /// All nodes with subscribers will be told to read that partition again.
    pub fn handle_merged(&mut self, partition: PartitionId) {
        self.context.refresh.note_merged(partition);
    }

    /// Tells all nodes that a merge has restored a last value, which the resend of an older message
    /// had overwritten.
    ///
    /// Without this notice, subscribers would keep the older message until the owner counts no node
    /// as missing. While a host is down, that takes ten minutes.
    pub(crate) fn handle_restored(&mut self, restored: &Restored) {
        let context = &mut self.context;
        context.refresh.handle_restored(restored);
        for peer in context.peers.members_mut() {
            let node = peer.instance();
            if context.mesh.is_live(node) {
                peer.traffic.due.queue_restored(restored);
                context.outputs.push_back(Output::Link(node));
            }
        }
    }

    /// At the owner of a partition: sends a replicated record of last values to all nodes with
    /// matching subscribers. `Inner::MarkDelivered` follows when these nodes have the record.
    pub fn handle_replicated(
        &mut self,
        origin: Instance,
        header: Header,
        body: &Bytes,
        stamp: Stamp,
        now: Time,
    ) {
        let owner = &mut self.owner;
        let receiver = &mut self.receiver;
        let context = self.context.at(now);
        let in_flight = &mut self.origin.in_flight;
        context.nodes.trim();
        context.clients.matcher.trim();

        let stream = header.stream;
        let source = Source::Stream { origin, stream };
        let record = Buffered {
            stamp: Some(stamp),
            ..Buffered::whole(origin, header, body)
        };
        // Only a faulty peer sends a record with a partial message, and it is too late to refuse.
        _ = owner.serve(context, receiver, in_flight, source, record);
        receiver.end_buffer(context, body);
        context.close_batches(body);
        self.send_accumulated();
    }

    /// At the owner of a partition: acks a record of last values to its origin, which then no
    /// longer keeps the record for a resend.
    pub fn report_done(&mut self, origin: Instance, record: RecordAck, now: Time) {
        let context = self.context.at(now);
        self.origin.in_flight.report_done(context, origin, record);
        self.propagate();
    }

    /// Resends this node's unfinished messages of a stream. The node that they were sent to has
    /// refused them, because it does not own their partition.
    pub fn handle_elsewhere(&mut self, stream: StreamId, now: Time) {
        let context = self.context.at(now);
        self.origin.in_flight.handle_elsewhere(context, stream);
        self.propagate();
    }

    /// Whether any client that watches last values still waits for a complete snapshot of these
    /// values.
    pub(crate) fn has_waiting_watchers(&self) -> bool {
        self.context.snapshots.waiting().next().is_some()
    }

    /// At an edge: keeps a watcher's snapshot of last values from being reported as complete while
    /// some of the values have yet to come from the hub. `awaits_hub` tells whether that is so for
    /// a subscribed prefix.
    pub(crate) fn hold_snapshots(&mut self, awaits_hub: impl Fn(&[u8]) -> bool) {
        let context = &mut self.context;
        let waiting = context.snapshots.waiting();
        let held = waiting.filter(|it| snapshots::prefixes(context, *it).any(&awaits_hub));
        let held = held.collect();
        context.snapshots.set_awaiting_hub(held);
    }

    /// Sends a page of last values to the node `to`, behind the published messages that are already
    /// queued for that node.
    pub fn handle_page(&mut self, to: Instance, mut page: Page, now: Time) {
        let context = self.context.at(now);
        if to == context.me {
            page.batch.join();
            let delivered = self.receiver.handle_page(context, to, &page);
            invariant("pages contain whole messages", || delivered.is_ok());
            return;
        }
        let Some(slot) = context.peers.find(to) else {
            return;
        };
        let peer = context.peers.get_mut(slot);
        if peer.is_member() {
            peer.traffic.outgoing.add_page(page);
            context.outputs.push_back(Output::Link(to));
        }
    }
}
