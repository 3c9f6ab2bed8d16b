//! Moves the uplink from a draining node of the hub to another node of the hub.
//!
//! For a while, the edge has connections to both nodes. Each uplink session stays on the connection
//! on which it began, and new work uses a new session on the new connection. So nothing is sent
//! twice.

use super::Edge;
use super::uplink::Uplink;
use crate::edges::context::Context;
use crate::mesh::{ClientId, Instance};
use crate::output::Output;
use crate::wire::edges::{Backlog, Notice, Packet};

/// The most connections that an edge keeps to draining nodes of the hub. There can be several,
/// because a drain waits for running tasks, and the next node may begin to drain meanwhile.
const MAX_FORMERS: usize = 8;

/// The extra connections while an edge moves between nodes of the hub: the next uplink, and former
/// uplinks to draining nodes.
///
/// Invariant: the uplink sessions on a former connection have lower numbers than those on any later
/// connection.
#[derive(Debug, Default)]
pub(super) struct Moving {
    /// The connection that replaces the current uplink as soon as the hub has accepted it.
    next: Option<Uplink>,
    formers: Vec<Uplink>,
}

impl Moving {
    fn all(&mut self) -> impl Iterator<Item = &mut Uplink> {
        self.formers.iter_mut().chain(&mut self.next)
    }

    pub(super) fn find(&mut self, client: ClientId) -> Option<&mut Uplink> {
        self.all().find(|it| it.connection() == Some(client))
    }

    pub(super) fn is_former(&self, client: ClientId) -> bool {
        self.formers
            .iter()
            .any(|it| it.connection() == Some(client))
    }

    /// The connection to a draining node of the hub that carries this uplink session, if there is
    /// one.
    pub(super) fn former_of(&mut self, node: Instance, number: u64) -> Option<&mut Uplink> {
        self.formers.iter_mut().find(|uplink| {
            uplink
                .nodes()
                .get(&node)
                .is_some_and(|highest| number <= *highest)
        })
    }

    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>) {
        self.all()
            .for_each(|it| it.handle_tick(context, Backlog::default()));
    }
}

impl Edge {
    pub(crate) fn seeks_uplink(&self) -> bool {
        self.uplink.is_leaving() && self.moving.next.is_none() && self.unused.is_none()
    }

    pub(crate) fn is_last_uplink_up(&self) -> bool {
        self.uplink.terms().is_some() && self.moving.next.is_none() && self.unused.is_none()
    }

    pub(super) fn add_uplink(&mut self, context: &mut Context<'_>, client: ClientId) {
        let uplink = if self.uplink.is_leaving() {
            self.moving.next.insert(Uplink::default())
        } else {
            &mut self.uplink
        };
        uplink.connect(context, client, &self.name);
    }

    /// Forgets the closed connection `client`. If the edge is left without a current uplink, the
    /// one to which it was moving takes that place.
    pub(super) fn remove_uplink(&mut self, context: &mut Context<'_>, client: ClientId) {
        let is_closed = |it: &mut Uplink| it.connection() == Some(client);
        self.moving.next.take_if(is_closed);
        if self.moving.is_former(client) {
            self.moving.formers.retain_mut(|it| !is_closed(it));
            // Announce the current uplink to the edge's nodes again. Each node then tries to resume
            // its uplink sessions, and so learns which of them ended with the closed connection.
            self.repeat_uplink(context);
        }

        self.uplink.disconnect(client);
        if self.uplink.connection().is_none()
            && let Some(next) = self.moving.next.take()
        {
            self.uplink = next;
        }
    }

    /// Makes the connection to the hub's next node the current uplink, once that node has accepted
    /// it. The connection to the draining node stays open for the work in progress.
    pub(super) fn complete_move(&mut self, context: &mut Context<'_>) {
        let Some(next) = self.moving.next.take_if(|it| it.terms().is_some()) else {
            return;
        };

        let former = std::mem::replace(&mut self.uplink, next);
        if let Some(connection) = former.connection() {
            context.write(connection, &Packet::Moved(true));
        }
        self.share_uplink(context);

        for (&node, &highest) in former.nodes() {
            if node == context.base.mesh().me() {
                self.handle_former(highest)
            } else {
                context
                    .common
                    .members
                    .send(context.base, node, Notice::Former(highest))
            }
        }

        self.moving.formers.push(former);
        if self.moving.formers.len() > MAX_FORMERS
            && let Some(oldest) = self.moving.formers[0].connection()
        {
            context.output(Output::CloseClient(oldest));
        }
    }

    pub(super) fn handle_former(&mut self, highest: u64) {
        self.sessions.handle_former(highest);
        self.proxies.wake_all();
        self.wake();
    }

    fn repeat_uplink(&mut self, context: &mut Context<'_>) {
        context.broadcast(&Notice::Fact(self.uplink_fact()));
        self.follow_holder(context, Some(context.base.mesh().me()));
    }
}
