//! The paths of requests between whole cores, and what single operations cost on the links.

mod direct;
mod link_messages;
mod local;
mod timeouts;
mod world;
