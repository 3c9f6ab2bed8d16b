//! Publishers without acks, and subscribers that ask for reports of gaps.

use super::clients::{Client, Role, UNWANTED};
use super::ledger::{Action, append, scoped};
use super::tasks::SALES;
use crate::oracle::{self, Subscription};
use crate::sim::Time;
use crate::sim::patterns::Socket;
use crate::sim::watch::Planted;

fn topics(mesh: usize) -> [String; 4] {
    [
        "t.1".into(),
        "t.2".into(),
        "local.t".into(),
        format!("{UNWANTED}{mesh}"),
    ]
}

pub(super) struct Publisher;

impl Role for Publisher {
    const SOCKET: Socket = Socket::Pub;

    fn act(&mut self, client: &mut Client<'_, '_, '_>) {
        for topic in client.choose(&topics(client.mesh)) {
            let mut burst = [(); 2].map(|()| client.record(Action::Message, topic).1);
            if client.has_bug(Planted::Swap) {
                burst.reverse();
            }
            for body in burst {
                client.send(&[topic, &body]);
                client.counts().published += 1;
            }
        }
    }
}

#[derive(Default)]
pub(super) struct Subscriber {
    /// Its position among the subscribers of the history.
    index: usize,
    /// When each of its prefixes became ready.
    ready: Vec<(String, Time)>,
}

impl Role for Subscriber {
    const SOCKET: Socket = Socket::Sub;

    fn begin(&mut self, client: &mut Client<'_, '_, '_>) {
        let subscriber = oracle::Subscriber {
            node: client.node.process.0,
            ..Default::default()
        };
        self.index = append(&mut client.ledger.history.subscribers, subscriber);
        for prefix in [
            "$zmesh.dropped",
            "$zmesh.ready",
            "t.",
            "local.",
            SALES,
            &format!("{UNWANTED}{}", client.mesh),
        ] {
            client.subscribe(prefix);
        }
    }

    fn take(&mut self, client: &mut Client<'_, '_, '_>, message: &[&str]) -> Option<()> {
        let now = client.now();
        if let ["$zmesh.dropped", _, "uplink", ..] = message {
            client.ledger.history.subscribers[self.index].gaps.push(now);
            return Some(());
        }
        if let ["$zmesh.ready", prefix] = *message {
            self.ready.push((prefix.into(), now));
            return Some(());
        }

        let operation = client.find(message.get(1)?);
        let id = operation.filter(|it| it.name == message[0])?.message?;
        client.counts().delivered += 1;
        let subscriber = &mut client.ledger.history.subscribers[self.index];
        subscriber.received.push((id, now));
        Some(())
    }

    /// Only a subscriber that lasts until the end is sure to get the reports of all its gaps.
    fn finish(&mut self, client: &mut Client<'_, '_, '_>) {
        let subscriptions = topics(client.mesh).map(|it| Subscription {
            prefix: scoped(&it, client.mesh),
            ready: self
                .ready
                .iter()
                .find_map(|(prefix, at)| it.starts_with(prefix).then_some(*at)),
            until: None,
        });
        client.ledger.history.subscribers[self.index].subscriptions = subscriptions.into();
    }
}
