//! `/api/v1/trace`: sends a trace message, and asks every node what it did with it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use serde::{Deserialize, Serialize};
use zmesh_core::core::Input;
use zmesh_core::mesh::Instance;
use zmesh_core::names::is_reserved;
use zmesh_core::output::Hop;
use zmesh_core::text;
use zmesh_partition::Partition;

use super::explain::TopicQuery;
use super::remote::ask_all;
use super::{Answer, SharedState, Stopping};
use crate::control::Shared;
use crate::gossip::view::View;
use crate::report::current as report;

/// How long to wait until the trace message is done.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum length of a topic. It is limited because answers repeat the topic.
const TOPIC_BYTES: usize = 4096;

/// How often to check whether the trace message is done.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Deserialize)]
pub(super) struct MarkQuery {
    /// In hexadecimal digits.
    id: String,
}

/// The stages of a trace message at one node.
#[derive(Serialize, Deserialize)]
pub(super) struct Hops {
    hops: Vec<report::Hop>,
}

/// Lists the stages of a trace message at this node.
pub(super) async fn hops(State(shared): SharedState, Query(query): Query<MarkQuery>) -> Answer {
    let Ok(id) = u64::from_str_radix(&query.id, 16) else {
        let text = "the id of a trace is made of hexadecimal digits\n";
        return Ok((StatusCode::BAD_REQUEST, text).into_response());
    };
    let hops = hops_here(&shared, id).await.ok_or(Stopping)?;
    Ok(Json(Hops { hops }).into_response())
}

/// Sends a trace message, and waits until it is done, 5 s at most.
pub(super) async fn trace(State(shared): SharedState, Query(query): Query<TopicQuery>) -> Answer {
    let topic = query.topic;
    let bytes = text::bytes(&topic);
    if bytes.len() > TOPIC_BYTES || is_reserved(&bytes) {
        let text = "a topic that can be traced has at most 4096 bytes, and is not reserved\n";
        return Ok((StatusCode::BAD_REQUEST, text).into_response());
    }

    let id: u64 = rand::random();
    let partition = Partition::of_topic(&bytes).get();
    let mut hops = send(&shared, id, bytes).await.ok_or(Stopping)?;
    let path = format!("/api/v1/trace?id={id:016x}");
    let mut errors = BTreeMap::new();
    for (name, answer) in ask_all::<Hops>(shared.others(), Method::GET, path).await {
        match answer {
            Ok(answer) => hops.extend(answer.hops),
            Err(error) => {
                errors.insert(name, error);
            }
        }
    }

    hops.sort_by_key(|hop| hop.at_us);
    let time_of = |what: &str| {
        hops.iter()
            .filter(|hop| hop.node == shared.name)
            .find(|hop| hop.what == what)
            .map(|hop| hop.at_us)
    };
    let done_us = match (time_of("taken"), time_of("done")) {
        (Some(taken), Some(done)) => Some(done.saturating_sub(taken)),
        _ => None,
    };
    Ok(Json(report::Trace {
        partition,
        topic,
        id: format!("{id:016x}"),
        done: done_us.is_some(),
        done_us,
        hops,
        errors,
    })
    .into_response())
}

/// Sends the trace message. Returns its stages at this node when it is done or the time has run
/// out.
async fn send(shared: &Shared, id: u64, topic: Vec<u8>) -> Option<Vec<report::Hop>> {
    let inject = move |driver: &crate::driver::Driver| {
        driver.handle(Input::Trace { id, topic: &topic });
    };
    shared.data.ask(inject).await?;
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    loop {
        let hops = hops_here(shared, id).await?;
        let done = hops.iter().any(|hop| hop.what == "done");
        if done || tokio::time::Instant::now() >= deadline {
            return Some(hops);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn hops_here(shared: &Shared, id: u64) -> Option<Vec<report::Hop>> {
    let hops = shared.data.ask(move |driver| driver.hops(id)).await?;
    let view = Arc::clone(&shared.view.borrow());
    let hops = hops.into_iter();
    Some(
        hops.map(|(hop, at)| describe_hop(&shared.name, &view, hop, at))
            .collect(),
    )
}

fn describe_hop(node: &str, view: &View, hop: Hop, at: SystemTime) -> report::Hop {
    let names = view.names();
    let name = |instance: &Instance| {
        let known = names.get(&instance.0).map(|name| (*name).to_string());
        known.unwrap_or_else(|| format!("{:016x}", instance.0))
    };
    let (what, to, clients) = match hop {
        Hop::Taken(owner) => ("taken", owner.iter().map(name).collect(), 0),
        Hop::Served(nodes) => ("served", nodes.iter().map(name).collect(), 0),
        Hop::Delivered(clients) => ("delivered", Vec::new(), clients),
        Hop::Done => ("done", Vec::new(), 0),
    };
    report::Hop {
        node: node.into(),
        what: what.into(),
        at_us: at
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_micros() as u64,
        to,
        clients,
    }
}
