//! Queues *notices* until a link can send them. They are the messages about uplinks between the
//! nodes of one hub, or of one edge.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::discriminant;

use bytes::Bytes;

use crate::base::Base;
use crate::mesh::Instance;
use crate::names::Prefixes;
use crate::output::Output;
use crate::wire::edges::Notice;

/// When this many notices about uplinks wait to be sent to another node, new notices are dropped if
/// they are of a kind that is repeated periodically. The other kinds are still queued, and have
/// limits of their own.
const MAX_WAITING: usize = 1024;

/// Waiting announcements of carriers for another node are combined into messages of at most this
/// many. A carrier is the internal client that publishes the messages from an uplink session.
const MAX_CARRIERS: usize = 256;

/// For each other node of this mesh, the notices (messages about uplinks) that wait for its link.
///
/// Invariant: a new `Fact` about this node's state replaces a waiting one of the same kind. Like
/// published messages, notices reach a node as long as the session with it lasts, even if it is
/// reported dead meanwhile.
#[derive(Debug, Default)]
pub(super) struct Members(BTreeMap<Instance, VecDeque<Notice>>);

impl Members {
    /// Queues a notice for another node of this mesh. Some kinds replace or extend a waiting
    /// notice. If [`MAX_WAITING`] notices wait, most kinds are dropped.
    pub(super) fn send(&mut self, base: &mut Base, to: Instance, mut notice: Notice) {
        let waiting = self.0.entry(to).or_default();
        match &mut notice {
            Notice::Fact(new) => {
                waiting.retain(
                    |it| !matches!(it, Notice::Fact(old) if discriminant(old) == discriminant(new)),
                );
            }
            Notice::Carriers(new) => {
                let mut lists = waiting.iter_mut().rev().filter_map(|notice| match notice {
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

    /// Queues a notice for all live peers. Some kinds also go to dead members that still have a
    /// session.
    pub(super) fn broadcast(&mut self, base: &mut Base, notice: &Notice) {
        let mut peers: BTreeSet<_> = base.mesh().live().iter().copied().collect();
        // Send these kinds of notices also to nodes that are reported dead. Such a node may return
        // before its session ends, and then gets the published messages that it has missed. It must
        // not get them without these notices.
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

    /// Drops the unsent notices for nodes that have left the mesh.
    pub(super) fn handle_tick(&mut self, base: &Base) {
        self.0.retain(|peer, waiting| {
            !waiting.is_empty() && (base.mesh().is_live(*peer) || base.sessions().has_member(*peer))
        });
    }
}
