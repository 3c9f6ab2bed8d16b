//! Tells the hub if this edge has begun without data, has a full outbox, or ends without a backlog.

use super::Edge;
use crate::base::Base;
use crate::edges::context::Context;
use crate::mesh::Coverage;
use crate::names::MESSAGES_OUTBOX;
use crate::wire::edges::custody::Custody;
use crate::wire::edges::{Backlog, Profile};

impl Edge {
    /// Whether neither a node nor a disk remembers a hub.
    pub(super) fn is_blank(&self, base: &Base) -> bool {
        let is_whole = base.mesh().live().is_empty()
            && base.mesh().coverage() == Coverage::Complete
            && !base.disk.is_restoring();
        // With several nodes, also require that none has restored a disk. What such a disk
        // remembers of the hub can reach this node later than the hub's answer.
        !self.knows_hub()
            && Profile::load(base).is_none()
            && (is_whole || !base.absences.has_restored_disk())
    }

    /// Tells the hub whether this edge may hold acked data that the hub lacks. With a disk, that is
    /// always so: the edge may restart offline and ack more.
    pub(super) fn report_custody(&mut self, context: &mut Context<'_>) {
        let base = &*context.base;
        let ends_empty = context.common.is_leaving
            && !base.mesh().knows_disks()
            && self.own_backlog(base) == Backlog::default()
            && base.queues().waiting_in(MESSAGES_OUTBOX) == 0;
        let custody = Custody {
            is_open: !ends_empty,
            founder: self.is_founder.then_some(base.mesh().me().0),
            is_outbox_full: base.router().overflow().0,
        };
        self.uplink.report_custody(context, custody);
    }
}
