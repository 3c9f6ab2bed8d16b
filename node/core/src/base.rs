//! The parts of a core that serve clients within one mesh, and know nothing of hubs and edges.
//!
//! `Core` owns the [`Base`] and the state of `edges`, and lends the base to the edges for each
//! call. The base is private to this crate, so a driver cannot bypass the edges.

mod clients;
mod input;
mod rules;

use std::collections::VecDeque;

pub use self::input::{Input, Rules};
use crate::clients::Clients;
use crate::decisions::Decisions;
use crate::endpoints::{Candidacies, Endpoints};
use crate::mesh::{Absences, Instance, Mesh, Time};
use crate::patterns::context::Context;
use crate::patterns::{Limits, Patterns};
use crate::peers::Sessions;
use crate::pubsub::Router;
use crate::queues::Queues;
use crate::rules::MeshRules;
use crate::services::Services;
use crate::storage::Disk;
use crate::values::LastValues;

/// The part of a core that knows nothing of edges: publish/subscribe, last values, queues and
/// services, with their clients, their rules and the disk.
#[derive(Debug)]
pub(crate) struct Base {
    pub(crate) context: Context,
    pub(crate) patterns: Patterns,
    pub(crate) rules: MeshRules,
    pub(crate) clients: Clients,
    pub(crate) disk: Disk,
    pub(crate) absences: Absences,
    candidacies: Candidacies,
}

impl Base {
    pub(crate) fn new(me: Instance, limits: Limits, now: Time) -> Self {
        Self {
            context: Context {
                mesh: Mesh::new(me),
                sessions: Sessions::new(limits.router.node_budget),
                protection: Default::default(),
                now,
                outputs: VecDeque::new(),
                decisions: Decisions::default(),
            },
            patterns: Patterns::new(me, limits, now),
            rules: MeshRules::new(me),
            clients: Clients::new(limits.services.bytes),
            disk: Disk::default(),
            absences: Absences::default(),
            candidacies: Candidacies::default(),
        }
    }

    pub(crate) fn mesh(&self) -> &Mesh {
        &self.context.mesh
    }

    pub(crate) fn router(&self) -> &Router {
        &self.patterns.router
    }

    pub(crate) fn sessions(&self) -> &Sessions {
        &self.context.sessions
    }

    pub(crate) fn services(&self) -> &Services {
        &self.patterns.services
    }

    pub(crate) fn queues(&self) -> &Queues {
        &self.patterns.queues
    }

    pub(crate) fn values(&self) -> &LastValues {
        &self.patterns.values
    }

    pub(crate) fn endpoints(&mut self) -> Endpoints<'_> {
        let router = &mut self.patterns.router;
        Endpoints::new(&self.context, router, &mut self.candidacies)
    }

    /// Passes the nodes' shared clock from the last values to the router, which needs it to stamp
    /// newly published values.
    pub(crate) fn share_clock(&mut self, now: Time) {
        let start = self.patterns.values.clock_start();
        self.patterns.router.set_clock(start, now);
    }
}
