//! State that the parts of the core share. It makes no decisions.

use std::collections::VecDeque;

use super::protection::Protection;
use crate::mesh::{Mesh, Time};
use crate::output::Output;

#[derive(Debug)]
pub(super) struct Context {
    /// After a change, [`Patterns::share_mesh`](super::Patterns::share_mesh) must follow.
    pub(super) mesh: Mesh,
    pub(super) protection: Protection,
    /// The time of the last input.
    pub(super) now: Time,
    /// Outputs that go before those of the patterns.
    pub(super) outputs: VecDeque<Output>,
}
