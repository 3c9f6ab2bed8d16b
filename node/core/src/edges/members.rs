//! The notices that wait for the links to other members.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::discriminant;

use bytes::Bytes;

use crate::base::Base;
use crate::mesh::Instance;
use crate::names::Prefixes;
use crate::output::Output;
use crate::wire::edges::Notice;

/// When this many notices wait for a member, further periodic notices are dropped. Notices that
/// nobody would repeat are still queued, and have limits of their own.
const MAX_WAITING: usize = 1024;

/// One notice to a member announces at most this many carriers (internal clients of uplink sessions
/// for topics).
const MAX_CARRIERS: usize = 256;

/// The notices about edges that wait for the link to each member.
///
/// Invariant: at most one fact of each kind waits for a member. Like published messages, notices
/// reach it as long as its session lasts, even if it is reported dead meanwhile.
#[derive(Debug, Default)]
pub(super) struct Members(BTreeMap<Instance, VecDeque<Notice>>);

impl Members {
    pub(super) fn send(&mut self, base: &mut Base, to: Instance, mut notice: Notice) {
        let waiting = self.0.entry(to).or_default();
        match &mut notice {
            Notice::Fact(new) => {
                waiting.retain(
                    |it| !matches!(it, Notice::Fact(old) if discriminant(old) == discriminant(new)),
                );
            }
            Notice::Carriers(new) => {
                let mut lists = waiting.iter_mut().rev().filter_map(|it| match it {
                    Notice::Carriers(old) => Some(old),
                    _ => None,
                });
                if let Some(old) = lists.next().filter(|it| it.len() < MAX_CARRIERS) {
                    return old.append(new);
                } else if lists.count() >= MAX_WAITING {
                    return;
                }
            }
            Notice::Subscribers(_) => waiting.retain(|it| !matches!(it, Notice::Subscribers(_))),
            Notice::Gap(topics) if waiting.len() >= MAX_WAITING => {
                *topics = Prefixes::from_iter([Bytes::new()]);
                waiting.retain(|it| !matches!(it, Notice::Gap(_)));
            }
            Notice::ToHub(..) | Notice::FromHub(..) | Notice::Former(_) | Notice::Repeat => {}
            _ if waiting.len() >= MAX_WAITING => return,
            _ => {}
        }
        waiting.push_back(notice);
        base.context.outputs.push_back(Output::Link(to));
    }

    pub(super) fn broadcast(&mut self, base: &mut Base, notice: &Notice) {
        let mut peers = BTreeSet::from_iter(base.mesh().live().iter().copied());
        // Send these notices also to members that are reported dead. Such a member may return
        // within its session, and would otherwise get published messages before the notices.
        if matches!(
            notice,
            Notice::Gap(_) | Notice::Fact(_) | Notice::Carriers(_) | Notice::Subscribers(_)
        ) {
            peers.extend(base.sessions().member_instances());
        }
        for peer in peers {
            self.send(base, peer, notice.clone());
        }
    }

    pub(super) fn take(&mut self, peer: Instance) -> Option<Notice> {
        self.0.get_mut(&peer)?.pop_front()
    }

    /// Forgets the members that have gone.
    pub(super) fn handle_tick(&mut self, base: &Base) {
        self.0.retain(|peer, waiting| {
            !waiting.is_empty() && (base.mesh().is_live(*peer) || base.sessions().has_member(*peer))
        });
    }
}
