//! The list of commands, and which module runs each. No command imports this file.

use anyhow::Result;
use clap::{CommandFactory, Parser, Subcommand};

use crate::command::{
    accept_loss, ask, backup, bench, check, completions, delete, dev, doctor, drain, events,
    explain, forget, get, init, key, man, node, publish, pull, push, reply, request, restore,
    subscribe, token, top, trace,
};
use crate::exit::Outcome;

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
    Restore(restore::RestoreArgs),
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

/// Runs the command, unless its keys could not be read.
pub(crate) fn run(cli: Cli, access: Result<()>) -> Result<Outcome> {
    if let (Verb::Check(args), Err(error)) = (&cli.verb, &access) {
        return check::report_unknown(args, error);
    }
    access?;
    match cli.verb {
        Verb::Node(args) => node::run(&args),
        #[cfg(windows)]
        Verb::Service(action) => crate::windows::run(action),
        Verb::Dev(args) => dev::run(&args),
        Verb::Init(args) => init::run(&args),
        Verb::Key(args) => key::run(&args),
        Verb::Token(args) => token::run(&args),
        Verb::Pub(args) => publish::run(&args),
        Verb::Sub(args) => subscribe::run(&args),
        Verb::Request(args) => request::run(&args),
        Verb::Reply(args) => reply::run(&args),
        Verb::Push(args) => push::run(&args),
        Verb::Pull(args) => pull::run(&args),
        Verb::Members(args) => ask::members::run(&args),
        Verb::Ring(args) => ask::ring::run(&args),
        Verb::Owner(args) => ask::owner::run(&args),
        Verb::Status(args) => ask::status::run(&args),
        Verb::Services(args) => ask::services::run(&args),
        Verb::Edges(args) => ask::edges::run(&args),
        Verb::Queues(args) => ask::queues::run(&args),
        Verb::Queue(args) => ask::queues::one(&args),
        Verb::Connections(args) => ask::connections::run(&args),
        Verb::Top(args) => top::run(&args),
        Verb::Get(args) => get::run(&args),
        Verb::Delete(args) => delete::run(&args),
        Verb::Backup(args) => backup::backup(&args),
        Verb::Restore(args) => restore::restore(&args),
        Verb::AcceptLoss(args) => accept_loss::run(&args),
        Verb::Forget(args) => forget::run(&args),
        Verb::Explain(args) => explain::run(&args),
        Verb::Trace(args) => trace::run(&args),
        Verb::Events(args) => events::run(&args),
        Verb::Check(args) => check::run(&args),
        Verb::Doctor(args) => doctor::run(&args),
        Verb::Drain(args) => drain::run(&args),
        #[cfg(unix)]
        Verb::Reload(args) => crate::command::reload::run(&args),
        Verb::Bench(args) => bench::run(&args),
        Verb::Completions(args) => completions::run(&args, Cli::command()),
        Verb::Man(args) => man::run(&args, Cli::command()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_has_no_contradictions() {
        Cli::command().debug_assert();
    }
}
