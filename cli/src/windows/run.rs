//! `zmesh service run`: a node that Windows starts, stops and restarts.

use std::ffi::OsString;
use std::sync::OnceLock;

use anyhow::{Context, Result};
use windows_service::service_dispatcher;

use super::{SERVICE, log, service};
use crate::command::node::{self, NodeArgs};
use crate::exit::Outcome;
use crate::settings::Settings;
use crate::settings::catalogue::DATA_DIR;
use crate::stderr;

static ARGS: OnceLock<NodeArgs> = OnceLock::new();

windows_service::define_windows_service!(entry, main);

/// `zmesh service run`
#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Data folder if the settings name none
    #[arg(long)]
    default_data_dir: Option<String>,
}

/// Runs the service, and returns when it has stopped.
pub(super) fn run(mut args: RunArgs) -> Result<Outcome> {
    // The node reports wrong settings, once it has a log.
    let settings = Settings::without_files(&args.node.sources(std::env::vars_os().collect()));
    let has_folder = settings.is_ok_and(|it| it.node.data_dir.is_some());
    if let Some(folder) = args.default_data_dir.filter(|_| !has_folder) {
        args.node.add_flag(DATA_DIR, folder);
    }
    let _ = ARGS.set(args.node);
    service_dispatcher::start(SERVICE, entry).context(
        "only Windows can start a service: use `zmesh service install` and `zmesh service start`, \
         or run `zmesh node`",
    )?;
    Ok(Outcome::Done)
}

/// Called by Windows in a separate thread, with the name of the service as first argument.
fn main(arguments: Vec<OsString>) {
    let name = arguments.into_iter().next().unwrap_or(SERVICE.into());
    let name = name.to_string_lossy();
    let log = log::start(&name);
    let service = match service::register(&name) {
        Ok(service) => service,
        Err(error) => return stderr::print(&format!("error: cannot run as a service: {error:#}")),
    };
    let ended = match ARGS.get() {
        Some(args) => node::run(args).map(drop),
        None => Ok(()),
    };
    if let Err(error) = &ended {
        stderr::print(&format!("error: {error:#}"));
    }
    stderr::flush();

    // This writes the last warnings, before Windows can end the process.
    drop(log);
    service.end(ended.is_err());
}
