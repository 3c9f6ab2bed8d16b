//! Tells the hub what it needs to detect lost data: whether this edge has started without stored
//! data, has a full outbox, or shuts down with nothing left to send.

use super::Edge;
use crate::base::Base;
use crate::edges::context::Context;
use crate::mesh::Coverage;
use crate::names::MESSAGES_OUTBOX;
use crate::wire::edges::custody::Custody;
use crate::wire::edges::{Backlog, Profile};

impl Edge {
    /// Whether this edge has started afresh: none of its nodes or disks remembers a contact with a
    /// hub.
    pub(super) fn is_blank(&self, base: &Base) -> bool {
        let is_whole = base.mesh().live().is_empty()
            && base.mesh().coverage() == Coverage::Complete
            && !base.disk.is_restoring();
        // Unless this is the only node and has all data, also require that no node has restored a
        // disk. Such a disk may remember a hub, and this node may not have heard of that yet.
        !self.knows_hub()
            && Profile::load(base).is_none()
            && (is_whole || !base.absences.has_restored_disk())
    }

    /// Tells the hub whether this edge may hold acked data that the hub lacks. An edge with a disk
    /// always says yes, because it may restart offline and ack more data.
    pub(super) fn report_custody(&mut self, context: &mut Context<'_>) {
        let base = &*context.base;
        let ends_empty = context.common.is_leaving
            && !base.mesh().knows_disks()
            && self.own_backlog(base) == Backlog::default()
            && base.queues().owner().waiting_in(MESSAGES_OUTBOX) == 0;
        let (is_outbox_full, _) = base.router().overflow();
        let custody = Custody {
            is_open: !ends_empty,
            founder: self.is_founder.then_some(base.mesh().me().0),
            is_outbox_full,
        };
        self.uplink.report_custody(context, custody);
    }
}
