//! Anti-entropy sync: the digest in every header shows if two member tables differ, and the
//! differing buckets are exchanged. This repairs updates that gossip has missed.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::context::{Context, FULL_LOAD};
use crate::id::NodeId;
use crate::member::{Claim, Member};
use crate::packet::Body;
use crate::table::BUCKETS;

/// The syncs that this node requests.
#[derive(Debug, Default)]
pub(super) struct AntiEntropy {
    last: Option<Duration>,
}

impl AntiEntropy {
    /// Another member's table differs. While there are updates, these may be the only reason, so
    /// the sync waits longer.
    pub(super) fn handle_mismatch(&mut self, context: &mut Context, address: &str) {
        let factor = if context.rumors.is_empty() { 1 } else { 4 };
        let wait = context.config.sync_interval * factor;
        if !context.announced || self.last.is_some_and(|at| context.now < at + wait) {
            return;
        }
        self.last = Some(context.now);
        context.stats.syncs += 1;
        let buckets = context.table.buckets().to_vec();
        context.emit(address, Body::SyncReq { buckets }, Vec::new());
    }
}

/// Sends the records of the buckets that differ, whole buckets to a packet where they fit.
pub(super) fn handle_request(context: &mut Context, to: &str, remote: &[u64]) {
    let mut covered = Vec::new();
    let mut load = Vec::new();
    let mut size = 0;
    for bucket in 0..BUCKETS {
        if remote.get(bucket) == Some(&context.table.buckets()[bucket]) {
            continue;
        }

        let records: Vec<Member> = context.table.bucket(bucket, context.now).collect();
        let bucket_size: usize = records.iter().map(Member::size_bound).sum();
        if bucket_size > FULL_LOAD {
            context.emit_parts(to, records);
            continue;
        }

        if size + bucket_size > FULL_LOAD {
            let buckets = core::mem::take(&mut covered);
            context.emit(to, Body::SyncRes { buckets }, core::mem::take(&mut load));
            size = 0;
        }

        covered.push(bucket as u8);
        load.extend(records);
        size += bucket_size;
    }

    if !covered.is_empty() {
        context.emit(to, Body::SyncRes { buckets: covered }, load);
    }
}

/// The answer to a sync request was merged. Sends back the records of the same buckets that the
/// other node may lack.
pub(super) fn handle_response(
    context: &mut Context,
    to: &str,
    answered: &[u8],
    remote: &BTreeMap<NodeId, Claim>,
) {
    let is_newer = |local: &Member| {
        let claim = remote.get(&local.id);
        claim.is_none_or(|claim| *claim < local.claim())
    };
    let mut missing: Vec<Member> = Vec::new();
    for &bucket in answered {
        let local = context.table.bucket(bucket.into(), context.now);
        missing.extend(local.filter(is_newer));
    }
    context.emit_parts(to, missing);
}
