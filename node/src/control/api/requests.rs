//! `/api/v1/request`: the steps of a request. Its id is in its error, and in the message to its
//! worker.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::services::Step;
use zmesh_core::wire::services::RequestId;

use super::remote::{ask_all, with_query};
use super::{Answer, SharedState, Stopping};
use crate::control::Shared;
use crate::driver::Driver;
use crate::report::current as report;

#[derive(Deserialize)]
pub(super) struct IdQuery {
    #[serde(default)]
    id: String,
}

/// Lists the steps that this node remembers.
pub(super) async fn request_here(
    State(shared): SharedState,
    Query(query): Query<IdQuery>,
) -> Answer {
    let Some(id) = RequestId::parse(query.id.as_bytes()) else {
        return Ok(no_id());
    };
    let steps = local_steps(&shared, id).await.ok_or(Stopping)?;
    Ok(Json(steps).into_response())
}

/// Lists the steps that all nodes remember.
pub(super) async fn request(State(shared): SharedState, Query(query): Query<IdQuery>) -> Answer {
    if query.id.is_empty() {
        let text = "use POST to send a request, or name an earlier one with ?id=\n";
        return Ok((StatusCode::BAD_REQUEST, text).into_response());
    }
    let Some(id) = RequestId::parse(query.id.as_bytes()) else {
        return Ok(no_id());
    };

    let path = with_query("/api/v1/request-here", &[("id", &query.id)]);
    let others = ask_all::<report::RequestTrace>(shared.others(), Method::GET, path);
    let (own, others) = tokio::join!(local_steps(&shared, id), others);
    let mut all = own.ok_or(Stopping)?;
    for (name, answer) in others {
        match answer {
            Ok(answer) => all.steps.extend(answer.steps),
            Err(error) => {
                all.errors.insert(name, error);
            }
        }
    }
    all.steps.sort_by_key(|step| step.at_us);
    Ok(Json(all).into_response())
}

fn no_id() -> Response {
    let text = "the id of a request is in its error, and in the message to its worker, such as \
                5be1c07a3f4d9e21-17-7353\n";
    (StatusCode::BAD_REQUEST, text).into_response()
}

/// The steps of a request that this node remembers, with wall-clock times.
async fn local_steps(shared: &Shared, id: RequestId) -> Option<report::RequestTrace> {
    let ask = move |driver: &Driver| {
        (
            driver.now(),
            driver.read(|core| core.services().steps_of(id)),
        )
    };

    let (now, steps) = shared.data.ask(ask).await?;
    let view = Arc::clone(&shared.view.borrow());
    let names = view.names();
    let name = |instance: Instance| {
        let known = names.get(&instance.0).map(|name| (*name).to_string());
        known.unwrap_or_else(|| format!("{:016x}", instance.0))
    };
    let clock = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let at = |then: Time| clock.saturating_sub(now.saturating_sub(then)).as_micros() as u64;
    let steps = steps.into_iter().map(|(then, id, step)| {
        let (what, node) = match step {
            Step::Asked(owner) => ("asked", name(owner)),
            Step::Waits => ("waits", String::new()),
            Step::Given(node) => ("given", name(node)),
            Step::Handed(_) => ("handed", String::new()),
            Step::Answered(_) => ("answered", String::new()),
            Step::Ended(None) => ("done", String::new()),
            Step::Ended(Some(code)) => (code.name(), String::new()),
        };
        report::RequestStep {
            node: shared.name.clone(),
            what: what.into(),
            at_us: at(then),
            attempt: id.attempt,
            to: node,
        }
    });
    Some(report::RequestTrace {
        id: id.to_string(),
        steps: steps.collect(),
        errors: Default::default(),
    })
}
