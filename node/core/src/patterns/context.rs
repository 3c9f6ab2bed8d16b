//! State that the parts of the core share. It makes no decisions.

use std::collections::VecDeque;
use std::rc::Rc;

use crate::mesh::{Instance, Mesh, Time};
use crate::output::Output;
use crate::peers::Sessions;
use crate::values::protection::Protection;
use crate::wire::Carried;

#[derive(Debug)]
pub(crate) struct Context {
    /// After a change, [`Patterns::share_mesh`](crate::patterns::Patterns::share_mesh) must follow.
    pub(crate) mesh: Mesh,
    pub(crate) sessions: Sessions,
    pub(crate) protection: Protection,
    /// The time of the last input.
    pub(crate) now: Time,
    /// Outputs that go before those of the patterns.
    pub(crate) outputs: VecDeque<Output>,
}

impl Context {
    /// Gives a message its sequence number in the session to a peer. The link must send it next.
    pub(crate) fn number(&mut self, peer: Instance, message: Carried) -> Option<Rc<Carried>> {
        self.sessions.number(peer, message, &self.mesh, self.now)
    }
}
