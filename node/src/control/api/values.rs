//! `/api/v1/values`: the kept messages.

mod page;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::{Extension, Json};
use futures_util::future::join_all;
use serde::Deserialize;
use zmesh_core::core::{Core, DeletedTopic};
use zmesh_core::pubsub::READ_TICK;
use zmesh_core::text;
use zmesh_core::values::NO_KEEP_RULE;
use zmesh_core::wire::PartitionSet;
use zmesh_partition::PARTITIONS;

use self::page::{Page, split};
use super::missing::Missing;
use super::remote::{TIMEOUT, with_query};
use super::{Answer, SharedState, Stopping};
use crate::auth::Grant;
use crate::control::Shared;
use crate::control::server::connection::Connection;
use crate::control::web::{LARGE_ANSWER_BYTES, record_denial};
use crate::driver::Driver;
use crate::report::current as report;
use crate::settings::Right;

/// How many topics one answer lists at most.
const MAX_LISTED: usize = 10_000;

/// How long a request waits for the acks of its deletions.
const DELETION_TIMEOUT: Duration = Duration::from_secs(8);

const JSON: [(&str, &str); 1] = [("content-type", "application/json")];

type Client = Extension<Arc<Connection>>;

#[derive(Clone, Deserialize)]
pub(super) struct ValueQuery {
    prefix: Option<String>,
    after: Option<String>,
    limit: Option<usize>,
    /// Set by another node, which asks for about this many bytes in ZMTP encoding.
    bytes: Option<usize>,
    /// The list is for a deletion: see [`Core::read_undeleted`].
    #[serde(default)]
    deleting: bool,
    /// Whether to include the age of each topic.
    #[serde(default)]
    ages: bool,
}

impl ValueQuery {
    fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or_default()
    }

    fn limit(&self) -> usize {
        self.limit.unwrap_or(MAX_LISTED).clamp(1, MAX_LISTED)
    }
}

/// Lists the values that this node owns.
pub(super) async fn values_here(
    State(shared): SharedState,
    client: Client,
    Query(query): Query<ValueQuery>,
) -> Answer {
    let bytes = query.bytes.unwrap_or(usize::MAX);
    let (page, partitions) = local_values(&shared, &client, &query, bytes).await?;
    Ok(match query.bytes {
        Some(_) => page.for_node(partitions).into_response(),
        None => (JSON, page.for_older_node(&partitions)).into_response(),
    })
}

/// Lists the values of all nodes.
pub(super) async fn values(
    State(shared): SharedState,
    client: Client,
    grant: Option<Extension<Grant>>,
    Query(query): Query<ValueQuery>,
) -> Answer {
    let right = Right::Subscribe;
    let prefix = text::bytes(query.prefix());
    let rule = grant.and_then(|Extension(grant)| grant.rule);
    if rule.as_ref().is_some_and(|it| !it.allows(right, &prefix)) {
        let text = format!(
            "denied: {}\n",
            record_denial(&shared, client.peer, rule.as_deref(), &prefix).await
        );
        return Ok((StatusCode::FORBIDDEN, text).into_response());
    }

    // Applications read values too, so such a connection must not use up the API's slots.
    client.become_client();
    let answer = read(&shared, &client, &query).await?.map(|(page, silent)| {
        let missing = Missing::default();
        (
            JSON,
            Extension(missing.clone()),
            page.for_client(silent, missing),
        )
    });
    Ok(answer.into_response())
}

/// Deletes the values that [`values`] would list.
pub(super) async fn delete_values(
    State(shared): SharedState,
    client: Client,
    Query(mut query): Query<ValueQuery>,
) -> Answer {
    query.deleting = true;
    if query.prefix.is_none() {
        let text = "name the topics with ?prefix=, which may be empty for all\n";
        return Ok((StatusCode::BAD_REQUEST, text).into_response());
    }

    let listed = match read(&shared, &client, &query).await? {
        Ok((listed, silent)) if silent.is_empty() => listed,
        Ok((_, silent)) => {
            let text = format!("no answer from {}: try again\n", silent.join(", "));
            return Ok((StatusCode::SERVICE_UNAVAILABLE, text).into_response());
        }
        Err(refusal) => return Ok(refusal.into_response()),
    };

    let topics: Vec<_> = listed
        .topics()
        .iter()
        .map(|(name, messages)| DeletedTopic {
            name: name.to_vec(),
            has_one_frame: messages.last().is_some_and(|it| split(it).count() == 1),
        })
        .collect();
    let next = listed.next();
    drop(listed);

    let count = topics.len() as u64;
    let start = Instant::now();
    let delete = move |driver: &Driver| driver.input(|core, now| core.delete_values(&topics, now));
    let deletion = shared.data.ask(delete).await.ok_or(Stopping)?;
    tracing::info!(
        prefix = query.prefix(),
        topics = count,
        "an operator deletes last values"
    );

    let unacked = move |driver: &Driver| driver.read(|core| core.undeleted(deletion));
    while let Some(unacked) = shared.data.ask(unacked).await.ok_or(Stopping)?
        && start.elapsed() < DELETION_TIMEOUT
    {
        if unacked == 0 {
            let topics = count;
            return Ok(Json(report::Deleted { topics, next }).into_response());
        }
        tokio::time::sleep(READ_TICK).await;
    }

    let text = "some deletions are not acked, because a node, a disk or a subscriber is slow: \
                try again\n";
    Ok((StatusCode::SERVICE_UNAVAILABLE, text).into_response())
}

/// The values of all nodes and the names of the silent nodes, or why the values cannot be read.
async fn read(
    shared: &Shared,
    client: &Connection,
    query: &ValueQuery,
) -> Result<Result<(Page, Vec<String>), (StatusCode, String)>, Stopping> {
    let prefix = text::bytes(query.prefix());
    let has_values = if query.deleting {
        Core::may_store
    } else {
        Core::may_keep
    };
    let may_keep = move |driver: &Driver| driver.input(|core, _| has_values(core, &prefix));
    if !shared.data.ask(may_keep).await.ok_or(Stopping)? {
        return Ok(Err((StatusCode::BAD_REQUEST, format!("{NO_KEEP_RULE}\n"))));
    }
    let Some(_room) = shared.web.room_for_answer().await else {
        let text = "busy: too many answers wait for their readers: try again\n";
        return Ok(Err((StatusCode::SERVICE_UNAVAILABLE, text.into())));
    };

    let share = LARGE_ANSWER_BYTES / (shared.others().len() + 1);
    let limit = query.limit().to_string();
    let bytes = share.to_string();
    let mut parts = vec![
        ("prefix", query.prefix()),
        ("limit", &limit),
        ("bytes", &bytes),
    ];
    parts.extend(query.after.as_deref().map(|after| ("after", after)));
    if query.deleting {
        parts.push(("deleting", "true"));
    }
    if query.ages {
        parts.push(("ages", "true"));
    }

    let path = with_query("/api/v1/values-here", &parts);
    let start = Instant::now();
    loop {
        let others = shared.others();
        let answers = join_all(others.iter().map(|it| it.get(&path))).await;
        let (own, partitions) = local_values(shared, client, query, share).await?;
        let mut pages = vec![own];
        let mut silent = Vec::new();
        let mut moving = PartitionSet::all();
        moving.subtract(&partitions);

        let mut owned = partitions.len();
        for (other, answer) in others.into_iter().zip(answers) {
            match answer.and_then(|it| Page::parse(it, &client.account)) {
                Some((page, partitions)) => {
                    moving.subtract(&partitions);
                    owned += partitions.len();
                    pages.push(page);
                }
                None => silent.push(other.name),
            }
        }

        // If two nodes own a partition, one of them may have old values.
        let is_complete = moving.is_empty() && owned == usize::from(PARTITIONS);
        if is_complete || !silent.is_empty() {
            return Ok(Ok((Page::merge(pages, query.limit()), silent)));
        }
        if start.elapsed() >= TIMEOUT {
            let text = "some topics are moving to another node: try again\n";
            return Ok(Err((StatusCode::SERVICE_UNAVAILABLE, text.into())));
        }
        tokio::time::sleep(READ_TICK).await;
    }
}

/// The values at this node, and the partitions whose current values it has.
async fn local_values(
    shared: &Shared,
    client: &Connection,
    query: &ValueQuery,
    bytes: usize,
) -> Result<(Page, PartitionSet), Stopping> {
    let prefix = text::bytes(query.prefix());
    let after = query.after.as_deref().map(text::bytes);
    let limit = query.limit();
    let read = if query.deleting {
        Core::read_undeleted
    } else {
        Core::read_values
    };
    let wants_ages = query.ages;
    let ask = move |driver: &Driver| {
        driver.input(|core, now| {
            let (topics, next) = read(core, &prefix, after.as_deref(), limit, now);
            let ages = if wants_ages {
                topics
                    .iter()
                    .filter_map(|(topic, _)| {
                        Some((text::of(topic), core.values().age(topic, now)?))
                    })
                    .map(|(topic, age)| (topic, age.as_secs_f64()))
                    .collect()
            } else {
                Default::default()
            };
            (topics, next, ages, core.values().readable())
        })
    };

    let (topics, next, ages, partitions) = shared.data.ask(ask).await.ok_or(Stopping)?;
    let page = Page::of_own(topics, next, bytes, &client.account);
    Ok((page.with_ages(ages), partitions))
}
