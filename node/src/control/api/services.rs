//! `/api/v1/services`: the services, with their workers, waiting requests and failures.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::Method;
use axum::response::IntoResponse;
use zmesh_core::mesh::Instance;
use zmesh_core::services::{AskedStats, ServiceStats, Services};
use zmesh_core::text;
use zmesh_core::wire::services::Code;
use zmesh_partition::Partition;

use super::remote::ask_all;
use super::{Answer, SharedState, Stopping, name_of};
use crate::control::Shared;
use crate::driver::Driver;
use crate::gossip::view::View;
use crate::report::current as report;

/// How many services of one node are listed at most.
const LISTED: usize = 10_000;

/// For how many nodes the number of workers is listed.
const NODES_NAMED: usize = 20;

/// Lists the services that this node owns.
pub(super) async fn services_here(State(shared): SharedState) -> Answer {
    Ok(Json(local_services(&shared).await.ok_or(Stopping)?).into_response())
}

/// Lists the services of all nodes.
pub(super) async fn services(State(shared): SharedState) -> Answer {
    Ok(Json(gather(&shared).await?).into_response())
}

/// Collects the services of all nodes, and names the nodes that did not answer.
pub(super) async fn gather(shared: &Shared) -> Result<report::Services, Stopping> {
    let path = "/api/v1/services-here".into();
    let others = ask_all(shared.others(), Method::GET, path);
    let (own, others) = tokio::join!(local_services(shared), others);
    let mut all = own.ok_or(Stopping)?;
    for (name, answer) in others {
        match answer {
            Ok(report::Services {
                services, asked, ..
            }) => {
                all.services.extend(services);
                all.asked.extend(asked);
            }
            Err(_) => all.silent.push(name),
        }
    }

    all.services = merge_outcomes(all.services, std::mem::take(&mut all.asked));
    Ok(all)
}

async fn local_services(shared: &Shared) -> Option<report::Services> {
    let ask = |driver: &Driver| {
        let now = driver.now();
        let services = |it: &Services| (it.list(LISTED), it.asked(LISTED, now));
        driver.read(|core| services(core.services()))
    };
    let (listed, asked) = shared.data.ask(ask).await?;
    let view = Arc::clone(&shared.view.borrow());
    let names = view.names();
    let listed = listed.into_iter();
    let asked = asked.iter();
    Some(report::Services {
        services: listed
            .map(|it| describe(it, &shared.name, &names))
            .collect(),
        asked: asked.map(|it| describe_asked(it, &view)).collect(),
        silent: Vec::new(),
    })
}

/// Describes a service. `names` has the names of all nodes.
pub(super) fn describe(
    service: ServiceStats,
    owner: &str,
    names: &HashMap<u64, &str>,
) -> report::Service {
    let workers: Vec<report::Worker> = service
        .workers
        .into_iter()
        .map(|worker| report::Worker {
            node: name_in(names, worker.node),
            id: worker.client.0.into(),
            credit: worker.credit,
            outstanding: worker.outstanding,
        })
        .collect();
    report::Service {
        name: text::of(&service.name),
        owner: owner.into(),
        waiting: service.waiting as u64,
        staff: worker_totals(&workers),
        workers,
        ..report::Service::default()
    }
}

pub(super) fn describe_asked(asked: &AskedStats, view: &View) -> report::Asked {
    let owner = view.ring.table().owner(Partition::of_topic(&asked.name));
    report::Asked {
        name: text::of(&asked.name),
        owner: owner.map(|id| name_of(view, id)).unwrap_or_default(),
        answered_total: asked.answered,
        failed_total: by_code(&asked.failed),
        requests_per_second: asked.requests_per_second,
        failed_per_second: asked.failed_per_second,
    }
}

/// Failed requests by error code, without codes that did not occur.
pub(super) fn by_code(failed: &[u64; Code::ALL.len()]) -> BTreeMap<String, u64> {
    Code::ALL
        .into_iter()
        .map(|(name, code)| (name.to_string(), failed[code as usize]))
        .filter(|(_, count)| *count > 0)
        .collect()
}

pub(in crate::control) fn name_in(names: &HashMap<u64, &str>, node: Instance) -> String {
    names
        .get(&node.0)
        .map_or_else(String::new, |it| (*it).into())
}

/// Totals of all workers.
pub(super) fn worker_totals(workers: &[report::Worker]) -> report::WorkerTotals {
    let mut at: BTreeMap<String, u64> = BTreeMap::new();
    for worker in workers {
        *at.entry(worker.node.clone()).or_default() += 1;
    }

    if at.len() > NODES_NAMED {
        let mut most: Vec<(String, u64)> = at.into_iter().collect();
        most.sort_by_key(|(_, workers)| std::cmp::Reverse(*workers));
        most.truncate(NODES_NAMED);
        at = most.into_iter().collect();
    }

    let sum = |of: fn(&report::Worker) -> u32| workers.iter().map(|it| u64::from(of(it))).sum();
    report::WorkerTotals {
        workers: workers.len() as u64,
        credit: sum(|it| it.credit),
        outstanding: sum(|it| it.outstanding),
        at,
    }
}

/// Combines the owners' data with the outcomes of requests at all nodes, sorted by name. A service
/// without workers is known only to the nodes of its requesters.
pub(super) fn merge_outcomes(
    services: Vec<report::Service>,
    asked: Vec<report::Asked>,
) -> Vec<report::Service> {
    let mut all: BTreeMap<(String, String), report::Service> = BTreeMap::new();
    for service in services {
        all.insert((service.name.clone(), service.owner.clone()), service);
    }

    for asked in asked {
        let key = (asked.name.clone(), asked.owner.clone());
        let service = all.entry(key).or_insert_with(|| report::Service {
            name: asked.name,
            owner: asked.owner,
            ..report::Service::default()
        });
        service.answered_total += asked.answered_total;
        service.requests_per_second += asked.requests_per_second;
        service.failed_per_second += asked.failed_per_second;
        for (code, count) in asked.failed_total {
            *service.failed_total.entry(code).or_default() += count;
        }
    }

    all.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(name: &str, answered: u64, timeouts: u64) -> report::Asked {
        report::Asked {
            name: name.into(),
            owner: "n1".into(),
            answered_total: answered,
            failed_total: BTreeMap::from([("timeout".into(), timeouts)]),
            ..report::Asked::default()
        }
    }

    #[test]
    fn requests_of_all_nodes_are_added_up_even_for_services_without_workers() {
        let served = report::Service {
            name: "risk".into(),
            owner: "n1".into(),
            waiting: 3,
            ..report::Service::default()
        };
        let counts = vec![
            asked("risk", 5, 1),
            asked("typo", 0, 2),
            asked("risk", 7, 1),
        ];
        let all = merge_outcomes(vec![served], counts);
        let totals: Vec<(&str, u64, u64, u64)> = all
            .iter()
            .map(|it| {
                (
                    &*it.name,
                    it.waiting,
                    it.answered_total,
                    it.failed_total["timeout"],
                )
            })
            .collect();
        assert_eq!(totals, [("risk", 3, 12, 2), ("typo", 0, 0, 2)]);
    }

    #[test]
    fn workers_are_counted_by_node_and_only_some_nodes_are_named() {
        let worker = |node: usize| report::Worker {
            node: format!("n{node}"),
            credit: 10,
            outstanding: 1,
            ..report::Worker::default()
        };
        let workers: Vec<report::Worker> = (0..100).chain([99, 99]).map(worker).collect();
        let staff = worker_totals(&workers);
        assert_eq!(
            (staff.workers, staff.credit, staff.outstanding),
            (102, 1020, 102)
        );
        assert_eq!((staff.at.len(), staff.at["n99"]), (NODES_NAMED, 3));
    }
}
