//! Requesters, and workers in each mesh that name their mesh in their replies.

use super::clients::{Client, Role};
use super::ledger::{Action, is_local};
use crate::oracle::{HUB, Kind, Outcome};
use crate::sim::Time;
use crate::sim::watch::Planted;

/// The default deadline, with a margin.
const DEADLINE: Time = Time::from_millis(5400);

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
        let index = client.index_of(Action::Request, body)?;
        let request = &mut client.ledger.history.requests[index];
        request.workers.push(client.mesh as u64);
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

pub(super) struct Requester;

impl Role for Requester {
    fn act(&mut self, client: &mut Client<'_, '_, '_>) {
        let services = (0..client.ledger.meshes.len()).map(service_of);
        for service in client.choose(&Vec::from_iter(
            services.chain(EVERYWHERE.map(String::from)),
        )) {
            let (id, body) = client.record(Action::Request, service);
            client.send(&["$zmesh.request", &id, service, &body]);
            client.counts().requests += 1;
            if let Some(request) = client.ledger.history.requests.last_mut() {
                request.deadline = DEADLINE;
                // The hub also uses the workers of edges.
                request.has_near_worker = is_local(service)
                    || *service == service_of(client.mesh)
                    || service == EVERYWHERE[0] && client.mesh != HUB;
            }
        }
    }

    fn take(&mut self, client: &mut Client<'_, '_, '_>, message: &[&str]) -> Option<()> {
        let (["$zmesh.reply", id, _, _] | ["$zmesh.error", _, _, id]) = *message else {
            return None;
        };
        let operation = client.find(id).filter(|it| it.action == Action::Request)?;
        let (is_reply, now) = (message[0] == "$zmesh.reply", client.now());
        client.ledger.note_answer(&operation, is_reply, now);
        client.counts().failed_requests += u64::from(!is_reply);
        if is_reply && message[2].split(' ').next() != Some(id) {
            client.reject(Kind::WrongAnswer, false, &format!("{message:?}"));
        }
        let request = &mut client.ledger.history.requests[operation.index];
        // A circuit breaker stays open after the faults, until a request has succeeded.
        request.may_be_busy = message[1] == "busy" && message[2].contains("of this service failed");
        request.outcomes.push(match is_reply {
            true => Outcome::Reply(message[3].parse().ok()?),
            false => Outcome::Error(message[1].into()),
        });
        Some(())
    }
}
