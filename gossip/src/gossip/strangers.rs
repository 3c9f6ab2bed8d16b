//! Keeps other meshes out. Their packets arrive when this node has the former address of one of
//! their members, and its answers could make the two meshes one.

use alloc::collections::BTreeSet;

use super::context::Context;
use super::join::Join;
use super::recall::Recall;
use crate::packet::{Body, Packet};

/// The processes without a record that have shown that they mean this node.
#[derive(Debug, Default)]
pub(super) struct Strangers {
    introduced: BTreeSet<u64>,
}

impl Strangers {
    /// A process has joined through this node, or is one of its seeds.
    pub(super) fn introduce(&mut self, context: &Context, nonce: u64) {
        // Their records arrive within a second, so old entries are not needed.
        if self.introduced.len() >= context.config.max_members {
            self.introduced.clear();
        }
        self.introduced.insert(nonce);
    }

    /// Whether a packet comes from this node's mesh. Names do not show this, because two meshes can
    /// have the same ones. Only a node that has found no mesh through seeds accepts the mesh of an
    /// earlier process with its name.
    pub(super) fn admit(
        &mut self,
        context: &Context,
        packet: &Packet,
        join: &Join,
        recall: &Recall,
    ) -> bool {
        let header = &packet.header;
        let known = context.table.get(header.from).map(|entry| &entry.member);
        if known.is_some_and(|it| it.nonce == header.nonce) {
            return true;
        }

        let is_alone = !context.table.has_others();
        let is_for_this_node = match packet.body {
            Body::Ping { target, nonce, .. } if target == context.id => {
                nonce == context.nonce || is_alone || !join.has_seeds()
            }
            Body::Ping { target, .. } => {
                let is_invited = is_alone && join.ticket(context) == Some(target);
                is_invited || recall.is_valid_proof(context, target)
            }
            // A restarted member has accepted this node's ping.
            Body::WrongTarget { .. } => {
                let is_known = known.is_some_and(|it| it.gossip == header.address);
                (is_known || recall.is_sought(header)) && !packet.records.is_empty()
            }
            _ => false,
        };
        if is_for_this_node {
            self.introduce(context, header.nonce);
        }
        self.introduced.contains(&header.nonce)
    }
}
