//! `zmesh service`: a node as a Windows service.

mod arguments;
mod install;
pub(crate) mod log;
mod manager;
mod run;
pub(crate) mod service;

use anyhow::Result;
use clap::Subcommand;

use crate::exit::Outcome;

/// The name of the service unless another one is given.
const SERVICE: &str = "zmesh";

/// `zmesh service`
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Install a service that starts with Windows
    #[command(
        after_help = install::EXAMPLES,
        mut_arg("name", |arg| arg.long("node-name")),
        mut_arg("print-config", |arg| arg.hide(true)),
    )]
    Install(install::InstallArgs),
    /// Stop a service and remove it
    Uninstall(Named),
    /// Start a service, and wait until its node is ready
    Start(Named),
    /// Stop a service, after its node has handed over its messages and tasks
    Stop(Named),
    /// Show the state of a service
    Status(Named),
    /// The command that Windows starts, with the options of `zmesh node`
    #[command(hide = true)]
    Run(run::RunArgs),
}

/// An installed service.
#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    /// Name of the service
    #[arg(id = "service-name", long = "name", default_value = SERVICE, value_parser = service_name)]
    name: String,
}

pub(crate) fn run(action: Action) -> Result<Outcome> {
    match action {
        Action::Install(args) => install::install(&args),
        Action::Uninstall(service) => install::uninstall(&service.name),
        Action::Start(service) => manager::start(&service.name),
        Action::Stop(service) => manager::stop(&service.name),
        Action::Status(service) => manager::status(&service.name),
        Action::Run(args) => run::run(args),
    }
}

/// Parses the name of a service, which is also that of a folder, an account and a firewall rule.
fn service_name(text: &str) -> Result<String, String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    match text.len() {
        1..=64 if text.chars().all(is_allowed) => Ok(text.into()),
        _ => Err("use 1 to 64 letters, digits, - and _".into()),
    }
}
