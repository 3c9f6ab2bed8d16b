//! `zmesh queue save`: writes dead letters whole.

use anyhow::{Result, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use zmesh_node::report::current::{DeadTaskPart, DeadTasks};

use super::QueueArgs;
use crate::exit::Outcome;
use crate::frames::Frame;
use crate::http::{self, Answer};
use crate::missing::Missing;
use crate::output::{Output, printable};
use crate::stderr;

/// Writes all dead letters of a queue. It only succeeds if none is left out.
pub(super) fn all(args: &QueueArgs, name: &str) -> Result<Outcome> {
    let node = args.ask.target.node();
    let query = [("queue", name), ("limit", "1"), ("ids", "true")];
    let body = match http::get(node, "dead-tasks", &query)? {
        Answer::Body(body) => body,
        Answer::Refused(reason) => bail!("{node}: {}", printable(&reason)),
    };
    let list: DeadTasks = http::read(node, &body)?;
    let mut outcome = Missing::of(&body).report();
    for id in list.tasks.iter().map(|it| &it.id).chain(&list.unlisted_ids) {
        if matches!(one(args, name, id)?, Outcome::Negative) {
            outcome = Outcome::Negative;
        }
    }

    if !list.silent.is_empty() {
        let silent = printable(&list.silent.join(", "));
        stderr::print(&format!(
            "no response from {silent}, which may have more dead letters: try again"
        ));
        outcome = Outcome::Negative;
    }
    Ok(outcome)
}

/// Writes one dead letter.
pub(super) fn one(args: &QueueArgs, name: &str, id: &str) -> Result<Outcome> {
    let node = args.ask.target.node();
    let mut data = Vec::new();
    let letter = loop {
        let offset = data.len().to_string();
        let query = [("queue", name), ("id", id), ("offset", &offset)];
        let part: DeadTaskPart = match http::get(node, "dead-task", &query)? {
            Answer::Body(body) => http::read(node, &body)?,
            Answer::Refused(reason) => {
                stderr::print(&format!(
                    "{} is not saved: {}",
                    printable(id),
                    printable(&reason)
                ));
                return Ok(Outcome::Negative);
            }
        };
        BASE64_STANDARD.decode_vec(&part.data, &mut data)?;
        if part.next.is_none() || part.data.is_empty() {
            break part;
        }
    };

    let is_whole = letter.frame_bytes.iter().sum::<usize>() == data.len();
    ensure!(is_whole, "{node} has sent only a part: try again");
    let mut output = Output::stdout();
    if args.raw {
        output.raw(&[data])?
    } else {
        output.line(&as_json(&letter, &data))?
    }
    output.flush()?;
    Ok(Outcome::Done)
}

fn as_json(letter: &DeadTaskPart, mut data: &[u8]) -> String {
    let payload: Vec<_> = letter
        .frame_bytes
        .iter()
        .filter_map(|it| data.split_off(..*it))
        .map(Frame::of)
        .collect();
    let DeadTaskPart {
        id,
        attempts,
        reason,
        ..
    } = letter;
    json!({"id": id, "attempts": attempts, "reason": reason, "payload": payload}).to_string()
}
