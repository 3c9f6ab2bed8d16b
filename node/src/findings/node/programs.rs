//! The findings about the clients of a node, their requests, and its endpoints.

use zmesh_core::pubsub::DropReason;
use zmesh_core::services::{Failing, Trouble, WaitingRequest};
use zmesh_core::text;
use zmesh_core::wire::services::Code;

use crate::findings::catalogue::*;
use crate::findings::drops::{Cause, RecentDrop};
use crate::findings::words::{bytes, counted, duration, thousands};
use crate::findings::{Facts, Finding, Refusal};
use crate::report::current::{Endpoint, Overview};
use crate::zmtp::CloseReason;

/// The findings about this node's clients and endpoints, and about its recent drops.
pub(super) fn findings(facts: Facts) -> Vec<Finding> {
    let name = facts.name();
    let overview = facts.overview;
    let local = facts.local;
    let mut found: Vec<_> = local
        .refusals
        .iter()
        .filter_map(|it| refusal_finding(overview, it))
        .collect();
    if overview.at_max_connections {
        found.push(MAX_CONNECTIONS.found(name, format!("{name} refuses new clients")));
    }

    if overview.publishers_throttled > 0 {
        let publishers = counted(overview.publishers_throttled.into(), "publisher");
        found.push(PUBLISHERS_THROTTLED.found(name, format!("{publishers} throttled at {name}")));
    }

    found.extend(slow_subscriber(overview));
    found.extend(local.recent_drops.iter().map(|it| drop_finding(name, it)));
    found.extend(duplicate_name(name, &local.refusals));
    found.extend(local.wildcard.iter().map(|wildcard| {
        let text = format!(
            "{} subscribes to a pattern at {name}: {}",
            wildcard.client, wildcard.hint
        );
        SUBSCRIBER_WILDCARD.found(name, text)
    }));
    found.extend(local.failing.iter().map(failing_service));
    found.extend(
        local
            .waiting_requests
            .iter()
            .map(|it| unanswered_request(name, it)),
    );

    let endpoints = overview.endpoints.iter().filter(|it| it.is_down());
    found.extend(endpoints.map(|it| endpoint_down(name, it)));
    found
}

fn unanswered_request(node: &str, request: &WaitingRequest) -> Finding {
    let service = text::of(&request.service);
    let time = duration(request.age.as_secs_f64());
    let Some(caller) = request.caller else {
        let text =
            format!("callers at {node} have given up on {service} for {time}, without a reply");
        let remedy = "start its workers, or restart those that hang; `zmesh services` lists them";
        return REQUEST_STUCK.found(&service, text).advise(remedy);
    };
    let text = format!("a request from {node} to {service} has had no reply for {time}");
    REQUEST_STUCK
        .found(&service, text)
        .concerning(node, caller.0.into())
}

/// The finding for a kind of refused clients, unless it needs none or another finding covers it.
fn refusal_finding(overview: &Overview, refusal: &Refusal) -> Option<Finding> {
    let name = &overview.node.name;
    Some(match refusal {
        Refusal::Closed(CloseReason::TooManyConnections, _) if overview.at_max_connections => {
            return None;
        }
        Refusal::Closed(CloseReason::ServerKey, address) => {
            let text =
                format!("{name} refuses clients with a wrong key of the mesh, such as {address}");
            WRONG_SERVER_KEY.found(name, text)
        }
        Refusal::Closed(reason, address) => {
            let text = format!(
                "{name} refuses clients {}, such as {address}",
                reason.refusal()?
            );
            let remedy = match reason {
                // The remedy in the log also addresses other nodes, so use a remedy for clients
                // only.
                CloseReason::Encryption => {
                    "give them mesh.key as ZMQ_CURVE_SERVERKEY or --server-key, or admit them with \
                     plain-clients"
                }
                _ => reason.remedy(),
            };
            CLIENTS_REFUSED.found(reason.name(), text).advise(remedy)
        }
        Refusal::Denied(right, example) => {
            let right = right.name();
            let text =
                format!("{name} denies clients the permission to {right}, such as {example}");
            CLIENTS_DENIED.found(right, text)
        }
        Refusal::Password(address) => {
            let text = format!("{name} refuses wrong passwords or tokens, such as from {address}");
            let remedy = "give the client a valid one; the log says what is wrong with it";
            CLIENTS_DENIED.found("password", text).advise(remedy)
        }
        Refusal::Replaced(..) => return None,
        Refusal::Scrape(address) => {
            let text = format!(
                "{address} scrapes {name} with a wrong password, and gets no series of topics, \
                 queues and services"
            );
            SCRAPE_PASSWORD.found(name, text)
        }
    })
}

fn duplicate_name(node: &str, refusals: &[Refusal]) -> Option<Finding> {
    let mut names = refusals.iter().filter_map(|refusal| match refusal {
        Refusal::Replaced(name, address) => Some((name, address)),
        _ => None,
    });
    let (name, address) = names.next()?;
    let text = format!(
        "subscribers at {node} share {} and miss messages, such as {name} at {address}",
        counted(1 + names.count() as u64, "name")
    );
    Some(SUBSCRIBER_DUPLICATE.found(node, text))
}

fn slow_subscriber(overview: &Overview) -> Option<Finding> {
    let worst = overview.slow.first()?;
    let name = &overview.node.name;
    let stuck = worst
        .stuck_for_seconds
        .map(duration)
        .map(|it| format!(", nothing read for {it}"));
    let late = worst
        .late_by_seconds()
        .map(duration)
        .map(|it| format!(", {it} behind"));
    let program = worst.program.as_ref().map(|it| format!("{it} at "));
    let text = format!(
        "{} at {name}, first {}{} ({} queued, {} dropped{})",
        counted(overview.slow.len() as u64, "slow subscriber"),
        program.unwrap_or_default(),
        worst.peer,
        bytes(worst.queue_bytes),
        thousands(worst.dropped_messages),
        stuck.or(late).unwrap_or_default()
    );
    Some(SUBSCRIBER_SLOW.found(name, text))
}

/// The finding for a recent loss, with the remedy for its cause.
fn drop_finding(node: &str, recent: &RecentDrop) -> Finding {
    let RecentDrop {
        counter,
        count,
        ago,
    } = recent;
    let messages = counted(*count, "message");
    let (what, remedy) = match counter.cause {
        Cause::Message(DropReason::InterestUnknown) => (
            format!("has dropped {messages} (interest_unknown, an estimate)"),
            "the runbook explains each reason under ZmeshDrops",
        ),
        Cause::Message(reason) => (
            format!("has dropped {messages} ({})", reason.name()),
            "the runbook explains each reason under ZmeshDrops",
        ),
        Cause::Disconnected => (
            format!("has disconnected {}", counted(*count, "slow subscriber")),
            "the node's log names them; make them faster, or raise queue-size",
        ),
        Cause::Evicted => (
            format!(
                "has evicted the last values of {}",
                counted(*count, "topic")
            ),
            "raise kept-size or add a node, and publish the values again",
        ),
        Cause::Trimmed => (
            format!(
                "has dropped {messages} from the start of feeds, such as {}",
                counter.example
            ),
            "raise kept-size, or lower `keep` or `keep-for` of the feeds",
        ),
        Cause::Refused => (
            format!(
                "has refused {}, because kept-size is full",
                counted(*count, "last value")
            ),
            "raise kept-size, delete topics, or add a node",
        ),
        Cause::FollowerGap => (
            format!("has reported {} to followers", counted(*count, "gap")),
            "unless data was lost or restored, raise `keep` of their topics to cover their pauses",
        ),
        Cause::Unwanted => (
            format!(
                "has acked {messages} without a receiver, such as on {}",
                counter.example
            ),
            "correct the topic, start its subscriber, or add a [[topic]] rule with `keep` if it is \
             a last value; if that is normal, mute data_dropped:no_receiver",
        ),
        Cause::Forbidden => (
            format!(
                "has acked {messages} that its hub forbids, such as on {}",
                counter.example
            ),
            "allow the topic in the edge's [[client]] rule at the hub, and publish them again",
        ),
    };

    let text = format!("{node} {what}, last {} ago", duration(ago.as_secs_f64()));
    DATA_DROPPED
        .found(counter.cause.name(), text)
        .advise(remedy)
}

fn failing_service(service: &Failing) -> Finding {
    let name = text::of(&service.name);
    let code = service.code.name();
    match service.trouble {
        Trouble::Down(time) => {
            let time = duration(time.as_secs_f64());
            let text = format!("no request to {name} has succeeded for {time} ({code})");
            SERVICE_DOWN.found(&name, text)
        }
        Trouble::Unknown => {
            let text = format!(
                "requests to {name} fail ({code}), and none has succeeded since their node started"
            );
            SERVICE_UNKNOWN.found(&name, text)
        }
        Trouble::Partly(part) => {
            let percent = (100.0 * part).ceil();
            let text = format!("{percent} % of the requests to {name} fail, the last with {code}");
            let remedy = match service.code {
                Code::NoWorker => SERVICE_DOWN.remedy,
                _ => REQUESTS_FAIL.remedy,
            };
            REQUESTS_FAIL.found(&name, text).advise(remedy)
        }
    }
}

fn endpoint_down(name: &str, endpoint: &Endpoint) -> Finding {
    let remedy = match endpoint.role.as_str() {
        _ if endpoint.tunnel().is_some() => {
            "a tunnel needs a running server, `connect` at its node, and `bind` with the same name \
             and a free address at each client's node"
        }
        "bind" => "free this address on the node's host, or give the endpoint another one",
        _ => {
            "check that the program runs and binds this address, that the node can reach it, and \
             that `socket` and `server-key` match the program; the node keeps trying"
        }
    };

    let subject = format!("{} {} of {name}", endpoint.role, endpoint.address);
    let tunnel = endpoint.tunnel().map(|it| format!("tunnel {it}:"));
    let text = format!(
        "{} {subject} is down: {}",
        tunnel.as_deref().unwrap_or("endpoint"),
        endpoint.last_error.as_deref().unwrap_or("no error yet")
    );
    ENDPOINT_DOWN.found(&subject, text).advise(remedy)
}
