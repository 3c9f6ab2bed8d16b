//! The settings that apply to a queue, group or service, each with the rule that it comes from.

use anyhow::{Context, Result, bail};
use zmesh_node::report::current::{EffectiveSettings, Owner};

use super::AskArgs;
use crate::address::Address;
use crate::exit::Outcome;
use crate::http::{self, Answer};
use crate::output::Align::*;
use crate::output::{self, Table, printable};

#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    /// A work queue or a group.
    Queue(&'a str),
    Service(&'a str),
}

/// Prints the settings that the owner of a queue or service applies to it.
pub(super) fn print(args: &AskArgs, subject: Subject<'_>) -> Result<Outcome> {
    let node = args.target.node();
    let (Subject::Queue(name) | Subject::Service(name)) = subject;
    let Owner { owner, .. } = get(node, "owner", &[("topic", name)])?;
    let settings = fetch_from_owner(node, &owner, subject).with_context(|| {
        let owner = printable(&owner);
        format!("the owner {owner} does not show its settings: it must be 0.2.3 or later")
    })?;
    output::print(&if args.json {
        serde_json::to_string(&settings)?
    } else {
        table(&settings)
    })?;
    Ok(Outcome::Done)
}

/// Asks the `owner`, because its rules apply if the nodes have different ones.
pub(super) fn fetch_from_owner(
    node: &Address,
    owner: &str,
    subject: Subject<'_>,
) -> Result<EffectiveSettings> {
    let (name, is_service) = match subject {
        Subject::Queue(name) => (name, "false"),
        Subject::Service(name) => (name, "true"),
    };
    let query = [("name", name), ("service", is_service), ("node", owner)];
    get(node, "settings", &query)
}

pub(super) fn table(report: &EffectiveSettings) -> String {
    let mut table = Table::new(&[("SETTING", Left), ("VALUE", Left), ("FROM", Left)]);
    for setting in &report.settings {
        let origin = setting.rule.clone().unwrap_or("default".into());
        table.row([setting.key.clone(), setting.value.clone(), origin]);
    }
    let edition = report.edition;
    let node = printable(&report.node);
    format!("{table}\nedition {edition} at {node}")
}

fn get<T: serde::de::DeserializeOwned>(
    node: &Address,
    path: &str,
    query: &[(&str, &str)],
) -> Result<T> {
    match http::get(node, path, query)? {
        Answer::Body(body) => http::read(node, &body),
        Answer::Refused(reason) => bail!("{node}: {}", printable(&reason)),
    }
}
