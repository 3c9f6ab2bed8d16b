//! Moves the uplink from a node of the hub that leaves to the next one.
//!
//! The holder has both connections for a while. Each session stays on the one that it began on,
//! and its user opens a successor, so nothing is sent twice.

use super::Edge;
use super::uplink::Uplink;
use crate::edges::context::Context;
use crate::mesh::{ClientId, Instance};
use crate::output::Output;
use crate::wire::edges::{Backlog, Notice, Packet};

/// The most connections to draining nodes of the hub. A drain lasts as long as its jobs, and the
/// next node may begin to drain meanwhile.
const MAX_FORMERS: usize = 8;

/// The connections beside the current uplink.
///
/// Invariant: the sessions of a former connection have lower numbers than those of any later one.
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
        let mut formers = self.formers.iter_mut();
        formers.find(|it| it.nodes().get(&node) >= Some(&number))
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

    pub(in crate::edges) fn stay(&self, context: &mut Context<'_>) {
        if let Some(connection) = self.uplink.connection().filter(|_| self.seeks_uplink()) {
            context.write(connection, &Packet::Moved(false));
        }
    }

    pub(super) fn add_uplink(&mut self, context: &mut Context<'_>, client: ClientId) {
        let uplink = match self.uplink.is_leaving() {
            true => self.moving.next.insert(Uplink::default()),
            false => &mut self.uplink,
        };
        uplink.connect(context, client, &self.name);
    }

    pub(super) fn remove_uplink(&mut self, context: &mut Context<'_>, client: ClientId) {
        let is_over = |it: &mut Uplink| it.connection() == Some(client);
        self.moving.next.take_if(is_over);
        if self.moving.is_former(client) {
            self.moving.formers.retain_mut(|it| !is_over(it));
            // Announce the uplink again. All nodes then resume their uplink sessions, and so learn
            // which sessions have ended with the old connection.
            self.repeat_uplink(context);
        }
        self.uplink.disconnect(client);
        if let Some(next) = self
            .moving
            .next
            .take_if(|_| self.uplink.connection().is_none())
        {
            self.uplink = next;
        }
    }

    /// Changes to the next connection, if the hub has accepted that.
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
            match node == context.base.mesh().me() {
                true => self.handle_former(highest),
                false => (context.common.members).send(context.base, node, Notice::Former(highest)),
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
