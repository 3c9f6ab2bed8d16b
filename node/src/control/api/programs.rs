//! Adds program names to findings. The owner of a queue knows only a worker's node and id, so the
//! name must be fetched from that node.

use axum::http::Method;
use tokio::task::JoinSet;
use zmesh_core::mesh::ClientId;

use super::connections::find_connection;
use super::elsewhere::ask_all;
use crate::control::Shared;
use crate::findings::Finding;
use crate::findings::catalogue::REQUEST_STUCK;
use crate::report::current::{Connection, Connections};

/// Each lookup costs a request, so only the worst findings get a name.
const MOST_NAMED: usize = 10;

/// Appends the program name of the client concerned, or else its address, to each finding's text.
pub(super) async fn name_programs(shared: &Shared, findings: &mut [Finding]) {
    let mut asked = JoinSet::new();
    let caused = findings
        .iter()
        .enumerate()
        .filter_map(|(index, it)| Some((index, it.client.clone()?)));
    for (index, (node, id)) in caused.take(MOST_NAMED) {
        if node == shared.name {
            let data = shared.data.clone();
            let id = ClientId(id as u32);
            let found = async move { data.ask(move |it| find_connection(it, id)).await? };
            asked.spawn(async move { (index, found.await) });
        } else {
            let mut member = shared.living_others();
            member.retain(|it| it.name == node);
            let answers = ask_all(member, Method::GET, format!("/api/v1/connections?id={id}"));
            asked.spawn(async move { (index, among(answers.await, id)) });
        }
    }

    for (index, connection) in asked.join_all().await {
        if let Some(Connection { program, peer, .. }) = connection {
            let name = program.map_or(peer, |it| it.to_string());
            let finding = &mut findings[index];
            finding.text += &if finding.name == REQUEST_STUCK.name {
                format!("; the caller is {name}")
            } else {
                format!("; that worker is {name}")
            };
        }
    }
}

/// Finds the client in an answer. An older node ignores the id, and lists all its clients.
fn among(mut answers: Vec<(String, Result<Connections, String>)>, id: u64) -> Option<Connection> {
    let all = answers.pop()?.1.ok()?.connections;
    all.into_iter().find(|it| it.id == id)
}
