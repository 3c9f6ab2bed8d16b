//! Reads last values with the permissions of a client.

use std::time::Duration;

use anyhow::{Result, bail};
use zmesh_client::{Client, Kept};

use crate::client;
use crate::target::Target;

/// A client that reads last values.
pub(crate) struct ValueReader<'a> {
    client: Client,
    target: &'a Target,
}

impl<'a> ValueReader<'a> {
    /// Connects to a node. Fails if it is silent for this long, now or later.
    pub(crate) fn connect(target: &'a Target, timeout: Duration) -> Result<Self> {
        client::reach(target, timeout)?;
        let client = client::build(client::options(target).timeout(timeout))?;
        Ok(Self { client, target })
    }

    /// Asks for the values of the topics with a prefix.
    pub(crate) fn ask(&self, prefix: &[u8]) -> Result<Kept> {
        Ok(self.client.kept(prefix)?)
    }

    /// The frames of the next message; `None` at the end.
    pub(crate) fn next(&self, kept: &mut Kept) -> Result<Option<Vec<Vec<u8>>>> {
        match client::wait(kept.next()) {
            Ok(message) => Ok(message.map(|it| it.frames().to_vec())),
            Err(error) if client::is_answer(&error) => Err(client::reason(error)),
            Err(_) => bail!(
                "{} does not answer: is it still running?",
                self.target.node()
            ),
        }
    }
}
