//! State that the parts of the core share. It makes no decisions.

use std::collections::VecDeque;

use crate::mesh::{Mesh, Time};
use crate::output::Output;
use crate::values::protection::Protection;

#[derive(Debug)]
pub(crate) struct Context {
    /// After a change, [`Patterns::share_mesh`](crate::patterns::Patterns::share_mesh) must follow.
    pub(crate) mesh: Mesh,
    pub(crate) protection: Protection,
    /// The time of the last input.
    pub(crate) now: Time,
    /// Outputs that go before those of the patterns.
    pub(crate) outputs: VecDeque<Output>,
}
