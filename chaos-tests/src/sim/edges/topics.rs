//! Checks that topics cross once and in order, never back, and that subscribers learn of gaps.

use std::collections::BTreeMap;

use super::clients::{Client, Role, UNWANTED};
use super::ledger::Operation;
use super::plan::HUB;
use super::tasks::SALES;
use crate::oracle::Kind;
use crate::sim::Time;
use crate::sim::patterns::Socket;
use crate::sim::process::ProcessId;
use crate::sim::watch::Planted;

/// A node may keep a message this long for a member that is away.
const IN_FLIGHT: Time = Time::from_secs(15);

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
            let mut burst = [(); 2].map(|()| client.record(topic, false).1);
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
    /// The ids that it has got from each publisher on each topic, in rising order, and when.
    streams: BTreeMap<(ProcessId, String), Vec<(usize, Time)>>,
    /// When it has got reports of gaps.
    reports: Vec<Time>,
}

impl Role for Subscriber {
    const SOCKET: Socket = Socket::Sub;

    fn begin(&mut self, client: &mut Client<'_, '_, '_>) {
        for prefix in [
            "$zmesh.dropped",
            "t.",
            "local.",
            SALES,
            &format!("{UNWANTED}{}", client.mesh),
        ] {
            client.subscribe(prefix);
        }
    }

    fn take(&mut self, client: &mut Client<'_, '_, '_>, message: &[&str]) -> Option<()> {
        if let ["$zmesh.dropped", _, "uplink", ..] = message {
            self.reports.push(client.now());
            return Some(());
        }
        let it = client
            .find(message.get(1)?)
            .filter(|it| it.name == message[0])?;
        client.counts().delivered += 1;
        let ids = self
            .streams
            .entry((it.process, it.name.clone()))
            .or_default();
        let (position, count) = (ids.binary_search_by_key(&it.id, |it| it.0), ids.len());
        if let Err(at) = position {
            ids.insert(at, (it.id, client.now()));
        }
        if position != Err(count) {
            let kind = position.map_or(Kind::Reordered, |_| Kind::Duplicated);
            // Each part of a split edge has an uplink, and reaches the other through the hub.
            let meshes = match it.mesh == client.mesh {
                true if it.mesh == HUB || it.is_local() => &[][..],
                true => &[it.mesh],
                false => &[HUB, it.mesh, client.mesh],
            };
            let was_split = client.ledger.was_split(meshes, it.sent..client.now());
            // The next node of another edge does not know what the former one has passed on.
            let is_resent = it.name == SALES
                && kind == Kind::Duplicated
                && ![HUB, it.mesh].contains(&client.mesh)
                && !client.ledger.meshes[HUB].is_calm_since(it.sent);
            let is_allowed = was_split || is_resent;
            client.judge(kind, is_allowed, &format!("{it:?}"));
        }
        Some(())
    }

    fn finish(&mut self, client: &mut Client<'_, '_, '_>) {
        for topic in topics(client.mesh) {
            let all = client
                .ledger
                .named(&topic)
                .filter(|it| it.may_reach(client.mesh));
            for message in Vec::from_iter(all.cloned()) {
                self.check_arrival(client, &message);
            }
        }
    }
}

impl Subscriber {
    /// A message is promised if an earlier one of its stream has arrived, and in the final round.
    fn check_arrival(&self, client: &mut Client<'_, '_, '_>, it: &Operation) {
        let ids = self
            .streams
            .get(&(it.process, it.name.clone()))
            .map_or(&[][..], Vec::as_slice);
        let position = ids.binary_search_by_key(&it.id, |it| it.0);
        if position == Err(0) && !it.is_final {
            return;
        }
        client.counts().promised += 1;
        let (Err(at), ledger) = (position, &*client.ledger) else {
            return;
        };
        let before = ids[..at].last().map(|it| ledger.operations[it.0].sent);
        let after = ids.get(at).map(|it| it.1);
        let gap = before.unwrap_or_default()..after.map_or(Time::MAX, |it| it + IN_FLIGHT);
        let may_drop = it.mesh != client.mesh && !ledger.always_resumes;
        let is_reported = may_drop && self.reports.iter().any(|at| gap.contains(at));
        let has_crashed = after.is_none()
            && ledger
                .crashes
                .get(&it.process)
                .is_some_and(|at| *at <= it.sent + IN_FLIGHT);
        let is_allowed = !it.is_final
            && (is_reported
                || has_crashed
                || ledger.was_split(&[HUB, it.mesh, client.mesh], it.sent..it.sent + IN_FLIGHT));
        client.judge(Kind::Lost, is_allowed, &format!("{it:?}"));
    }
}
