//! The seed's side of a join: accepts nodes, or refuses them with a reason.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::context::{Context, split_records};
use crate::output::Output;
use crate::packet::{Body, Header, PROTOCOL_VERSION, Refusal, Verdict};
use crate::timers::REFUSAL_REPORT_INTERVAL;

#[derive(Debug, Default)]
pub(super) struct Admission {
    next_report: Duration,
}

impl Admission {
    pub(super) fn refuse(
        &mut self,
        context: &mut Context,
        header: &Header,
        via: String,
        name: String,
        reason: Refusal,
    ) {
        let verdict = Verdict::Refuse(reason.clone());
        context.emit(&header.address, Body::JoinAck { via, verdict }, Vec::new());
        self.report(context, name, header.address.clone(), reason);
    }

    pub(super) fn report(
        &mut self,
        context: &mut Context,
        name: String,
        address: String,
        reason: Refusal,
    ) {
        context.stats.refusals += 1;
        if context.now >= self.next_report {
            self.next_report = context.now + REFUSAL_REPORT_INTERVAL;
            context.output(Output::RefusedOther {
                name,
                address,
                reason,
            });
        }
    }
}

/// Why a node cannot join, if it cannot.
pub(super) fn refusal_reason(
    context: &Context,
    version: u8,
    cluster: &str,
    partitions: u32,
) -> Option<Refusal> {
    if version != PROTOCOL_VERSION {
        let joiner = version;
        let seed = PROTOCOL_VERSION;
        return Some(Refusal::Version { joiner, seed });
    }
    if cluster != context.cluster {
        let joiner = cluster.into();
        let seed = context.cluster.clone();
        return Some(Refusal::Cluster { joiner, seed });
    }
    let joiner = partitions;
    let seed = context.config.partitions;
    (joiner != seed).then_some(Refusal::Partitions { joiner, seed })
}

/// Accepts a node, and sends it the whole member table.
pub(super) fn accept(context: &mut Context, to: &str, via: &str) {
    context.stats.joins += 1;
    let entries = context.table.entries();
    let listed = entries.filter(|entry| context.announced || entry.member.id != context.id);
    let mut loads = split_records(listed.map(|entry| entry.aged(context.now)).collect());
    if loads.is_empty() {
        loads.push(Vec::new());
    }
    let parts = loads.len() as u16;
    for (part, load) in (0..).zip(loads) {
        let via = via.into();
        let verdict = Verdict::Accept { part, parts };
        context.emit(to, Body::JoinAck { via, verdict }, load);
    }
}
