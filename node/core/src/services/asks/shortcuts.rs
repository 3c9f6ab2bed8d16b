//! Lets the requester's node send requests straight to a worker's node, and skip the service's
//! owner.
//!
//! The owner grants such a shortcut while no request waits for a worker. It revokes the shortcut
//! when a request has to wait, or the workers change. A *host*, which is a node with workers,
//! returns the requests that no worker can take, so an outdated shortcut loses nothing.
//!
//! Requests for a service with a single host keep their order. So before the path changes, new
//! requests wait until a marker, the *fence*, has followed the earlier requests and returned.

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
    /// The last id that was issued. This counter numbers both the series of ordered requests on a
    /// shortcut, and the fences (markers that follow requests to confirm their arrival).
    last: u64,
    /// The earliest time at which the opening or closing of a shortcut can time out.
    next_check: Option<Time>,
}

/// Whether a request goes through its service's owner, takes a shortcut, or waits.
pub(super) enum ShortcutChoice {
    Owner,
    /// The request goes directly to the given node, which has workers for the service. If that node
    /// has all the workers, the number identifies a series of requests that must stay in order.
    Host(Instance, Option<u64>),
    /// The request waits until the shortcut has opened or closed, so that it overtakes no earlier
    /// request.
    Wait,
}

/// The shortcut of one service: the nodes with workers to which requests may go directly.
///
/// Invariant: a closed shortcut is only remembered while requests that took it are unanswered. The
/// service's next shortcut inherits their count, so that a node that hangs does not get more
/// requests with each new shortcut.
#[derive(Debug)]
struct Paths {
    phase: Phase,
    hosts: Vec<Host>,
    /// If a single node has all workers: that node, and the number that identifies the current
    /// series of ordered requests to it.
    single_host: Option<(Instance, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The owner has granted the shortcut, but earlier requests may still be on their way through
    /// the owner.
    Granted,
    /// The shortcut is opening. New requests wait until a marker, the fence, has followed the
    /// earlier requests through the service's owner and returned to this node.
    Opening(Wait),
    Open,
    /// The shortcut is closing. New requests wait until a marker, the fence, has followed the
    /// earlier requests over the shortcut and returned over both its routes. Until then, the
    /// worker's node may still send back earlier requests that no worker can take.
    Closing(Wait),
    Closed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Wait {
    fence: u64,
    /// The number of routes over which the fence has yet to return.
    routes: usize,
    until: Time,
}

#[derive(Debug)]
struct Host {
    node: Instance,
    room: u32,
    /// The number of requests that were sent to `node` over the shortcut, and have no outcome yet.
    open: u32,
    sent: u64,
}

impl Shortcuts {
    /// Stores a shortcut that a service's owner has granted. A message that lists no nodes revokes
    /// the shortcut instead.
    pub(super) fn handle(&mut self, context: &mut Context, shortcut: Shortcut) {
        if shortcut.hosts.is_empty() {
            return self.close(context, &shortcut.service);
        }
        let known = self.services.get(&shortcut.service);
        if known.is_some_and(|it| it.phase != Phase::Closed) {
            return;
        }

        let mut before = self
            .services
            .remove(&shortcut.service)
            .map(|it| it.hosts)
            .unwrap_or_default();
        let mut seen = BTreeSet::new();
        let listed = shortcut.hosts.iter().filter(|it| seen.insert(it.node));
        let mut hosts: Vec<_> = listed
            .map(|host| {
                let old = before.iter().position(|it| it.node == host.node);
                Host {
                    node: host.node,
                    room: host.room,
                    open: old.map_or(0, |at| before.swap_remove(at).open),
                    sent: 0,
                }
            })
            .collect();
        self.last += 1;

        let single_host = (hosts.len() == 1).then(|| (hosts[0].node, self.last));
        let former = before.into_iter().filter(|it| it.open > 0);
        hosts.extend(former.map(|it| Host { room: 0, ..it }));
        let phase = if single_host.is_some() {
            Phase::Granted
        } else {
            Phase::Open
        };
        let paths = Paths {
            phase,
            hosts,
            single_host,
        };
        self.services.insert(compact(&shortcut.service), paths);
    }

    /// Decides whether a request takes the service's shortcut, goes through `owner`, or waits. A
    /// request on the shortcut counts towards the limit of the chosen node. `has_earlier_request`
    /// tells whether the same client has an unanswered request that went through the owner, and
    /// must not be overtaken.
    pub(super) fn choose(
        &mut self,
        context: &mut Context,
        service: &Bytes,
        owner: Instance,
        has_earlier_request: impl FnOnce() -> bool,
    ) -> ShortcutChoice {
        let Some(paths) = self.services.get_mut(service) else {
            return ShortcutChoice::Owner;
        };
        match (paths.phase, paths.single_host) {
            (Phase::Closed, _) => ShortcutChoice::Owner,
            (Phase::Opening(_) | Phase::Closing(_), _) => ShortcutChoice::Wait,
            (Phase::Granted, Some((host, _))) if has_earlier_request() => {
                let routes = [(owner, Some(host))];
                let wait = self.send_fence(context, service, &routes, SHORTCUT_OPENING_TIMEOUT);
                self.set_phase(service, Phase::Opening(wait));
                ShortcutChoice::Wait
            }
            (_, single_host) => match paths.pick_host(context) {
                Some(node) => ShortcutChoice::Host(node, single_host.map(|(_, series)| series)),
                None if single_host.is_some() && self.begin_closing(context, service) => {
                    ShortcutChoice::Wait
                }
                None => ShortcutChoice::Owner,
            },
        }
    }

    /// Lowers the count of open requests on the shortcut to `node`, because one has ended or `node`
    /// has sent it back.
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

    /// Finishes opening or closing a shortcut, once `fence` has come back over all its routes. This
    /// node sent that marker behind its requests on the former path, so they have all arrived.
    pub(super) fn handle_fence(&mut self, fence: &Fence) {
        if let Some(paths) = self.services.get_mut(&fence.service) {
            match &mut paths.phase {
                Phase::Opening(wait) if wait.fence == fence.number => paths.phase = Phase::Open,
                Phase::Closing(wait) if wait.fence == fence.number => {
                    wait.routes -= 1;
                    if wait.routes == 0 {
                        self.end(&fence.service);
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.next_check
    }

    /// Closes the shortcuts whose fence, the marker sent behind the earlier requests, has not
    /// returned in time.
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
                Phase::Opening(_) => {
                    self.begin_closing(context, &service);
                }
                Phase::Closing(_) => self.end(&service),
                _ => {}
            }
        }
    }

    fn check_at(&mut self, at: Time) {
        self.next_check = Some(self.next_check.map_or(at, |it| it.min(at)));
    }

    /// Closes the shortcut of a service, so that its next requests go to the owner.
    pub(super) fn close(&mut self, context: &mut Context, service: &Bytes) {
        let paths = self.services.get(service);
        if paths.is_some_and(|it| !matches!(it.phase, Phase::Closing(_) | Phase::Closed)) {
            self.begin_closing(context, service);
        }
    }

    /// Closes all shortcuts. A shortcut that is already closing resends its fence (the marker that
    /// confirms the arrival of its last requests), because the earlier fence may be lost.
    pub(super) fn close_all(&mut self, context: &mut Context) {
        let open = self
            .services
            .iter()
            .filter(|(_, paths)| paths.phase != Phase::Closed);
        for service in open.map(|(service, _)| service.clone()).collect::<Vec<_>>() {
            self.begin_closing(context, &service);
        }
    }

    /// Closes the shortcut of a service. Returns whether new requests must wait until those already
    /// on the shortcut have arrived, to keep their order.
    fn begin_closing(&mut self, context: &mut Context, service: &Bytes) -> bool {
        if let Some(paths) = self.services.get(service)
            && let Some((host, _)) = paths.single_host
            && !paths.is_unused()
            && context.mesh.is_live(host)
        {
            // Send a marker behind the requests on the shortcut, to learn when they have arrived.
            // One copy returns directly, behind the requests that the host has declined. The other
            // passes the owner, which so learns the workers' load before it gets new requests.
            let routes = [(host, None), (host, Some(context.owner_of(service)))];
            let wait = self.send_fence(context, service, &routes, SHORTCUT_CLOSING_TIMEOUT);
            self.set_phase(service, Phase::Closing(wait));
            return true;
        }
        self.end(service);
        false
    }

    /// Sends a marker, the fence, over each route of one or two nodes back to this node. Its return
    /// shows that all earlier messages on that route have arrived.
    fn send_fence(
        &mut self,
        context: &mut Context,
        service: &Bytes,
        routes: &[(Instance, Option<Instance>)],
        timeout: Time,
    ) -> Wait {
        self.last += 1;
        let number = self.last;
        let until = context.now + timeout;
        for &(first, next) in routes {
            let fence = Fence {
                requester: context.me,
                next,
                service: service.clone(),
                number,
            };
            context.send(first, Message::Fence(fence));
        }

        self.check_at(until);
        Wait {
            fence: number,
            routes: routes.len(),
            until,
        }
    }

    fn set_phase(&mut self, service: &Bytes, phase: Phase) {
        if let Some(paths) = self.services.get_mut(service) {
            paths.phase = phase;
            invariant("only a shortcut to a single host waits for a fence", || {
                paths.single_host.is_some()
            });
        }
    }

    fn end(&mut self, service: &Bytes) {
        match self.services.get_mut(service) {
            Some(paths) if !paths.is_unused() => paths.phase = Phase::Closed,
            _ => {
                self.services.remove(service);
            }
        }
    }
}

impl Paths {
    fn is_unused(&self) -> bool {
        self.hosts.iter().all(|it| it.open == 0)
    }

    /// Picks the node for the next request on this shortcut, and counts the request. Nodes get
    /// requests in proportion to their workers' capacity. Returns `None` if no node can take one
    /// now.
    fn pick_host(&mut self, context: &Context) -> Option<Instance> {
        let is_usable = |node| {
            context.reaches(node) && !context.is_full(node) && !context.mesh.is_peer_draining(node)
        };
        let host = self
            .hosts
            .iter_mut()
            .filter(|it| it.open < it.room && is_usable(it.node))
            .min_by_key(|it| it.sent / u64::from(it.room))?;
        host.open += 1;
        host.sent += 1;
        Some(host.node)
    }
}
