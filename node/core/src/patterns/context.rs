//! State that the parts of the core share. It makes no decisions.

use std::collections::VecDeque;
use std::rc::Rc;

use crate::decisions::Decisions;
use crate::mesh::{Instance, Mesh, Time};
use crate::output::Output;
use crate::peers::Sessions;
use crate::values::protection::Protection;
use crate::wire::Carried;

#[derive(Debug)]
pub(crate) struct Context {
    /// This node's view of the ring and its peers. After changing it, call
    /// [`Patterns::share_mesh`](crate::patterns::Patterns::share_mesh), so that the patterns learn
    /// of the change.
    pub(crate) mesh: Mesh,
    pub(crate) sessions: Sessions,
    pub(crate) protection: Protection,
    /// The time of the last input.
    pub(crate) now: Time,
    /// Pending outputs of the core. They are polled before the patterns' own outputs.
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) decisions: Decisions,
}

impl Context {
    /// Adds a message to the session to a peer, which gives it a sequence number. The link must
    /// send the returned message next. Returns `None` if the peer has no session or no link.
    pub(crate) fn number(&mut self, peer: Instance, message: Carried) -> Option<Rc<Carried>> {
        self.sessions.number(peer, message, &self.mesh, self.now)
    }
}
