//! Records what a subscription of a library receives, across all its connections.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::subscription::{Item, Subscription};
use super::{Context, Part};
use crate::oracle::{Connection, FailoverSubscriber, Receipt};
use crate::sim::network::HostId;
use crate::sim::watch::{ClientAt, Watch};

/// The system topics to which the libraries subscribe.
pub(super) const REPORTS: [&str; 3] = ["$zmesh.denied", "$zmesh.ready", "$zmesh.dropped"];

pub(super) struct Subscriber {
    subscription: Subscription,
    /// The position of its record in the history.
    record: usize,
    /// The position of each connection in that record.
    connections: BTreeMap<ClientAt, usize>,
}

impl Subscriber {
    pub(super) fn new(hosts: &[HostId], prefix: &str, watch: &mut Watch) -> Self {
        let records = &mut watch.history.failover_subscribers;
        let record = records.len();
        records.push(FailoverSubscriber {
            prefix: prefix.into(),
            ..FailoverSubscriber::default()
        });

        let topics = [&REPORTS[..], &[prefix]].concat();
        Self {
            subscription: Subscription::new(hosts, &format!("subscriber{record}"), &topics),
            record,
            connections: BTreeMap::new(),
        }
    }

    fn take(
        &self,
        client: ClientAt,
        frames: &[Bytes],
        context: &mut Context<'_, '_>,
    ) -> Option<()> {
        let at = context.outside.now;
        let message = (context.outside.watch).message_of(&frames[0], frames.get(1)?);
        context.trace(|| format!("{client:?} gets {message:?} on {:?}", frames[0]));

        let connection = *self.connections.get(&client)?;
        let record = &mut context.outside.watch.history.failover_subscribers[self.record];
        match &frames[0][..] {
            b"$zmesh.ready" => _ = record.connections[connection].ready.get_or_insert(at),
            b"$zmesh.dropped" => {
                record.dropped += String::from_utf8_lossy(&frames[1]).parse::<u64>().ok()?;
            }
            _ => record.received.push(Receipt {
                message: message?,
                at,
                connection,
            }),
        }
        Some(())
    }
}

impl Part for Subscriber {
    fn run(&mut self, context: &mut Context<'_, '_>) {
        let now = context.outside.now;
        for item in self.subscription.poll(context) {
            let record = &mut context.outside.watch.history.failover_subscribers[self.record];
            match item {
                Item::Opened(client) => {
                    self.connections.insert(client, record.connections.len());
                    record.connections.push(Connection {
                        node: client.0.0,
                        from: now,
                        ..Connection::default()
                    });
                }
                Item::Closed(client) => {
                    record.connections[self.connections[&client]].until = Some(now);
                }
                Item::Message(source, frames) => {
                    let taken = self.take(source.client, &frames, context);
                    context.expect(taken, source.client, &frames);
                }
            }
        }
    }

    fn crash(&mut self, context: &mut Context<'_, '_>) {
        let record = &mut context.outside.watch.history.failover_subscribers[self.record];
        for connection in &mut record.connections {
            connection.until.get_or_insert(context.outside.now);
        }
    }
}
