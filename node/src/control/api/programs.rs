//! Adds program names to findings. The owner of a queue knows only a worker's node and id, so the
//! name must be fetched from that node.

use axum::http::Method;
use tokio::task::JoinSet;
use zmesh_core::mesh::ClientId;

use super::connections::find_connection;
use super::remote::ask_all;
use crate::control::Shared;
use crate::findings::Finding;
use crate::findings::catalogue::REQUEST_STUCK;
use crate::report::current::{Connection, Connections};

/// Each lookup costs a request, so only the worst findings get a name.
const MAX_LOOKUPS: usize = 10;

/// Appends the program name of the client concerned, or else its address, to each finding's text.
pub(super) async fn name_programs(shared: &Shared, findings: &mut [Finding]) {
    let mut lookups = JoinSet::new();
    let with_client = findings
        .iter()
        .enumerate()
        .filter_map(|(index, it)| Some((index, it.client.clone()?)));
    for (index, (node, id)) in with_client.take(MAX_LOOKUPS) {
        if node == shared.name {
            let data = shared.data.clone();
            let id = ClientId(id as u32);
            let found = async move { data.ask(move |driver| find_connection(driver, id)).await? };
            lookups.spawn(async move { (index, found.await) });
        } else {
            let mut member = shared.living_others();
            member.retain(|it| it.name == node);
            let answers = ask_all(member, Method::GET, format!("/api/v1/connections?id={id}"));
            lookups.spawn(async move { (index, find_in_answer(answers.await, id)) });
        }
    }

    for (index, connection) in lookups.join_all().await {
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
fn find_in_answer(
    mut answers: Vec<(String, Result<Connections, String>)>,
    id: u64,
) -> Option<Connection> {
    let (_, answer) = answers.pop()?;
    answer.ok()?.connections.into_iter().find(|it| it.id == id)
}
