//! The parts of a node's start that must be compiled with the message path.

pub mod data;
pub mod trim;
