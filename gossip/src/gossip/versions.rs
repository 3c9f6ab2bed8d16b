//! Keeps out processes that share no version of the link protocol with this node. As members, they
//! would own partitions that nobody can reach.
//!
//! Only records show these versions. A join has none, so such a process is refused as soon as it
//! announces itself. Its records as dead or left are harmless, and are stored like others: members
//! of the previous release have them, and tables must become equal.

use alloc::collections::BTreeMap;

use super::Gossip;
use super::context::Context;
use crate::member::Member;
use crate::packet::{Body, Packet, Refusal, Verdict};

/// The processes whose packets are ignored, with their newest versions.
#[derive(Debug, Default)]
pub(super) struct Incompatible(BTreeMap<u64, u16>);

impl Incompatible {
    /// Returns whether the process is new.
    fn note(&mut self, context: &Context, record: &Member) -> bool {
        // A process that still runs shows its record again.
        if self.0.len() >= context.config.max_members && !self.0.contains_key(&record.nonce) {
            self.0.clear();
        }
        let (_, newest) = record.versions;
        self.0.insert(record.nonce, newest).is_none()
    }
}

impl Gossip {
    /// Handles a packet that comes from an incompatible process, or that lists one as a member of a
    /// seed's mesh. Returns `false` for any other packet.
    pub(super) fn refuse_version(&mut self, packet: &Packet) -> bool {
        let context = &mut self.context;
        let header = &packet.header;
        // Two processes with one name settle that first.
        if header.cluster != context.cluster_hash || header.from == context.id {
            return false;
        }

        let (_, own) = context.me().versions;
        let mut listed = None;
        for record in &packet.records {
            if context.me().supports_any(record.versions) {
                continue;
            }
            let is_new = self.incompatible.note(context, record);
            // This process replaces the one with its name.
            if record.is_live() && record.id != context.id {
                let (_, newest) = record.versions;
                listed = Some(newest);
                if is_new && !matches!(packet.body, Body::JoinAck { .. }) {
                    let name = record.name.clone();
                    let address = record.gossip.clone();
                    let reason = refusal(newest, own);
                    self.admission.report(context, name, address, reason);
                }
            }
        }

        let sender = self.incompatible.0.get(&header.nonce).copied();
        match (&packet.body, sender, listed) {
            (Body::Join { via, name, .. }, Some(remote), _) => {
                let reason = refusal(remote, own);
                self.admission
                    .refuse(context, header, via.clone(), name.clone(), reason);
            }
            (Body::JoinAck { via, .. }, Some(remote), _)
            | (
                Body::JoinAck {
                    via,
                    verdict: Verdict::Accept { .. },
                },
                _,
                Some(remote),
            ) => {
                self.join
                    .handle_refusal(context, header, via, refusal(own, remote));
            }
            // It still shows that a member is no longer at this address.
            (Body::WrongTarget { seq }, Some(_), _) => self.wrong_target(None, *seq),
            (_, Some(_), _) => context.stats.foreign += 1,
            _ => return false,
        }

        true
    }
}

fn refusal(joiner: u16, seed: u16) -> Refusal {
    let [joiner, seed] = [joiner, seed].map(|it| u8::try_from(it).unwrap_or(u8::MAX));
    Refusal::Version { joiner, seed }
}
