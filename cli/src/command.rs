//! The commands, one module each.

pub(crate) mod accept_loss;
pub(crate) mod ask;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod check;
pub(crate) mod completions;
pub(crate) mod delete;
pub(crate) mod dev;
pub(crate) mod doctor;
pub(crate) mod drain;
pub(crate) mod events;
pub(crate) mod explain;
pub(crate) mod forget;
pub(crate) mod get;
pub(crate) mod init;
pub(crate) mod key;
pub(crate) mod man;
pub(crate) mod node;
pub(crate) mod publish;
pub(crate) mod pull;
pub(crate) mod push;
#[cfg(unix)]
pub(crate) mod reload;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod restore;
pub(crate) mod subscribe;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod trace;
