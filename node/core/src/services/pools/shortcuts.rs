//! Grants and revokes shortcuts, at the owner of a service. With a shortcut, a requester's node
//! sends requests straight to the workers' nodes. `asks/shortcuts.rs` has the requester's side.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Pool;
use crate::mesh::{Instance, Time, WorkerId};
use crate::services::context::Context;
use crate::services::timers::GRANT_SHORTCUT_EVERY;
use crate::wire::services::{Host, Message, Shortcut};

/// The nodes that the owner has allowed to send a service's requests directly to the workers'
/// nodes.
#[derive(Debug, Default)]
pub(super) struct Granted {
    /// For each requester's node, when the owner last considered granting it a shortcut. This
    /// limits how often shortcuts are granted.
    at: BTreeMap<Instance, Time>,
    /// The nodes that may still use a shortcut, and must be told when it is revoked.
    holders: Vec<Instance>,
}

impl Granted {
    pub(super) fn revoke(&mut self, context: &mut Context, service: &Bytes) {
        for node in self.holders.drain(..) {
            let service = service.clone();
            let hosts = Vec::new();
            context.send(node, Message::Shortcut(Shortcut { service, hosts }));
        }
    }

    /// Forgets the shortcuts of the nodes for which `stays` is false.
    pub(super) fn keep_nodes(&mut self, stays: impl Fn(Instance) -> bool) {
        self.at.retain(|node, _| stays(*node));
        self.holders.retain(|node| stays(*node));
    }
}

impl Pool {
    /// Grants the node `requester` a shortcut if that node's next request is likely to find a free
    /// worker. `picked` is the worker that the owner has just chosen for that node's current
    /// request.
    pub(super) fn grant_shortcut(
        &mut self,
        context: &mut Context,
        service: &Bytes,
        requester: Instance,
        picked: WorkerId,
    ) {
        let last = self.granted.at.get(&requester);
        if requester == context.me
            || last.is_some_and(|at| context.now < *at + GRANT_SHORTCUT_EVERY)
            || context.needs_owner(service)
        {
            return;
        }

        self.granted.at.insert(requester, context.now);
        let (picked_node, _) = picked;
        let hosts = self.hosts(picked_node, context.rule(service).in_flight);
        let is_local = hosts.iter().any(|it| it.node == requester);
        let is_busy = hosts.len() > 1 && self.workers.has_backlog(picked);
        if !is_local && !is_busy {
            if !self.granted.holders.contains(&requester) {
                self.granted.holders.push(requester);
            }
            let service = service.clone();
            context.send(requester, Message::Shortcut(Shortcut { service, hosts }));
        }
    }

    /// Lists the nodes with workers of this service, for a shortcut, in round-robin order after the
    /// node `last`. Each entry says how many requests may be sent there at a time, at most
    /// `max_in_flight`.
    fn hosts(&self, last: Instance, max_in_flight: u32) -> Vec<Host> {
        let mut nodes = BTreeMap::<Instance, (u32, u32)>::new();
        for ((node, _), worker) in self.workers.iter() {
            let (workers, credit) = nodes.entry(*node).or_default();
            *workers += 1;
            *credit = credit.saturating_add(worker.credit);
        }
        let is_only = nodes.len() == 1;
        let mut hosts: Vec<_> = nodes
            .into_iter()
            .map(|(node, (workers, credit))| Host {
                node,
                room: max_in_flight.min(if is_only { credit } else { workers }),
            })
            .collect();
        hosts.sort_by_key(|it| it.node <= last);
        hosts
    }
}
