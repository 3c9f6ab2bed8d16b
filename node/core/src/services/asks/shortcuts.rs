//! Lets requests skip the owner of their service, at the requester's node.
//!
//! The owner grants a shortcut while no request waits, and revokes it when one does or the workers
//! change. A host returns what no worker can take, so an outdated shortcut loses nothing.
//!
//! Requests for an only host keep their order. So before they change their path, they wait until a
//! fence has followed the earlier ones.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::invariants::invariant;
use crate::memory::compact;
use crate::mesh::{Instance, Time};
use crate::services::context::Context;
use crate::services::timers::{SHORTCUT_CLOSING_TIMEOUT, SHORTCUT_OPENING_TIMEOUT};
use crate::wire::services::{Fence, Message, Shortcut};

/// The shortcuts of this node, by service.
#[derive(Debug, Default)]
pub(super) struct Shortcuts {
    services: BTreeMap<Bytes, Paths>,
    /// The last number of a series or a fence.
    last: u64,
    /// No wait for a fence ends before this time.
    next_check: Option<Time>,
}

/// Where the next request goes.
pub(super) enum Way {
    Owner,
    /// To this host, with its series if it is the only one.
    Host(Instance, Option<u64>),
    /// It waits for a fence.
    Wait,
}

/// Invariant: a closed shortcut exists only while it has open requests. Their count limits what
/// the next one sends to a host that hangs.
#[derive(Debug)]
struct Paths {
    phase: Phase,
    hosts: Vec<Host>,
    /// The only host, and the number of the series.
    only: Option<(Instance, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Earlier requests may be on their way through the owner.
    Granted,
    /// A fence follows them.
    Opening(Wait),
    Open,
    /// A fence follows the direct requests, which the host may still decline.
    Closing(Wait),
    Closed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Wait {
    fence: u64,
    until: Time,
}

#[derive(Debug)]
struct Host {
    node: Instance,
    room: u32,
    /// Its direct requests without an outcome, and all of this shortcut.
    open: u32,
    sent: u64,
}

impl Shortcuts {
    /// The owner grants or revokes a shortcut.
    pub(super) fn handle(&mut self, context: &mut Context, shortcut: Shortcut) {
        if shortcut.hosts.is_empty() {
            return self.close(context, &shortcut.service);
        }
        let known = self.services.get(&shortcut.service);
        if known.is_some_and(|it| it.phase != Phase::Closed) {
            return;
        }
        let before = self.services.remove(&shortcut.service);
        let mut before = before.map(|it| it.hosts).unwrap_or_default();
        let mut seen = BTreeSet::new();
        let listed = shortcut.hosts.iter().filter(|it| seen.insert(it.node));
        let mut hosts = Vec::from_iter(listed.map(|host| {
            let old = before.iter().position(|it| it.node == host.node);
            Host {
                node: host.node,
                room: host.room,
                open: old.map_or(0, |at| before.swap_remove(at).open),
                sent: 0,
            }
        }));
        self.last += 1;
        let only = (hosts.len() == 1).then(|| (hosts[0].node, self.last));
        let former = before.into_iter().filter(|it| it.open > 0);
        hosts.extend(former.map(|it| Host { room: 0, ..it }));
        let phase = only.map_or(Phase::Open, |_| Phase::Granted);
        let paths = Paths { phase, hosts, only };
        self.services.insert(compact(&shortcut.service), paths);
    }

    /// Chooses the way of a request, and counts it if that is to a host. `follows` returns whether
    /// the last request of its client went to the owner, and is still open.
    pub(super) fn choose(
        &mut self,
        context: &mut Context,
        service: &Bytes,
        owner: Instance,
        follows: impl FnOnce() -> bool,
    ) -> Way {
        let Some(paths) = self.services.get_mut(service) else {
            return Way::Owner;
        };
        match (paths.phase, paths.only) {
            (Phase::Closed, _) => Way::Owner,
            (Phase::Opening(_) | Phase::Closing(_), _) => Way::Wait,
            (Phase::Granted, Some((host, _))) if follows() => {
                let wait =
                    self.send_fence(context, service, [owner, host], SHORTCUT_OPENING_TIMEOUT);
                self.set_phase(service, Phase::Opening(wait));
                Way::Wait
            }
            (_, only) => match paths.pick(context) {
                Some(node) => Way::Host(node, only.map(|it| it.1)),
                None if only.is_some() && self.close_to(context, service) => Way::Wait,
                None => Way::Owner,
            },
        }
    }

    /// A direct request has an outcome, or has returned.
    pub(super) fn release(&mut self, service: &Bytes, node: Instance) {
        let Some(paths) = self.services.get_mut(service) else {
            return;
        };
        if let Some(host) = paths.hosts.iter_mut().find(|it| it.node == node) {
            invariant("a direct request is released once", || host.open > 0);
            host.open -= 1;
        }
        if matches!(paths.phase, Phase::Closing(_) | Phase::Closed) && paths.is_unused() {
            self.services.remove(service);
        }
    }

    /// A fence has returned.
    pub(super) fn handle_fence(&mut self, fence: &Fence) {
        if let Some(paths) = self.services.get_mut(&fence.service) {
            match paths.phase {
                Phase::Opening(wait) if wait.fence == fence.number => paths.phase = Phase::Open,
                Phase::Closing(wait) if wait.fence == fence.number => self.end(&fence.service),
                _ => {}
            }
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.next_check
    }

    /// Gives up the fences that have not returned in time.
    pub(super) fn handle_timeout(&mut self, context: &mut Context) {
        if self.next_check.take_if(|at| *at <= context.now).is_none() {
            return;
        }
        let phases = self
            .services
            .iter()
            .map(|(name, it)| (name.clone(), it.phase));
        for (service, phase) in Vec::from_iter(phases) {
            match phase {
                Phase::Opening(wait) | Phase::Closing(wait) if context.now < wait.until => {
                    self.check_at(wait.until);
                }
                Phase::Opening(_) => _ = self.close_to(context, &service),
                Phase::Closing(_) => self.end(&service),
                _ => {}
            }
        }
    }

    fn check_at(&mut self, at: Time) {
        self.next_check = Some(self.next_check.map_or(at, |it| it.min(at)));
    }

    /// The next requests of a service go to the owner.
    pub(super) fn close(&mut self, context: &mut Context, service: &Bytes) {
        let paths = self.services.get(service);
        if paths.is_some_and(|it| !matches!(it.phase, Phase::Closing(_) | Phase::Closed)) {
            self.close_to(context, service);
        }
    }

    /// The same for all services. Fences are sent again.
    pub(super) fn close_all(&mut self, context: &mut Context) {
        let open = self
            .services
            .iter()
            .filter(|it| it.1.phase != Phase::Closed);
        for service in Vec::from_iter(open.map(|it| it.0.clone())) {
            self.close_to(context, &service);
        }
    }

    /// Closes a shortcut. Returns whether requests must wait for a fence first.
    fn close_to(&mut self, context: &mut Context, service: &Bytes) -> bool {
        if let Some(paths) = self.services.get(service)
            && let Some((host, _)) = paths.only
            && !paths.is_unused()
            && context.mesh.is_live(host)
        {
            // The host tells the owner its load on the way.
            let path = [host, context.owner_of(service)];
            let wait = self.send_fence(context, service, path, SHORTCUT_CLOSING_TIMEOUT);
            self.set_phase(service, Phase::Closing(wait));
            return true;
        }
        self.end(service);
        false
    }

    /// Sends a fence through two nodes.
    fn send_fence(
        &mut self,
        context: &mut Context,
        service: &Bytes,
        [first, next]: [Instance; 2],
        timeout: Time,
    ) -> Wait {
        self.last += 1;
        let (number, until) = (self.last, context.now + timeout);
        let fence = Fence {
            requester: context.me,
            next: Some(next),
            service: service.clone(),
            number,
        };
        context.send(first, Message::Fence(fence));
        self.check_at(until);
        Wait {
            fence: number,
            until,
        }
    }

    fn set_phase(&mut self, service: &Bytes, phase: Phase) {
        if let Some(paths) = self.services.get_mut(service) {
            paths.phase = phase;
            invariant("only a shortcut to a single host waits for a fence", || {
                paths.only.is_some()
            });
        }
    }

    fn end(&mut self, service: &Bytes) {
        match self.services.get_mut(service) {
            Some(paths) if !paths.is_unused() => paths.phase = Phase::Closed,
            _ => _ = self.services.remove(service),
        }
    }
}

impl Paths {
    fn is_unused(&self) -> bool {
        self.hosts.iter().all(|it| it.open == 0)
    }

    /// Picks a host with room, so that each gets its workers' share.
    fn pick(&mut self, context: &Context) -> Option<Instance> {
        let takes = |node| {
            context.reaches(node) && !context.is_full(node) && !context.mesh.is_peer_draining(node)
        };
        let hosts = self.hosts.iter_mut();
        let usable = hosts.filter(|it| it.open < it.room && takes(it.node));
        let host = usable.min_by_key(|it| it.sent / u64::from(it.room))?;
        (host.open, host.sent) = (host.open + 1, host.sent + 1);
        Some(host.node)
    }
}
