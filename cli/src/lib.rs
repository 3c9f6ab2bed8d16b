//! The `zmesh` program: runs nodes, and controls them from the command line.
//!
//! It is a library so that fuzz tests can call its parsers. The program itself is [`main`].

#![deny(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "these macros panic when the reader has gone: use `stderr` and `output`"
)]

mod access;
mod address;
mod args;
mod client;
mod command;
mod confirm;
mod date;
mod descriptors;
mod exit;
mod flags;
mod frames;
mod help;
mod http;
mod lines;
mod local_token;
mod logging;
mod missing;
mod output;
mod payload;
mod private;
mod reload;
mod sender;
#[cfg(unix)]
mod service_manager;
mod settings;
mod shell;
mod signals;
mod stderr;
mod target;
mod text;
mod tls;
mod transfer;
mod values;
#[cfg(windows)]
mod windows;
mod worker;

use std::ffi::OsString;
use std::sync::OnceLock;

use clap::{Arg, CommandFactory, FromArgMatches};

#[doc(hidden)]
pub use crate::settings::reference;
#[cfg(windows)]
use crate::windows::service as service_manager;

/// Whether this is a slow build for development. The tests then expect less speed.
#[doc(hidden)]
pub const IS_DEBUG_BUILD: bool = cfg!(debug_assertions);

static VERSION: OnceLock<String> = OnceLock::new();

/// Runs the command on the command line.
pub fn main() -> std::process::ExitCode {
    run(args::Cli::command().version(version()))
}

/// Like [`main`], with a commit that `--version` shows.
#[doc(hidden)]
pub fn main_with_commit(commit: &str) -> std::process::ExitCode {
    VERSION.get_or_init(|| format!("{} ({commit})", env!("CARGO_PKG_VERSION")));
    main()
}

/// The version, with the commit if it is known.
fn version() -> &'static str {
    VERSION.get().map_or(env!("CARGO_PKG_VERSION"), |it| it)
}

fn run(command: clap::Command) -> std::process::ExitCode {
    let command =
        help::with_grouped_help(command).mut_subcommands(|verb| verb.mut_args(without_empty));
    let matches = command.try_get_matches_from(arguments());
    let parsed = matches.and_then(|matches| {
        let access = access::AccessArgs::of_verb(&matches)?;
        Ok((args::Cli::from_arg_matches(&matches)?, access))
    });
    match parsed {
        Ok((cli, access)) => exit::code(args::run(cli, access::load_keys(&access))),
        Err(error) => exit::of_arguments(&error),
    }
}

/// An empty environment variable counts as unset, as it does for the settings of a node: compose
/// files write `${ZMESH_KEY:-}`.
fn without_empty(arg: Arg) -> Arg {
    let value = arg.get_env().and_then(std::env::var_os);
    if value.is_some_and(|it| it.is_empty()) {
        arg.env(None::<&str>)
    } else {
        arg
    }
}

/// The arguments. `zmesh bench` without arguments prints the help, because otherwise it would put a
/// full load on a mesh that the user has not chosen.
fn arguments() -> Vec<OsString> {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    if arguments.len() == 2 && arguments[1] == "bench" {
        arguments.push("--help".into());
    }
    arguments
}

/// Parses the text of a `--config` file for a host with this name, and returns all resulting
/// settings in the same format.
pub fn settings_of(text: &str, host: &str) -> anyhow::Result<String> {
    Ok(settings::Settings::of_file(text, host)?.to_toml())
}

/// The configuration that `zmesh init` gives the first of these hosts, without its key. The
/// simulation runs nodes with it.
#[doc(hidden)]
pub fn config_of_init(hosts: &[&str]) -> anyhow::Result<zmesh_node::NodeConfig> {
    let text = command::init::default_settings(hosts)?;
    Ok(settings::Settings::of_file(&text, "host")?.node)
}
