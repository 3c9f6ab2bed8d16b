//! The routes of `zmesh forget`. All nodes must agree before any of them forgets a member.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use serde::{Deserialize, Serialize};

use super::absent::Absent;
use super::remote::{ask_all, with_query};
use super::{Answer, SharedState, Stopping};
use crate::control::Shared;
use crate::driver::Driver;
use crate::report::current as report;

/// How long to wait for the nodes to confirm that a dead member's copies are replaced.
const JUDGEMENT_TIMEOUT: Duration = Duration::from_secs(7);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// How long a node waits for its gossip and its disk. This must stay below the timeout between
/// nodes.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(1500);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How many names an error lists.
const MAX_LISTED: usize = 10;

#[derive(Deserialize)]
pub(super) struct NameQuery {
    name: String,
}

/// What one node knows about a name.
#[derive(Default, Deserialize, Serialize)]
struct Knowledge {
    is_known: bool,
    is_live: bool,
    /// Whether data may be missing without the member, and no operator has accepted the loss.
    is_needed: bool,
    /// Like `is_needed`, but for all absent members together, until a node has judged them.
    is_doubted: bool,
    /// The members that are dead, or that the stored state on disk is still waiting for.
    gone: BTreeSet<String>,
}

/// Why a member cannot be forgotten.
type Refusal = (StatusCode, String);

/// Makes all nodes forget a member that has gone.
pub(super) async fn forget(State(shared): SharedState, Query(query): Query<NameQuery>) -> Answer {
    let name = query.name;
    let start = Instant::now();
    let path = with_query("/api/v1/forget-here", &[("name", &name)]);
    loop {
        let others = ask_all::<Knowledge>(shared.others(), Method::GET, path.clone());
        let (own, others) = tokio::join!(knowledge_at(&shared, &name), others);
        let mut all = own?;
        let mut silent = None;
        for (node, answer) in others {
            match answer {
                Ok(knowledge) => all.add(knowledge),
                Err(_) => silent = silent.or(Some(node)),
            }
        }

        let may_change = all.is_known && !all.is_live && !all.is_needed && all.is_doubted;
        match all.refusal(&name, silent) {
            None => break,
            Some(_) if may_change && start.elapsed() < JUDGEMENT_TIMEOUT => {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Some(refusal) => return Ok(refusal.into_response()),
        }
    }

    let others = ask_all::<bool>(shared.others(), Method::POST, path);
    let (own, mut all) = tokio::join!(forget_at(&shared, &name), others);
    all.push((shared.name.clone(), Ok(own?)));
    let silent = all
        .into_iter()
        .filter(|(_, has_forgotten)| *has_forgotten != Ok(true))
        .map(|(node, _)| node)
        .collect();
    Ok(Json(report::Forgotten { name, silent }).into_response())
}

pub(super) async fn knowledge_here(
    State(shared): SharedState,
    Query(query): Query<NameQuery>,
) -> Answer {
    Ok(Json(knowledge_at(&shared, &query.name).await?).into_response())
}

pub(super) async fn forget_here(
    State(shared): SharedState,
    Query(query): Query<NameQuery>,
) -> Answer {
    Ok(Json(forget_at(&shared, &query.name).await?).into_response())
}

/// What this node knows about the member that is to be forgotten.
async fn knowledge_at(shared: &Shared, name: &str) -> Result<Knowledge, Stopping> {
    let view = Arc::clone(&shared.view.borrow());
    let name = name.to_string();
    let ask = move |driver: &Driver| {
        driver.read(|core| {
            let members = view.membership.members.iter().map(|it| &it.member);
            let member = members.clone().find(|it| it.name == name);
            let mut gone = core.absences().disks().clone();
            for listed in members {
                if listed.state == zmesh_gossip::State::Dead {
                    gone.insert(listed.name.clone());
                } else if listed.is_live() {
                    gone.remove(&listed.name);
                }
            }

            let is_dead = member.is_some_and(|it| it.state == zmesh_gossip::State::Dead);
            let is_forgotten = view.membership.forgotten.contains(&name);
            Knowledge {
                is_known: member.is_some() || is_forgotten || core.remembers(&name),
                is_live: member.is_some_and(|it| it.is_live()),
                is_needed: core.is_loss_open(&name),
                is_doubted: is_dead && Absent::judge(&view, core).is_open,
                gone,
            }
        })
    };
    shared.data.ask(ask).await.ok_or(Stopping)
}

/// Forgets a member at this node. Returns whether it is gone from both the member list and the
/// disk.
async fn forget_at(shared: &Shared, name: &str) -> Result<bool, Stopping> {
    let knowledge = knowledge_at(shared, name).await?;
    if knowledge.is_live || knowledge.is_needed {
        return Ok(false);
    }

    let member = name.to_string();
    let forget = move |driver: &Driver| {
        driver.input(|core, now| core.forget_member(&member, now));
        driver.gossip.forget(member);
    };
    shared.data.ask(forget).await.ok_or(Stopping)?;
    tracing::info!(member = name, "an operator has forgotten a member");

    let is_unlisted = || {
        let view = shared.view.borrow();
        view.membership
            .members
            .iter()
            .all(|it| it.member.name != name)
    };
    wait_until_persisted(shared, is_unlisted).await
}

/// Waits until the operator's decisions are on disk, and `is_done` holds. Returns `false` if that
/// takes too long.
pub(super) async fn wait_until_persisted(
    shared: &Shared,
    is_done: impl Fn() -> bool,
) -> Result<bool, Stopping> {
    let start = Instant::now();
    while start.elapsed() < CONFIRM_TIMEOUT {
        let is_syncing = |driver: &Driver| driver.read(|core| core.is_forgetting());
        if is_done() && !shared.data.ask(is_syncing).await.ok_or(Stopping)? {
            return Ok(true);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(false)
}

impl Knowledge {
    fn add(&mut self, other: Self) {
        self.is_known |= other.is_known;
        self.is_live |= other.is_live;
        self.is_needed |= other.is_needed;
        self.is_doubted |= other.is_doubted;
        self.gone.extend(other.gone);
    }

    /// Why the member cannot be forgotten, if there is a reason. `silent` names a node that has not
    /// answered.
    fn refusal(&self, name: &str, silent: Option<String>) -> Option<Refusal> {
        let (status, text) = if self.is_live {
            let text = format!("{name} is not dead: to remove a running node, use `zmesh drain`");
            (StatusCode::CONFLICT, text)
        } else if !self.is_known {
            let gone: Vec<_> = self
                .gone
                .iter()
                .take(MAX_LISTED)
                .map(String::as_str)
                .collect();
            let text = match gone.join(", ") {
                gone if gone.is_empty() => "no member has this name, and none is dead".into(),
                gone => format!("no member has this name. These are dead: {gone}"),
            };
            (StatusCode::NOT_FOUND, text)
        } else if self.is_needed || self.is_doubted {
            let text = format!(
                "data may be missing without {name}: bring it back. If its disk is gone for good, \
                 first restore your last backup and run `zmesh accept-loss`"
            );
            (StatusCode::CONFLICT, text)
        } else {
            let node = silent?;
            let text = format!("{node} has not confirmed that no data is missing: try again");
            (StatusCode::SERVICE_UNAVAILABLE, text)
        };
        Some((status, text + "\n"))
    }
}
