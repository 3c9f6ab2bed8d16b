//! Request/reply: each request gets one reply or error within its deadline. At most one worker
//! receives it, unless its service is idempotent.

use super::Effect::Pause;
use super::{History, Kind, Outcome, Time, Verdict};

/// Tolerance for timers and clients.
const ALLOWANCE: Time = Time::from_millis(100);

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    for (id, request) in history.requests.iter().enumerate() {
        let (sent, text) = (&request.sent, || format!("request {id}: {request:?}"));
        let end = sent.answered.or(sent.abandoned);
        if end.is_none_or(|at| at > sent.at + request.deadline + ALLOWANCE) {
            let was_paused = |end| history.has_hit(&sent.nodes, &[Pause], sent.at, end);
            verdict.reject(Kind::Overdue, end.is_some_and(was_paused), text);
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
                let is_busy = code == "busy" && request.may_be_busy;
                let is_allowed = (is_busy || !history.is_quiet(sent.at))
                    && !history.with_edges(|it| it.is_wrong_error(request, code));
                verdict.reject(Kind::Unanswered, is_allowed, text);
            }
            _ => verdict.report(Kind::Outcomes, text),
        }
    }
}
