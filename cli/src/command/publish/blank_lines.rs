//! A blank line on stdin is an empty message, and that deletes the stored messages of its topic.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use zmesh_client::{Client, ErrorKind};

use super::PubArgs;
use crate::access;
use crate::client;
use crate::output::printable;
use crate::sender::RESTART_TIMEOUT;
use crate::stderr;

/// The node is asked again after this time, because a pipe can outlast a change of the rules.
const ANSWER_LIFETIME: Duration = Duration::from_secs(1);

/// Stands for the answer of a node that does not know the question.
const UNKNOWN: &str = "unknown";

/// Decides about the blank lines of one command.
pub(super) struct BlankLines<'a> {
    args: &'a PubArgs,
    /// It connects at the first blank line.
    client: Option<Client>,
    /// How the topic is stored, and when the node has said so.
    answer: Option<(String, Instant)>,
    has_warned: bool,
}

impl<'a> BlankLines<'a> {
    pub(super) fn new(args: &'a PubArgs) -> Self {
        Self {
            args,
            client: None,
            answer: None,
            has_warned: false,
        }
    }

    /// Whether to send a line. A blank one is skipped for a feed, and causes a warning if it
    /// deletes last values.
    pub(super) fn admits(&mut self, line: &[u8]) -> Result<bool> {
        if !line.is_empty() {
            return Ok(true);
        }

        let storage = self.cached_storage()?;
        let topic = printable(&self.args.topic);
        let warning = match storage.as_str() {
            "values" => Some(format!(
                "a blank line deletes the stored messages of {topic}. If the topic is a log, set \
                 feed = true in its [[topic]] rule, and blank lines are skipped"
            )),
            UNKNOWN => Some(format!(
                "a blank line deletes any stored messages of {topic}. The node is too old to say \
                 whether the topic has any: upgrade it"
            )),
            _ => None,
        };
        if let Some(warning) = warning
            && !self.has_warned
        {
            self.has_warned = true;
            stderr::print(&format!("warning: {warning}"));
        }
        Ok(storage != "feed")
    }

    fn cached_storage(&mut self) -> Result<String> {
        if let Some((storage, at)) = &self.answer
            && at.elapsed() < ANSWER_LIFETIME
        {
            return Ok(storage.clone());
        }

        let storage = self.fetch_storage()?;
        self.answer = Some((storage.clone(), Instant::now()));
        Ok(storage)
    }

    fn fetch_storage(&mut self) -> Result<String> {
        let client = match &self.client {
            Some(client) => client,
            None => {
                let timeout = self.args.timeout.unwrap_or(RESTART_TIMEOUT);
                let options = access::options(self.args.target.list()).timeout(timeout);
                self.client.insert(client::build(options)?)
            }
        };
        match client::wait(client.storage(&self.args.topic)) {
            Err(error) if error.kind() == ErrorKind::BadRequest => Ok(UNKNOWN.into()),
            // A denied message deletes nothing.
            Err(error) if error.kind() == ErrorKind::Denied => Ok("none".into()),
            answer => answer
                .map_err(client::reason)
                .context("cannot ask the node whether a blank line would delete a feed"),
        }
    }
}
