//! `/api/v1/values`: the kept messages.

use std::time::{Duration, Instant};

use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zmesh_core::core::DeletedTopic;
use zmesh_core::pubsub::READ_TICK;
use zmesh_core::text;
use zmesh_core::values::NOT_KEPT;
use zmesh_core::wire::PartitionSet;
use zmesh_partition::PARTITIONS;

use super::Shared;
use super::api::{Answer, Asked, Stopping};
use super::elsewhere::{TIMEOUT, ask_all, with_query};
use crate::auth::Grant;
use crate::driver::Hub;
use crate::metrics::DENIED;
use crate::report::current as report;
use crate::settings::Right;
use crate::zmtp::frames::frames;

/// How many topics one answer lists at most.
const MOST_LISTED: usize = 10_000;

/// How long a request waits for the acks of its deletions.
const DELETION_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Clone, Deserialize)]
pub(super) struct ValueQuery {
    prefix: Option<String>,
    after: Option<String>,
    limit: Option<usize>,
}

impl ValueQuery {
    fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or_default()
    }

    fn limit(&self) -> usize {
        self.limit.unwrap_or(MOST_LISTED).clamp(1, MOST_LISTED)
    }
}

/// The values at one node.
#[derive(Serialize, Deserialize)]
struct NodeValues {
    values: report::Values,
    /// The partitions whose current values it has.
    partitions: PartitionSet,
}

/// Lists the values that this node owns.
pub(super) async fn values_here(State(shared): Asked, Query(query): Query<ValueQuery>) -> Answer {
    Ok(Json(here(&shared, &query).await.ok_or(Stopping)?).into_response())
}

/// Lists the values of all nodes.
pub(super) async fn values(
    State(shared): Asked,
    grant: Option<Extension<Grant>>,
    Query(query): Query<ValueQuery>,
) -> Answer {
    let (right, prefix) = (Right::Subscribe, text::bytes(query.prefix()));
    let rule = grant.and_then(|it| it.0.rule);
    if rule.is_some_and(|it| !it.allows(right, &prefix)) {
        shared.metrics.add(&DENIED, &[right.name()], 1);
        let text = format!("denied: {}\n", right.denial(&prefix));
        return Ok((StatusCode::FORBIDDEN, text).into_response());
    }
    Ok(read(&shared, &query).await?.map(Json).into_response())
}

/// Deletes the values that [`values`] would list.
pub(super) async fn delete_values(State(shared): Asked, Query(query): Query<ValueQuery>) -> Answer {
    if query.prefix.is_none() {
        let text = "name the topics with ?prefix=, which may be empty for all\n";
        return Ok((StatusCode::BAD_REQUEST, text).into_response());
    }
    let listed = match read(&shared, &query).await? {
        Ok(listed) if listed.silent.is_empty() => listed,
        Ok(listed) => {
            let text = format!("no answer from {}: try again\n", listed.silent.join(", "));
            return Ok((StatusCode::SERVICE_UNAVAILABLE, text).into_response());
        }
        Err(refusal) => return Ok(refusal.into_response()),
    };
    let topics = Vec::from_iter(listed.values.iter().map(|value| DeletedTopic {
        name: text::bytes(&value.topic),
        has_one_frame: value.messages.last().is_some_and(|it| it.len() == 1),
    }));
    let (count, start) = (topics.len() as u64, Instant::now());
    let delete = move |hub: &Hub| hub.input(|core, now| core.delete_values(&topics, now));
    let deletion = shared.data.ask(delete).await.ok_or(Stopping)?;
    tracing::info!(
        prefix = query.prefix(),
        topics = count,
        "an operator deletes last values"
    );
    let unacked = move |hub: &Hub| hub.read(|core| core.undeleted(deletion));
    while let Some(unacked) = shared.data.ask(unacked).await.ok_or(Stopping)?
        && start.elapsed() < DELETION_TIMEOUT
    {
        if unacked == 0 {
            let (topics, next) = (count, listed.next);
            return Ok(Json(report::Deleted { topics, next }).into_response());
        }
        tokio::time::sleep(READ_TICK).await;
    }
    let text = "some deletions are not acked, because a node or a subscriber is slow: try again\n";
    Ok((StatusCode::SERVICE_UNAVAILABLE, text).into_response())
}

/// The values of all nodes, or why they cannot be read.
async fn read(
    shared: &Shared,
    query: &ValueQuery,
) -> Result<Result<report::Values, (StatusCode, String)>, Stopping> {
    let prefix = text::bytes(query.prefix());
    let may_keep = move |hub: &Hub| hub.input(|core, _| core.may_keep(&prefix));
    if !shared.data.ask(may_keep).await.ok_or(Stopping)? {
        return Ok(Err((StatusCode::BAD_REQUEST, format!("{NOT_KEPT}\n"))));
    }
    let limit = query.limit().to_string();
    let mut parts = vec![("prefix", query.prefix()), ("limit", &limit)];
    parts.extend(query.after.as_deref().map(|after| ("after", after)));
    let path = with_query("/api/v1/values-here", &parts);
    let start = Instant::now();
    loop {
        let others = ask_all::<NodeValues>(shared.others(), Method::GET, path.clone());
        let (own, others) = tokio::join!(here(shared, query), others);
        let own = own.ok_or(Stopping)?;
        let (mut answers, mut silent) = (vec![own.values], Vec::new());
        let mut moving = PartitionSet::all();
        moving.subtract(&own.partitions);
        let mut owned = own.partitions.len();
        for (name, answer) in others {
            match answer {
                Ok(part) => {
                    moving.subtract(&part.partitions);
                    owned += part.partitions.len();
                    answers.push(part.values);
                }
                Err(_) => silent.push(name),
            }
        }
        // If two nodes own a partition, one of them may have old values.
        let is_complete = moving.is_empty() && owned == usize::from(PARTITIONS);
        if is_complete || !silent.is_empty() {
            return Ok(Ok(merge(answers, silent, query.limit())));
        }
        if start.elapsed() >= TIMEOUT {
            let text = "some topics are moving to another node: try again\n";
            return Ok(Err((StatusCode::SERVICE_UNAVAILABLE, text.into())));
        }
        tokio::time::sleep(READ_TICK).await;
    }
}

/// Combines the answers of all nodes.
fn merge(answers: Vec<report::Values>, silent: Vec<String>, limit: usize) -> report::Values {
    // A node that has more topics has listed all of its own up to here.
    let ends = answers.iter().filter_map(|it| it.next.as_deref());
    let end = ends.map(text::bytes).min();
    let values = answers.into_iter().flat_map(|it| it.values);
    let mut values: Vec<(Vec<u8>, report::Value)> = values
        .map(|value| (text::bytes(&value.topic), value))
        .filter(|(topic, _)| end.as_ref().is_none_or(|end| topic <= end))
        .collect();
    values.sort_by(|(one, _), (other, _)| one.cmp(other));
    // While a partition moves, two nodes can have it.
    values.dedup_by(|(one, _), (other, _)| one == other);
    let end = match values.len() > limit {
        true => values.get(limit - 1).map(|(topic, _)| topic.clone()),
        false => end,
    };
    values.truncate(limit);
    report::Values {
        next: end.map(|end| text::of(&end)),
        values: values.into_iter().map(|(_, value)| value).collect(),
        silent,
    }
}

async fn here(shared: &Shared, query: &ValueQuery) -> Option<NodeValues> {
    let (prefix, after) = (text::bytes(query.prefix()), query.after.as_deref());
    let (after, limit) = (after.map(text::bytes), query.limit());
    let ask = move |hub: &Hub| {
        hub.input(|core, now| {
            let read = core.read_values(&prefix, after.as_deref(), limit, now);
            (read, core.kept().readable())
        })
    };
    let ((topics, last), partitions) = shared.data.ask(ask).await?;
    let values = report::Values {
        next: last.map(|name| text::of(&name)),
        values: topics.into_iter().map(describe).collect(),
        silent: Vec::new(),
    };
    Some(NodeValues { values, partitions })
}

fn describe((topic, messages): (Bytes, Vec<Bytes>)) -> report::Value {
    let frames = |message: &Bytes| {
        let frames = frames(message, 0..message.len());
        frames.map(|(_, body)| text::of(&message[body])).collect()
    };
    report::Value {
        topic: text::of(&topic),
        messages: messages.iter().map(frames).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(topics: &[&str], has_more: bool) -> report::Values {
        let value = |topic: &&str| report::Value {
            topic: (*topic).into(),
            messages: Vec::new(),
        };
        let last = topics.last().map(|topic| (*topic).into());
        report::Values {
            values: topics.iter().map(value).collect(),
            next: last.filter(|_| has_more),
            silent: Vec::new(),
        }
    }

    fn topics(values: &report::Values) -> Vec<&str> {
        values.values.iter().map(|it| it.topic.as_str()).collect()
    }

    #[test]
    fn a_page_ends_where_the_first_node_has_more() {
        let answers = vec![answer(&["a", "d"], true), answer(&["b", "c", "e"], false)];
        let merged = merge(answers, Vec::new(), 10);
        assert_eq!(topics(&merged), ["a", "b", "c", "d"]);
        assert_eq!(merged.next.as_deref(), Some("d"));
    }

    #[test]
    fn a_page_has_at_most_the_limit() {
        let answers = || vec![answer(&["a", "c"], false), answer(&["b", "c"], false)];
        let merged = merge(answers(), Vec::new(), 2);
        assert_eq!(
            (topics(&merged), merged.next.as_deref()),
            (vec!["a", "b"], Some("b"))
        );
        assert_eq!(merge(answers(), Vec::new(), 3).next, None);
    }
}
