//! `zmesh pub --ack`: waits until every node with subscribers has each message.

use std::time::Duration;

use anyhow::{Result, bail};
use zmesh_client::{Client, PublishOptions};

use super::PubArgs;
use crate::client;
use crate::output::Output;
use crate::sender::NODE_TIMEOUT;
use crate::stderr;

/// Slightly longer than the mesh itself tries.
const TIMEOUT: Duration = Duration::from_secs(32);

/// A client and the results of its messages.
pub(super) struct Acked<'a> {
    args: &'a PubArgs,
    client: Client,
    output: Output,
    sent: u64,
    /// Whether a message was refused or had no answer.
    pub(super) failed: bool,
}

impl<'a> Acked<'a> {
    /// Waits until a node is reachable, and builds a client without automatic retries.
    pub(super) fn open(args: &'a PubArgs) -> Result<Self> {
        client::reach(&args.target, args.timeout.unwrap_or(NODE_TIMEOUT))?;
        let mut options = client::options(&args.target).timeout(args.timeout.unwrap_or(TIMEOUT));
        // With the user's id, the mesh must recognize the message from any process.
        if args.id.is_some() {
            let hash = blake3::hash(args.topic.as_bytes()).to_hex();
            options = options.name(format!("zmesh pub {}", &hash[..32]));
        }
        Ok(Self {
            args,
            client: client::build(options)?.without_retries().with_plain_ids(),
            output: Output::stdout(),
            sent: 0,
            failed: false,
        })
    }

    /// Sends one message, and waits for the answer.
    pub(super) fn send(&mut self, payload: &[u8]) -> Result<()> {
        self.sent += 1;
        let (id, options) = match &self.args.idempotency_key {
            Some(key) => (key.clone(), PublishOptions::default().idempotency_key(key)),
            None => {
                let id = self.args.id.clone().unwrap_or(self.sent.to_string());
                (id.clone(), PublishOptions::default().id(id))
            }
        };

        let publishing = self
            .client
            .publish_with(&self.args.topic, payload, &options);
        let line = match client::wait(publishing) {
            Ok(receivers) if self.args.json => {
                serde_json::json!({ "id": id, "receivers": receivers }).to_string()
            }
            Ok(0) => format!("{id}: acked; the topic has no subscribers"),
            Ok(1) => format!("{id}: acked; sent to 1 node or group"),
            Ok(receivers) => format!("{id}: acked; sent to {receivers} nodes or groups"),
            Err(error) if client::is_answer(&error) => {
                self.failed = true;
                let code = error.code();
                let reason = error.text();
                if !self.args.json {
                    stderr::print(&format!("{code}: {reason} (message {id})"));
                    return Ok(());
                }
                serde_json::json!({ "id": id, "error": code, "text": reason }).to_string()
            }
            Err(_) => bail!(
                "{} has not answered message {id}: is it still running? It may have been \
                 published. With min-copies = 2, a node that is alone acks no value",
                client::node(&self.args.target)
            ),
        };
        self.output.line(&line)?;
        self.output.flush()
    }
}
