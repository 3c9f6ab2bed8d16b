//! The commands, one module each.

pub(crate) mod accept_loss;
pub(crate) mod ask;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod check;
pub(crate) mod completions;
pub(crate) mod delete;
pub(crate) mod dev;
pub(crate) mod doctor;
pub(crate) mod drain;
pub(crate) mod events;
pub(crate) mod explain;
pub(crate) mod forget;
pub(crate) mod get;
pub(crate) mod init;
pub(crate) mod key;
pub(crate) mod man;
pub(crate) mod node;
pub(crate) mod publish;
pub(crate) mod pull;
pub(crate) mod push;
#[cfg(unix)]
pub(crate) mod reload;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod subscribe;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod trace;

use anyhow::Result;

use crate::args::{Cli, Verb};
use crate::exit::Outcome;

/// Runs the command, unless its keys could not be read.
pub(crate) fn run(cli: Cli, access: Result<()>) -> Result<Outcome> {
    if let (Verb::Check(args), Err(error)) = (&cli.verb, &access) {
        return check::unknown(args, error);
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
        Verb::Restore(args) => backup::restore(&args),
        Verb::AcceptLoss(args) => accept_loss::run(&args),
        Verb::Forget(args) => forget::run(&args),
        Verb::Explain(args) => explain::run(&args),
        Verb::Trace(args) => trace::run(&args),
        Verb::Events(args) => events::run(&args),
        Verb::Check(args) => check::run(&args),
        Verb::Doctor(args) => doctor::run(&args),
        Verb::Drain(args) => drain::run(&args),
        #[cfg(unix)]
        Verb::Reload(args) => reload::run(&args),
        Verb::Bench(args) => bench::run(&args),
        Verb::Completions(args) => completions::run(&args),
        Verb::Man(args) => man::run(&args),
    }
}
