//! The connection between publish/subscribe and last values.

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

/// The least memory for remembering the subscribers' values. Subscribers get the values of all
/// nodes, however few their own node stores.
const MIN_LATEST_BYTES: usize = 1 << 20;

impl Router {
    /// Sets the current time. `stamp` is the offset from that time to the nodes' shared clock,
    /// which stamps last values.
    pub(crate) fn set_clock(&mut self, stamp: Stamp, now: Time) {
        self.context.at(now).clock_start = stamp;
        self.origin.in_flight.set_clock_start(stamp);
    }

    /// Sets the memory for the values that this node's subscribers have.
    pub fn handle_kept_size(&mut self, bytes: usize) {
        self.context.refresh.latest.limit = bytes.max(MIN_LATEST_BYTES);
    }

    /// The values of a partition of this node have changed by a merge. All nodes with subscribers
    /// will read them again.
    pub fn handle_merged(&mut self, partition: PartitionId) {
        self.context.refresh.note_merged(partition);
    }

    /// Tells all nodes that a merge has restored a value which a resent older message had
    /// overwritten. Otherwise, subscribers would keep the older message until the owner's mesh
    /// counts as whole again, which takes ten minutes while a host is down.
    pub(crate) fn handle_restored(&mut self, restored: &Restored) {
        let context = &mut self.context;
        context.refresh.handle_restored(restored);
        for peer in context.peers.members_mut() {
            let node = peer.instance();
            if context.mesh.is_live(node) && context.mesh.supports(node, 15) {
                peer.traffic.due.queue_restored(restored);
                context.outputs.push_back(Output::Link(node));
            }
        }
    }

    /// Sends messages that this node owns to all interested nodes. `Inner::MarkDelivered` follows
    /// when they have them.
    pub fn handle_replicated(
        &mut self,
        origin: Instance,
        header: Header,
        body: &Bytes,
        stamp: Stamp,
        now: Time,
    ) {
        let (owner, receiver) = (&mut self.owner, &mut self.receiver);
        let (context, in_flight) = (self.context.at(now), &mut self.origin.in_flight);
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

    /// Notifies an origin that its record is done.
    pub fn report_done(&mut self, origin: Instance, record: RecordAck, now: Time) {
        let context = self.context.at(now);
        self.origin.in_flight.report_done(context, origin, record);
        self.propagate();
    }

    /// A node has refused messages, because another node owns their partition. The messages are
    /// sent again.
    pub fn handle_elsewhere(&mut self, stream: StreamId, now: Time) {
        let context = self.context.at(now);
        self.origin.in_flight.handle_elsewhere(context, stream);
        self.propagate();
    }

    /// Whether any watcher lacks a complete snapshot.
    pub(crate) fn has_waiting_watchers(&self) -> bool {
        self.context.snapshots.waiting().next().is_some()
    }

    /// At an edge, no snapshot is complete while one of its prefixes `awaits_hub`.
    pub(crate) fn hold_snapshots(&mut self, awaits_hub: impl Fn(&[u8]) -> bool) {
        let context = &mut self.context;
        let waiting = context.snapshots.waiting();
        let held = waiting.filter(|it| snapshots::prefixes(context, *it).any(&awaits_hub));
        let held = held.collect();
        context.snapshots.set_awaiting_hub(held);
    }

    /// Sends last values to a node, behind all earlier messages for it.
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
