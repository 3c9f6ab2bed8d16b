//! `zmesh doctor`: the findings of the mesh, and tests of whether its members reach each other.

mod endpoints;
mod members;
mod survey;
mod ways;

use anyhow::Result;
use serde::Serialize;
use serde_json::json;
use zmesh_node::findings::words::uplink_state;
use zmesh_node::findings::{self, Level};

use super::ask::AskArgs;
use crate::access;
use crate::address::Address;
use crate::exit::Outcome;
use crate::output::{self, printable};

use survey::Survey;

const HELP: &str = "\
Examples:
  zmesh doctor                                ask the node at 127.0.0.1:5555
  zmesh doctor 10.0.0.9:5555                  and this one, which should be in the same mesh
  zmesh doctor --json | jq -r .problems[].text

It shows the findings of `zmesh check`, and adds probes. Every member tests the client, gossip and
link addresses of every other member. The command also tests them from here, and compares versions,
settings, clocks and endpoints. The members do not know a node that cannot join: add its client
address to include it. With --key or --server-key, the command first tests the keys, and reports
which one is wrong.
Exit code 0: no problems, but perhaps notes, such as minor findings. 1: there are problems. 2: the
node does not respond.";

/// `zmesh doctor`
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    ask: AskArgs,
    /// Client addresses of other nodes that should be in the mesh
    others: Vec<Address>,
}

/// A problem or a note.
#[derive(Debug, Serialize)]
struct Finding {
    /// Its name in the catalogue. The results of probes have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// The description.
    text: String,
    /// The suggested fix.
    remedy: String,
}

impl Finding {
    fn new(text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            name: None,
            text: text.into(),
            remedy: remedy.into(),
        }
    }
}

/// The result of the examination.
#[derive(Debug, Default)]
struct Diagnosis {
    problems: Vec<Finding>,
    /// Findings that may be intended.
    notes: Vec<Finding>,
}

/// Examines the mesh, and prints problems and notes. Only problems make the outcome negative.
pub(crate) fn run(args: &DoctorArgs) -> Result<Outcome> {
    if access::try_keys(args.ask.target.node())? && access::token().is_none() {
        let note = Finding::new(
            "the keys are correct, and the node accepts this client",
            "To examine the mesh as well, use its secret key: --key FILE",
        );
        output::print(&if args.ask.json {
            json!({ "ok": true, "problems": [], "notes": [note] }).to_string()
        } else {
            format!("{}. {}", note.text, note.remedy)
        })?;
        return Ok(Outcome::Done);
    }

    let survey = Survey::take(args.ask.target.node(), &args.others)?;
    let mut diagnosis = Diagnosis::default();
    ways::judge(&survey, &mut diagnosis);
    add_findings(&survey, &mut diagnosis);
    members::judge(&survey, &mut diagnosis);
    endpoints::judge(&survey.mesh, &mut diagnosis);
    note_uplink(&survey, &mut diagnosis);

    let is_healthy = diagnosis.problems.is_empty();
    let text = if args.ask.json {
        serde_json::to_string(&json!({
            "ok": is_healthy,
            "cluster": survey.mesh.cluster,
            "members": survey.mesh.nodes.len(),
            "attempts": survey.attempts(),
            "problems": diagnosis.problems,
            "notes": diagnosis.notes,
        }))?
    } else {
        format_diagnosis(&survey, &diagnosis)
    };
    output::print(&text)?;
    Ok(if is_healthy {
        Outcome::Done
    } else {
        Outcome::Negative
    })
}

fn add_findings(survey: &Survey, diagnosis: &mut Diagnosis) {
    for finding in findings::shown(&survey.mesh) {
        let list = match finding.level {
            Level::Minor => &mut diagnosis.notes,
            _ => &mut diagnosis.problems,
        };
        let mark = if finding.muted { "muted: " } else { "" };
        list.push(Finding {
            name: Some(finding.name),
            ..Finding::new(format!("{mark}{}", finding.text), finding.remedy)
        });
    }
    if let Some(why) = &survey.read_only {
        let text = "the members have not tested each other's addresses";
        diagnosis.notes.push(Finding::new(text, why));
    }
}

fn note_uplink(survey: &Survey, diagnosis: &mut Diagnosis) {
    if let Some(uplink) = &survey.mesh.edges.uplink
        && uplink.hub_node.is_some()
    {
        let text = format!("the uplink is {}", uplink_state(uplink));
        diagnosis.notes.push(Finding::new(
            text,
            "to examine the hub, run this command there",
        ));
    }
}

fn format_diagnosis(survey: &Survey, diagnosis: &Diagnosis) -> String {
    let format_finding = |kind: &str, finding: &Finding| {
        let text = printable(&finding.text);
        let remedy = printable(&finding.remedy);
        format!("{kind:<8} {text}\n         {remedy}")
    };
    let problems = diagnosis
        .problems
        .iter()
        .map(|it| format_finding("PROBLEM", it));
    let notes = diagnosis.notes.iter().map(|it| format_finding("note", it));
    let mut lines: Vec<String> = problems.collect();
    lines.push(summary(survey, diagnosis.problems.len()));
    lines.extend(notes);
    lines.join("\n")
}

fn summary(survey: &Survey, problems: usize) -> String {
    let cluster = printable(&survey.mesh.cluster);
    let members = survey.mesh.nodes.len();
    match (problems, members) {
        (0, 1) => format!("no problems: cluster {cluster} has one member, which is reachable"),
        (0, _) if survey.read_only.is_some() => {
            format!("no problems: the {members} members of cluster {cluster} have the same view")
        }
        (0, _) => format!(
            "no problems: the {members} members of cluster {cluster} reach each other ({} \
             attempts) and have the same view",
            survey.attempts()
        ),
        (1, _) => format!("1 problem in cluster {cluster}"),
        _ => format!("{problems} problems in cluster {cluster}"),
    }
}
