//! Checks that each request has one timely outcome, and at most one worker: a local one first.

use std::collections::BTreeMap;

use super::clients::{Client, LONGEST_TURN, Role};
use super::plan::HUB;
use crate::oracle::Kind;
use crate::sim::Time;
use crate::sim::watch::Planted;

/// The default deadline, with a margin.
const DEADLINE: Time = Time::from_millis(5500);

/// The services with workers in all meshes.
const EVERYWHERE: [&str; 2] = ["echo", "local.echo"];

/// The service with workers in only this mesh.
fn service_of(mesh: usize) -> String {
    format!("echo{mesh}")
}

pub(super) struct Worker;

impl Role for Worker {
    fn begin(&mut self, client: &mut Client<'_, '_, '_>) {
        for service in [EVERYWHERE[0], EVERYWHERE[1], &service_of(client.mesh)] {
            client.send(&["$zmesh.serve", service, "10"]);
        }
    }

    fn take(&mut self, client: &mut Client<'_, '_, '_>, message: &[&str]) -> Option<()> {
        let [id, body] = *message else { return None };
        let request = client.find(body)?;
        if client.ledger.operations[request.id]
            .given_as
            .replace(id.into())
            .is_some()
        {
            client.judge(Kind::DeliveredTwice, false, &format!("{request:?}"));
        }
        let mesh = client.mesh + usize::from(client.has_bug(Planted::ForgedAnswer));
        let body = if client.has_bug(Planted::MixedAnswer) {
            ""
        } else {
            body
        };
        client.send(&[id, body, &mesh.to_string()]);
        Some(())
    }
}

#[derive(Default)]
pub(super) struct Requester {
    /// The requests without an outcome, and for how long their node has run since.
    open: BTreeMap<String, Time>,
    ticked_at: Time,
}

impl Role for Requester {
    fn act(&mut self, client: &mut Client<'_, '_, '_>) {
        let services = (0..client.ledger.meshes.len()).map(service_of);
        for service in client.choose(&Vec::from_iter(
            services.chain(EVERYWHERE.map(String::from)),
        )) {
            let (id, body) = client.record(service, false);
            client.send(&["$zmesh.request", &id, service, &body]);
            client.counts().requests += 1;
            self.open.insert(id, Time::ZERO);
        }
    }

    fn tick(&mut self, client: &mut Client<'_, '_, '_>) {
        for (id, _) in self.open.iter().filter(|it| *it.1 > DEADLINE) {
            client.judge(Kind::Overdue, false, &format!("{:?}", client.find(id)));
        }
        self.open.retain(|_, age| *age <= DEADLINE);
        let passed = client.now() - std::mem::replace(&mut self.ticked_at, client.now());
        self.open
            .values_mut()
            .for_each(|age| *age += passed.min(LONGEST_TURN));
    }

    fn take(&mut self, client: &mut Client<'_, '_, '_>, message: &[&str]) -> Option<()> {
        let (["$zmesh.reply", id, _, _] | ["$zmesh.error", _, _, id]) = *message else {
            return None;
        };
        let request = client.find(id)?;
        // The hub also uses the workers of edges.
        let is_near = request.is_local()
            || request.name == service_of(client.mesh)
            || request.name == EVERYWHERE[0] && client.mesh != HUB;
        let stays = is_near && client.is_calm_since(request.sent);
        let (kind, is_allowed) = match *message {
            _ if self.open.remove(id).is_none() => (Kind::Outcomes, false),
            // A circuit breaker stays open after the faults, until a request has succeeded.
            ["$zmesh.error", "busy", text, _] if text.contains("of this service failed") => {
                client.counts().failed_requests += 1;
                (Kind::Unanswered, !stays)
            }
            ["$zmesh.error", code, ..] => {
                client.counts().failed_requests += 1;
                let is_true = request.given_as.is_none() || !matches!(code, "no_worker" | "busy");
                (Kind::Unanswered, is_true && !stays && !request.is_final)
            }
            [_, _, body, _] if body.split(' ').next() != Some(id) => (Kind::WrongAnswer, false),
            [.., mesh] if stays && mesh.parse() != Ok(client.mesh) => (Kind::WrongWorker, false),
            _ => return Some(()),
        };
        client.judge(kind, is_allowed, &format!("{message:?} for {request:?}"));
        Some(())
    }
}
