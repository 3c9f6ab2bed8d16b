//! `zmesh services`: the services and their workers.

use std::collections::BTreeSet;

use anyhow::Result;
use zmesh_node::report::current::{Service, Services};

use super::settings::{self, Subject};
use super::{AskArgs, query_and_print};
use crate::exit::Outcome;
use crate::output::Align::*;
use crate::output::{Table, thousands};

/// Explains the columns of the table.
pub(crate) const COLUMNS: &str = "\
OWNER      the node that selects a worker for each request
AT         the nodes of the workers
CREDIT     maximum number of requests in flight
IN FLIGHT  requests at workers
WAITING    requests that wait for a free worker
FAILED     failed requests by error code, since the requesters' nodes started";

/// `zmesh services`
#[derive(Debug, clap::Args)]
pub(crate) struct ServicesArgs {
    #[command(flatten)]
    ask: AskArgs,
    /// Show the settings of this service, each with the rule that it comes from
    service: Option<String>,
}

pub(crate) fn run(args: &ServicesArgs) -> Result<Outcome> {
    match &args.service {
        Some(name) => settings::print(&args.ask, Subject::Service(name)),
        None => query_and_print(&args.ask, "services", &[], table),
    }
}

fn table(report: &Services) -> String {
    let mut text = if report.services.is_empty() {
        "there are no services: a worker registers with [$zmesh.serve, service, credit]".into()
    } else {
        rows(&report.services)
    };
    if !report.silent.is_empty() {
        let silent = report.silent.join(", ");
        text += &format!("\nno response from {silent}: their services are missing");
    }
    text
}

/// A row for each service, with the totals of its workers.
fn rows(services: &[Service]) -> String {
    let mut table = Table::new(&[
        ("SERVICE", Left),
        ("OWNER", Left),
        ("WORKERS", Right),
        ("AT", Left),
        ("CREDIT", Right),
        ("IN FLIGHT", Right),
        ("WAITING", Right),
        ("FAILED", Left),
    ]);
    for service in services {
        let workers = &service.workers;
        let nodes: BTreeSet<&str> = workers.iter().map(|it| it.node.as_str()).collect();
        let nodes: Vec<&str> = nodes.into_iter().collect();
        let sum = |of: fn(&zmesh_node::report::current::Worker) -> u32| {
            thousands(workers.iter().map(|it| u64::from(of(it))).sum())
        };
        table.row([
            service.name.clone(),
            service.owner.clone(),
            thousands(workers.len() as u64),
            nodes.join(", "),
            sum(|it| it.credit),
            sum(|it| it.outstanding),
            thousands(service.waiting),
            format_failures(service),
        ]);
    }
    table.to_string()
}

/// Failed requests, by error code.
fn format_failures(service: &Service) -> String {
    service
        .failed_total
        .iter()
        .map(|(code, count)| format!("{} {code}", thousands(*count)))
        .collect::<Vec<_>>()
        .join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_node::report::current::Worker;

    #[test]
    fn each_service_has_a_row_and_silent_nodes_are_named() {
        let worker = |node: &str, outstanding| Worker {
            node: node.into(),
            credit: 10,
            outstanding,
            ..Worker::default()
        };
        let report = Services {
            services: vec![Service {
                name: "risk".into(),
                owner: "b".into(),
                failed_total: [("timeout".into(), 2), ("busy".into(), 1)].into(),
                workers: vec![worker("c", 1), worker("a", 2)],
                ..Service::default()
            }],
            silent: vec!["d".into()],
            ..Services::default()
        };
        assert_eq!(
            table(&report),
            "SERVICE  OWNER  WORKERS  AT    CREDIT  IN FLIGHT  WAITING  FAILED\n\
             risk     b            2  a, c      20          3        0  1 busy, 2 timeout\n\
             no response from d: their services are missing"
        );
    }
}
