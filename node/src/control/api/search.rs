//! `/api/v1/search`: one sorted page of the queues, services or clients of the whole mesh.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};

use super::connections::list_connections;
use super::mesh::latest;
use super::remote::{ask_all, with_query};
use super::{Answer, SharedState, Stopping};
use super::{queues, services};
use crate::control::Shared;
use crate::report::current::{self as report, Finding};

/// The default and the maximum number of items on a page.
const PAGE_ITEMS: usize = 50;
const MAX_PAGE_ITEMS: usize = 1000;

/// Selects the items to list. Queue owners also apply the filter, so that they send only matching
/// items.
#[derive(Default, Deserialize)]
pub(in crate::control) struct Filter {
    /// A substring of any text of the item, ignoring case.
    text: Option<String>,
    pub(super) name: Option<String>,
    /// The item's owner, or the node of a client.
    node: Option<String>,
    /// A worker of the item, as `ID@NODE`.
    worker: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct PageQuery {
    kind: Kind,
    sort: Option<String>,
    reverse: bool,
    offset: usize,
    limit: Option<usize>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    #[default]
    Queues,
    Services,
    Clients,
}

#[derive(Serialize)]
struct Page<'a, T> {
    items: Vec<&'a T>,
    /// The findings about these items. The summary has only a few findings of each name.
    findings: Vec<&'a Finding>,
    /// The number of items on all pages, and the sums of their columns.
    total: usize,
    sums: BTreeMap<&'static str, f64>,
    silent: Vec<String>,
}

#[derive(Serialize)]
struct Client {
    /// `ID@NODE`.
    name: String,
    node: String,
    connection: report::Connection,
}

/// A sortable numeric column: its name, and a function that reads its value.
type Column<T> = (&'static str, fn(&T) -> f64);

/// The problems that an item may have. An urgent problem outranks a minor one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Problems {
    urgent: bool,
    minor: bool,
}

/// A queue, a service or a client.
pub(super) trait Listed: Serialize + Sized + 'static {
    /// The value of the field `about` in findings about this kind of item.
    const ABOUT: &'static str;
    const COLUMNS: &'static [Column<Self>];

    fn name(&self) -> &str;
    fn node(&self) -> &str;
    fn workers(&self) -> &[report::Worker];
    /// The item's possible problems. They are only used for sorting, because a node reports
    /// findings for only some of its queues and services.
    fn problems(&self) -> Problems;
    fn backlog(&self) -> u64;

    fn texts(&self) -> impl Iterator<Item = &str> {
        [self.name(), self.node()].into_iter()
    }
}

/// Answers with one page of the mesh's queues, services or clients, or with 503 if too many
/// searches are running.
pub(super) async fn search(
    State(shared): SharedState,
    Query(filter): Query<Filter>,
    Query(query): Query<PageQuery>,
) -> Answer {
    let Some(_room) = shared.web.room_for_search().await else {
        let text = "busy: too many searches are under way, try again\n";
        return Ok((StatusCode::SERVICE_UNAVAILABLE, text).into_response());
    };
    Ok(match query.kind {
        Kind::Queues => {
            let (all, mesh) = tokio::join!(queues::gather(&shared, &filter), latest(&shared));
            let all = all?;
            let mesh = mesh.ok_or(Stopping)?;
            query.page(&filter, all.queues, all.silent, &mesh.findings)
        }
        Kind::Services => {
            let (all, mesh) = tokio::join!(services::gather(&shared), latest(&shared));
            let all = all?;
            let mesh = mesh.ok_or(Stopping)?;
            query.page(&filter, all.services, all.silent, &mesh.findings)
        }
        Kind::Clients => {
            let (all, silent) = gather_clients(&shared, &filter).await?;
            query.page(&filter, all, silent, &[])
        }
    })
}

/// The clients of the nodes that can have a match, and the nodes that have not answered.
async fn gather_clients(
    shared: &Shared,
    filter: &Filter,
) -> Result<(Vec<Client>, Vec<String>), Stopping> {
    let mut others = shared.living_others();
    others.retain(|other| filter.node.as_ref().is_none_or(|it| *it == other.name));
    let others = ask_all::<report::Connections>(others, Method::GET, "/api/v1/connections".into());
    let (own, others) = tokio::join!(shared.data.ask(list_connections), others);
    let mut lists = vec![(shared.name.clone(), own.ok_or(Stopping)?)];
    let mut silent = Vec::new();
    for (node, answer) in others {
        match answer {
            Ok(answer) => lists.push((node, answer.connections)),
            Err(_) => silent.push(node),
        }
    }

    let all = lists.into_iter().flat_map(|(node, list)| {
        list.into_iter().map(move |connection| Client {
            name: format!("{}@{node}", connection.id),
            node: node.clone(),
            connection,
        })
    });
    Ok((all.collect(), silent))
}

impl Filter {
    pub(super) fn is_empty(&self) -> bool {
        self.query_pairs().is_empty()
    }

    /// A path with this filter, for another node. `node` is left out, because it would make that
    /// node forward the request.
    pub(super) fn at(&self, path: &str) -> String {
        with_query(path, &self.query_pairs())
    }

    fn query_pairs(&self) -> Vec<(&str, &String)> {
        let all = [
            ("text", &self.text),
            ("name", &self.name),
            ("worker", &self.worker),
        ];
        all.into_iter()
            .filter_map(|(key, value)| Some((key, value.as_ref()?)))
            .collect()
    }

    /// Whether the item meets all criteria that are set. Only `text` ignores case.
    pub(super) fn matches(&self, item: &impl Listed) -> bool {
        let has_text = |text: &str| {
            let text = text.to_lowercase();
            item.texts().any(|it| it.to_lowercase().contains(&text))
        };
        let has_worker = |name: &str| {
            let mut workers = item.workers().iter();
            workers.any(|worker| format!("{}@{}", worker.id, worker.node) == name)
        };

        // A criterion that is not set matches every item.
        self.name.as_ref().is_none_or(|name| name == item.name())
            && self.node.as_ref().is_none_or(|node| node == item.node())
            && self.text.as_deref().is_none_or(has_text)
            && self.worker.as_deref().is_none_or(has_worker)
    }
}

impl PageQuery {
    /// Filters and sorts the items, and answers with the requested page. By default, the most
    /// urgent come first.
    fn page<T: Listed>(
        &self,
        filter: &Filter,
        mut all: Vec<T>,
        silent: Vec<String>,
        findings: &[Finding],
    ) -> Response {
        let mut by_name: BTreeMap<&str, Vec<&Finding>> = BTreeMap::new();
        for finding in findings.iter().filter(|it| it.about == T::ABOUT) {
            by_name.entry(&finding.subject).or_default().push(finding);
        }
        let findings_of = |item: &T| by_name.get(item.name()).map_or(&[][..], Vec::as_slice);
        // Nodes report only some cases of a finding, so findings must not break ties between items
        // with equal problems.
        let urgency = |item: &T| {
            let mut problems = item.problems();
            if !problems.urgent && !problems.minor {
                problems.minor = by_name.contains_key(item.name());
            }
            problems
        };

        all.retain(|it| filter.matches(it));
        all.sort_by(|a, b| a.name().cmp(b.name()));

        match self.sort.as_deref() {
            None => all.sort_by_cached_key(|it| Reverse(urgency(it))),
            Some("name") => {}
            Some("node") => all.sort_by(|a, b| a.node().cmp(b.node())),
            Some(name) => {
                let Some((_, value)) = T::COLUMNS.iter().find(|(column, _)| *column == name) else {
                    let names = T::COLUMNS
                        .iter()
                        .map(|(column, _)| *column)
                        .collect::<Vec<_>>()
                        .join(", ");
                    let text = format!("sort must be one of name, node, {names}\n");
                    return (StatusCode::BAD_REQUEST, text).into_response();
                };
                all.sort_by(|a, b| value(b).total_cmp(&value(a)));
            }
        }

        if self.reverse {
            all.reverse();
        }

        let sum =
            |&(column, value): &Column<T>| (column, all.iter().map(value).fold(0.0, |a, b| a + b));
        let limit = self.limit.unwrap_or(PAGE_ITEMS).min(MAX_PAGE_ITEMS);
        let items: Vec<_> = all.iter().skip(self.offset).take(limit).collect();
        let page = Page {
            total: all.len(),
            sums: T::COLUMNS.iter().map(sum).collect(),
            findings: items
                .iter()
                .flat_map(|it| findings_of(it))
                .copied()
                .collect(),
            items,
            silent,
        };
        Json(page).into_response()
    }
}

impl Listed for report::Queue {
    const ABOUT: &'static str = "queue";
    const COLUMNS: &'static [Column<Self>] = &[
        ("workers", |it| it.staff.workers as f64),
        ("waiting", |it| it.ready as f64),
        ("oldest", |it| it.oldest_seconds.unwrap_or(0.0)),
        ("delayed", |it| it.delayed as f64),
        ("in_flight", |it| it.given as f64),
        ("dead", |it| it.dead as f64),
        ("bytes", |it| it.bytes as f64),
    ];

    fn name(&self) -> &str {
        &self.name
    }

    fn node(&self) -> &str {
        &self.owner
    }

    fn workers(&self) -> &[report::Worker] {
        &self.workers
    }

    fn problems(&self) -> Problems {
        let lacks_workers = self.ready > 0 && self.staff.workers == 0;
        Problems {
            urgent: self.paused || self.outage_for_seconds.is_some() || self.dead > 0,
            minor: lacks_workers || self.uncopied_for_seconds.is_some(),
        }
    }

    fn backlog(&self) -> u64 {
        self.ready + self.given
    }
}

impl Listed for report::Service {
    const ABOUT: &'static str = "service";
    const COLUMNS: &'static [Column<Self>] = &[
        ("workers", |it| it.staff.workers as f64),
        ("waiting", |it| it.waiting as f64),
        ("in_flight", |it| it.staff.outstanding as f64),
        ("requests", |it| it.requests_per_second),
        ("failed", |it| it.failed_per_second),
    ];

    fn name(&self) -> &str {
        &self.name
    }

    fn node(&self) -> &str {
        &self.owner
    }

    fn workers(&self) -> &[report::Worker] {
        &self.workers
    }

    fn problems(&self) -> Problems {
        Problems {
            urgent: self.failed_per_second > 0.0,
            minor: self.staff.workers == 0,
        }
    }

    fn backlog(&self) -> u64 {
        self.waiting + self.staff.outstanding
    }
}

impl Listed for Client {
    const ABOUT: &'static str = "client";
    const COLUMNS: &'static [Column<Self>] = &[
        ("sent", |it| it.connection.taken_messages as f64),
        ("received", |it| it.connection.delivered_messages as f64),
        ("bytes", |it| it.connection.queue_bytes as f64),
        ("dropped", |it| it.connection.dropped_messages as f64),
        ("age", |it| it.connection.age_seconds),
    ];

    fn name(&self) -> &str {
        &self.name
    }

    fn node(&self) -> &str {
        &self.node
    }

    fn workers(&self) -> &[report::Worker] {
        &[]
    }

    fn problems(&self) -> Problems {
        let connection = &self.connection;
        Problems {
            urgent: connection.full_for_seconds.is_some() || connection.stuck_for_seconds.is_some(),
            minor: connection.paused || connection.dropped_messages > 0,
        }
    }

    fn backlog(&self) -> u64 {
        self.connection.queue_messages
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        let connection = &self.connection;
        let optional = [&connection.client, &connection.name, &connection.endpoint];
        let lists = [
            &connection.prefixes,
            &connection.work_queues,
            &connection.services,
        ];
        optional
            .into_iter()
            .flatten()
            .chain(lists.into_iter().flatten())
            .chain([
                &self.name,
                &connection.peer,
                &connection.socket_type,
                &connection.protocol,
            ])
            .map(String::as_str)
    }
}
