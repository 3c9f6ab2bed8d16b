//! The commands and their common flags.

use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::command::{
    accept_loss, ask, backup, bench, check, completions, delete, dev, doctor, drain, events,
    explain, forget, get, init, key, man, node, publish, pull, push, reply, request, subscribe,
    token, top, trace,
};
use crate::settings::units;
pub(crate) use crate::target::Target;

/// A message mesh for ZeroMQ programs, without a broker.
#[derive(Debug, Parser)]
#[command(name = "zmesh", version, after_help = TOUR)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

const TOUR: &str = "\
To try it out:
  zmesh dev                        three nodes on this machine
  zmesh sub STOCK.                 print all messages on topics that begin with STOCK.
  zmesh pub STOCK.AAPL 187.32      publish one message

Exit codes: 0 success, 1 a negative result, 2 an error (reported on stderr). `zmesh check` uses
those of Nagios.";

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Run one node of the mesh
    Node(node::NodeArgs),
    /// Run a node as a Windows service
    #[cfg(windows)]
    #[command(subcommand)]
    Service(crate::windows::Action),
    /// Run a whole mesh on this machine
    Dev(dev::DevArgs),
    /// Write the key and the settings for a mesh of several hosts, or for an edge
    Init(init::InitArgs),
    /// Generate the keys of a mesh or a client
    Key(key::KeyArgs),
    /// Make a token with which a web page has the rights of a client
    Token(token::TokenArgs),
    /// Publish messages
    Pub(publish::PubArgs),
    /// Print messages as they arrive
    Sub(subscribe::SubArgs),
    /// Send a request to a service
    #[command(visible_alias = "call")]
    Request(request::RequestArgs),
    /// Reply to the requests of a service
    #[command(visible_alias = "serve")]
    Reply(reply::ReplyArgs),
    /// Send tasks to a work queue
    Push(push::PushArgs),
    /// Receive tasks from a work queue
    #[command(visible_alias = "work")]
    Pull(pull::PullArgs),
    /// List the members of the mesh, as one node sees them
    Members(ask::AskArgs),
    /// Show the share of each node in the ring
    Ring(ask::AskArgs),
    /// Show the owner of a service, a queue, or a topic with one order or last values
    Owner(ask::OwnerArgs),
    /// Show the state of one node
    Status(ask::AskArgs),
    /// List the clients of one node
    Connections(ask::AskArgs),
    /// List all services and their workers, or show the settings of one
    #[command(after_help = ask::services::COLUMNS)]
    Services(ask::services::ServicesArgs),
    /// List the edges of a hub
    Edges(ask::edges::EdgesArgs),
    /// List all work queues
    #[command(after_help = ask::queues::COLUMNS)]
    Queues(ask::AskArgs),
    /// Show, pause, purge or delete one work queue, or handle its dead letters
    #[command(mut_args = ask::queues::valid_everywhere)]
    Queue(ask::queues::QueueArgs),
    /// Show the whole mesh live in the terminal
    Top(top::TopArgs),
    /// Print the kept messages of topics
    Get(get::GetArgs),
    /// Delete the last values of topics
    Delete(delete::DeleteArgs),
    /// Save the tasks and last values of the mesh in a file
    Backup(backup::BackupArgs),
    /// Add the tasks and last values of a backup to the mesh
    Restore(backup::RestoreArgs),
    /// Continue without the data of members that are gone for good
    AcceptLoss(accept_loss::AcceptLossArgs),
    /// Remove a dead member that will not return
    Forget(forget::ForgetArgs),
    /// Show the path of messages on a topic
    Explain(explain::ExplainArgs),
    /// Send one marked message, or look up a request, and show each step
    Trace(trace::TraceArgs),
    /// Print the events of the mesh as they happen
    Events(events::EventsArgs),
    /// Check the health of the mesh, for Nagios, Prometheus and scripts
    Check(check::CheckArgs),
    /// Test whether all members can reach each other, and suggest fixes
    Doctor(doctor::DoctorArgs),
    /// Stop one node, after it has handed over its messages and tasks
    #[command(mut_arg("node", |arg| arg.help("Client address of the node to stop")))]
    Drain(drain::DrainArgs),
    /// Let a node on this host read its settings again, and show the result
    #[cfg(unix)]
    Reload(crate::command::reload::ReloadArgs),
    /// Measure throughput and latency
    Bench(bench::BenchArgs),
    /// Print the completion script for a shell
    Completions(completions::CompletionsArgs),
    /// Write the manual pages to a folder
    Man(man::ManArgs),
}

/// Parses a flag that is a duration.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    units::parse_duration(text)
}

/// Parses how many commands a worker runs at a time. Each takes two processes and four threads.
pub(crate) fn concurrency(text: &str) -> Result<usize, String> {
    let count = text.parse().ok().filter(|it| (1..=1000).contains(it));
    count.ok_or_else(|| "must be a number from 1 to 1000".into())
}

/// Parses an idempotency key.
pub(crate) fn idempotency_key(text: &str) -> Result<String, String> {
    let key = (1..=255).contains(&text.len()).then(|| text.into());
    key.ok_or_else(|| "must have 1 to 255 bytes".into())
}

/// Parses a flag that is a size in bytes.
pub(crate) fn size(text: &str) -> Result<u64, String> {
    units::parse_size(text)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_has_no_contradictions() {
        Cli::command().debug_assert();
    }
}
