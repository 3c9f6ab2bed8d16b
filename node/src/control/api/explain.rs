//! `/api/v1/explain`: where messages on a topic go, and why.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use serde::{Deserialize, Serialize};
use zmesh_core::names::groups;
use zmesh_core::names::is_reserved;
use zmesh_core::text;
use zmesh_partition::{Partition, candidates};

use super::remote::{ask_all, with_query};
use super::services::name_in;
use super::{Answer, SharedState, Stopping, hash_text, name_of};
use crate::control::Shared;
use crate::gossip::view::View;
use crate::report::current as report;

#[derive(Deserialize)]
pub(super) struct TopicQuery {
    pub(super) topic: String,
}

/// What one node knows about a topic, including its contribution to the totals.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct NodeExplanation {
    #[serde(flatten)]
    node: report::ExplainNode,
    groups: Vec<String>,
    followers: u64,
    kept: bool,
    work_queue: bool,
}

/// Explains the topic with this node's knowledge.
pub(super) async fn explain_here(
    State(shared): SharedState,
    Query(query): Query<TopicQuery>,
) -> Answer {
    Ok(Json(
        explain_locally(&shared, query.topic)
            .await
            .ok_or(Stopping)?,
    )
    .into_response())
}

/// Explains the topic with the knowledge of all nodes.
pub(super) async fn explain(State(shared): SharedState, Query(query): Query<TopicQuery>) -> Answer {
    let topic = query.topic;
    let bytes = text::bytes(&topic);
    if is_reserved(&bytes) && !bytes.starts_with(b"$zmesh.") {
        let text = "topics that begin with $group. or $client. are reserved: what is published \
                    on them is dropped\n";
        return Ok((StatusCode::BAD_REQUEST, text).into_response());
    }

    let view = Arc::clone(&shared.view.borrow());
    let partition = Partition::of_topic(&bytes);
    let owners = view.ring.table().owners(partition);
    let mut names = owners.iter().map(|id| name_of(&view, *id));
    let Some(owner) = names.next() else {
        let text = "no owner: this node's view is empty, it has not joined yet\n";
        return Ok((StatusCode::NOT_FOUND, text).into_response());
    };

    let successors = names.collect();
    let path = with_query("/api/v1/explain-here", &[("topic", &topic)]);
    let others = ask_all(shared.others(), Method::GET, path);
    let (own, others) = tokio::join!(explain_locally(&shared, topic.clone()), others);
    let own = own.ok_or(Stopping)?;
    let others = others.into_iter().map(|(name, answer)| {
        answer.unwrap_or_else(|error| {
            let mut silent = NodeExplanation::default();
            silent.node.name = name;
            silent.node.error = Some(error);
            silent
        })
    });

    let groups = own.groups.clone();
    let kept = own.kept;
    let mut all: Vec<NodeExplanation> = others.chain([own]).collect();
    all.sort_by(|a, b| a.node.name.cmp(&b.node.name));

    let reason = {
        let view = Arc::clone(&view);
        tokio::task::spawn_blocking(move || explain_ownership(&view, partition)).await
    };
    Ok(Json(report::Explain {
        key: text::of(zmesh_partition::key(&bytes)),
        partition: partition.get(),
        owner,
        why: reason.unwrap_or_default(),
        successors,
        view_hash: hash_text(view.membership.view_hash),
        groups,
        kept,
        followers: all.iter().map(|it| it.followers).sum(),
        work_queue: all.iter().any(|it| it.work_queue),
        nodes: all.into_iter().map(|it| it.node).collect(),
        topic,
    })
    .into_response())
}

/// What this node knows about a topic. `None` if the data thread has ended.
async fn explain_locally(shared: &Shared, topic: String) -> Option<NodeExplanation> {
    let topic = text::bytes(&topic);
    let partition = Partition::of_topic(&topic);
    let reply = shared.data.ask(move |driver| {
        let (explained, now) = driver.input(|core, now| (core.explain(&topic, now), now));
        let clients = driver.clients.borrow();
        let peers: Vec<String> = explained
            .clients
            .iter()
            .filter_map(|id| clients.get(id).map(|client| client.peer.to_string()))
            .collect();
        let followers = driver.read(|core| core.services().followers_of(&topic));
        let is_queue = driver.read(|core| core.queues().queue(&topic).is_some());
        (explained, now, peers, followers, is_queue)
    });

    let (explained, now, clients, followers, work_queue) = reply.await?;
    let view = Arc::clone(&shared.view.borrow());
    let owner = view.ring.table().owner(partition);
    let prefixes = explained.prefixes.iter();
    let sends_to = name_in(&view.names(), explained.sends_to);
    let node = report::ExplainNode {
        name: shared.name.clone(),
        error: None,
        owner: owner.map(|id| name_of(&view, id)).unwrap_or_default(),
        prefixes: prefixes.map(|prefix| describe_prefix(prefix)).collect(),
        subscribers: explained.subscribers as u32,
        clients,
        queue_policy: explained.policy.name().into(),
        order: explained.order.name().into(),
        sends_to,
        moving: explained.moving,
        undone_messages: explained.undone_messages,
        last_drop: explained.last_drop.map(|(reason, at)| report::LastDrop {
            reason: reason.name().into(),
            seconds_ago: now.saturating_sub(at).as_secs_f64(),
        }),
    };

    let parts = explained.groups.iter().filter_map(|it| groups::parts(it));
    Some(NodeExplanation {
        node,
        groups: parts.map(|(group, _)| text::of(group)).collect(),
        followers: followers as u64,
        kept: explained.is_kept,
        work_queue,
    })
}

/// A prefix as text, followed by its group, if any.
fn describe_prefix(prefix: &[u8]) -> String {
    match groups::parts(prefix) {
        Some((group, prefix)) => format!("{} (group {})", text::of(prefix), text::of(group)),
        None => text::of(prefix),
    }
}

/// Explains in words why a node owns a partition. This computes the ring again, which takes some
/// milliseconds.
fn explain_ownership(view: &View, partition: Partition) -> String {
    let table = view.ring.table();
    let on_ring: Vec<zmesh_partition::Member> = table
        .members()
        .iter()
        .map(|id| zmesh_partition::Member {
            id: *id,
            weight: view.member(*id).map_or(1, |member| member.weight),
        })
        .collect();

    let order = candidates(&on_ring, partition);
    let owner = table.owner(partition);
    let before: Vec<String> = order
        .iter()
        .take_while(|id| Some(**id) != owner)
        .map(|id| name_of(view, *id))
        .collect();
    let members = on_ring.len();
    if members == 1 {
        "it is the only member".into()
    } else if before.is_empty() {
        format!("it is the first of {members} members after the partition on the hash ring")
    } else {
        format!(
            "{} come{} first on the hash ring, but no node owns more than 110 % of its share",
            before.join(", "),
            if before.len() == 1 { "s" } else { "" }
        )
    }
}
