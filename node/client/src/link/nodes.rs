//! The nodes of a client, and what else its links share.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::runtime::Handle;
use tokio::sync::watch;
use zmesh_handshake::dial::{Address, Target};
use zmesh_handshake::handshake::Keys;
use zmesh_handshake::program::Program;

use super::address;
use crate::events::Observer;
use crate::status::Health;
use crate::{Error, ErrorKind, Result};

/// How far a client's shutdown has progressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Running,
    /// Workers accept nothing new.
    Stopped,
    /// New acked sends fail, and the close waits for those in progress.
    Closing,
    Closed,
}

/// What the links of a client share. Invariant: there is an address, and the phase only advances.
#[derive(Debug)]
pub(crate) struct Nodes {
    pub(super) addresses: Vec<Address>,
    pub(super) keys: Option<Keys>,
    pub(super) program: Program,
    preferred: Mutex<Target>,
    /// Each link has a receiver until it has ended.
    pub(super) phase: watch::Sender<Phase>,
    /// The first loss that an ended link has not reported.
    pub(super) loss: OnceLock<Error>,
    pub(crate) observer: Observer,
    pub(crate) health: Health,
    pub(crate) runtime: Handle,
}

impl Nodes {
    pub(crate) fn has_one_address(&self) -> bool {
        self.addresses.len() == 1
    }

    /// Parses a comma-separated list of addresses, and ignores duplicates. Fails outside a tokio
    /// runtime.
    pub(crate) fn new(
        list: &str,
        keys: Option<Keys>,
        program: Program,
        observer: Observer,
    ) -> Result<Self> {
        let mut addresses: Vec<Address> = Vec::new();
        for given in list.split(',').map(str::trim) {
            let address = address::parse(given)?;
            if addresses.iter().all(|it| it.text != address.text) {
                addresses.push(address);
            }
        }

        let outside = |_| ErrorKind::BadOption.because("build the client within a tokio runtime");
        Ok(Self {
            addresses,
            keys,
            program,
            preferred: Mutex::default(),
            phase: watch::Sender::new(Phase::Running),
            loss: OnceLock::new(),
            health: Health::new(observer.clone()),
            observer,
            runtime: Handle::try_current().map_err(outside)?,
        })
    }

    pub(crate) fn count(&self) -> usize {
        self.addresses.len()
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    pub(crate) fn advance(&self, phase: Phase) {
        self.phase.send_modify(|it| *it = phase.max(*it));
    }

    /// Waits until all links have ended.
    pub(crate) async fn ended(&self) -> Result<()> {
        self.phase.closed().await;
        self.loss.get().cloned().map_or(Ok(()), Err)
    }

    /// The node that was found most recently. New links try it first.
    pub(super) fn preferred(&self) -> MutexGuard<'_, Target> {
        self.preferred
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
