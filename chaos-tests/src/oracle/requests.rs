//! Request/reply: each request gets one reply or error within its deadline. At most one worker
//! receives it, unless its service is idempotent.

use super::Effect::{Crash, Cut, Pause};
use super::{History, Kind, Outcome, Request, Time, Verdict};

/// Tolerance for timers and clients.
const ALLOWANCE: Time = Time::from_millis(100);

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    for (id, request) in history.requests.iter().enumerate() {
        let (sent, text) = (&request.sent, || format!("request {id}: {request:?}"));
        let end = sent.answered.or(sent.abandoned);
        if end.is_none_or(|at| at > sent.at + request.deadline + ALLOWANCE) {
            let is_allowed = end.is_some_and(|end| {
                was_paused(history, request, end) || was_on_its_way(history, request, end)
            });
            verdict.reject(Kind::Overdue, is_allowed, text);
        }
        if request.workers.len() > 1 && !request.is_idempotent {
            verdict.report(Kind::DeliveredTwice, text);
        }
        match &request.outcomes[..] {
            [] => {}
            [Outcome::Reply(worker)] => {
                let is_detour = history.with_edges(|it| it.is_detour(request, *worker));
                if is_detour || !request.workers.contains(worker) {
                    verdict.report(Kind::WrongWorker, text);
                }
            }
            [Outcome::Error(code)] => {
                verdict.reject(Kind::Unanswered, may_fail(history, request, code), text);
            }
            _ => verdict.report(Kind::Outcomes, text),
        }
    }
}

/// Whether the requester's node was paused before the deadline, and until shortly before the `end`.
fn was_paused(history: &History, request: &Request, end: Time) -> bool {
    let sent = &request.sent;
    let time = request.deadline + ALLOWANCE;
    let had_pause = |from| history.has_hit(&sent.nodes, &[Pause], from, from + time);
    had_pause(sent.at) && had_pause(end.saturating_sub(time))
}

/// Whether a requester on another host may have waited for the network until the `end`, or for a
/// node whose host was lost.
fn was_on_its_way(history: &History, request: &Request, end: Time) -> bool {
    let sent = &request.sent;
    let due = sent.at + request.deadline + history.transit;
    let is_node_lost =
        sent.answered.is_none() && history.has_hit(&sent.nodes, &[Crash], Time::ZERO, due);
    let was_cut = history.had(&[Cut], sent.at, due);
    request.is_remote && (end <= due || (was_cut || is_node_lost) && end <= history.arrival(due))
}

/// Whether a request may end with this error. Before the quiet end of a run, workers can be late
/// or absent. Those of a run with edges never are.
fn may_fail(history: &History, request: &Request, code: &str) -> bool {
    let denies_delivery =
        matches!(code, "no_worker" | "busy") && !request.is_idempotent || code == "closed";
    if denies_delivery && !request.workers.is_empty() {
        return false;
    }

    let is_at_limit = code == "busy" && request.may_be_busy;
    (is_at_limit || !history.is_quiet(request.sent.at))
        && !history.with_edges(|it| it.must_succeed(request, is_at_limit))
}
