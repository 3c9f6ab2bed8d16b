//! `/api/v1/group`: whether a group collects messages, and for how long.

use axum::Json;
use axum::extract::{Query, State};
use axum::http::Method;
use axum::response::IntoResponse;
use serde::Deserialize;
use zmesh_core::pubsub::GroupState;
use zmesh_core::text;

use super::remote::{ask_all, with_query};
use super::{Answer, SharedState, Stopping};
use crate::control::Shared;
use crate::driver::Driver;
use crate::report::current as report;

#[derive(Deserialize)]
pub(super) struct GroupQuery {
    queue: String,
}

/// Describes a group. Every node knows its state, but an absence runs only at the nodes that its
/// consumers have left, or that have inherited it.
pub(super) async fn group(State(shared): SharedState, Query(query): Query<GroupQuery>) -> Answer {
    let mut group = describe(&shared, &query.queue).await.ok_or(Stopping)?;
    if group.state == GroupState::Absent.name() {
        let path = with_query("/api/v1/group-here", &[("queue", &query.queue)]);
        let answers = ask_all::<report::Group>(shared.living_others(), Method::GET, path).await;
        for (name, answer) in answers {
            add_answer(&mut group, name, answer.ok());
        }
    }
    Ok(Json(group).into_response())
}

/// Describes a group with only the absence that runs at this node.
pub(super) async fn group_here(
    State(shared): SharedState,
    Query(query): Query<GroupQuery>,
) -> Answer {
    let group = describe(&shared, &query.queue).await.ok_or(Stopping)?;
    Ok(Json(group).into_response())
}

async fn describe(shared: &Shared, queue: &str) -> Option<report::Group> {
    let name = text::bytes(queue);
    let ask = move |driver: &Driver| {
        driver.read(|core| {
            let router = core.router();
            (router.group_state(&name), router.absence_left(&name))
        })
    };

    let (state, left) = shared.data.ask(ask).await?;
    // A node's absence runs on after a consumer has returned, but then ends nothing.
    let left = left.filter(|_| state == GroupState::Absent);
    Some(report::Group {
        collecting: state.is_collecting(),
        state: state.name().into(),
        absence_left_seconds: left.map(|it| it.as_secs_f64()),
        silent: Vec::new(),
    })
}

/// Keeps the longest absence. A node of 0.2.2 lacks the route, and so counts as silent.
fn add_answer(group: &mut report::Group, node: String, answer: Option<report::Group>) {
    let Some(answer) = answer else {
        group.silent.push(node);
        return;
    };
    if answer.absence_left_seconds > group.absence_left_seconds {
        group.absence_left_seconds = answer.absence_left_seconds;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_absence_counts_and_silent_nodes_are_named() {
        let mut group = report::Group::default();
        for absence_left_seconds in [Some(5.0), Some(9.0), Some(7.0), None] {
            let answer = report::Group {
                absence_left_seconds,
                ..report::Group::default()
            };
            add_answer(&mut group, "a".into(), Some(answer));
        }
        add_answer(&mut group, "b".into(), None);

        assert_eq!(group.absence_left_seconds, Some(9.0));
        assert_eq!(group.silent, ["b"]);
    }
}
