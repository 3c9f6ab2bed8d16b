//! `zmesh node`: runs one node until a signal stops it.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::ffi::OsString;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use clap::{Arg, ArgAction, ArgMatches, Command};
use zmesh_node::Node;

use crate::exit::Outcome;
use crate::local_token::LocalToken;
use crate::output::Printing;
use crate::reload::Reloader;
use crate::service_manager::ServiceManager;
use crate::settings::catalogue::{SETTINGS, Setting, Shown};
use crate::settings::given::Given;
use crate::settings::{Settings, Sources, endpoints, tunnels};
use crate::{descriptors, logging, output, signals, stderr};

const EXAMPLES: &str = "\
Examples:
  zmesh node                                        alone, for this machine only
  zmesh node --name b --port 5565 --seed 127.0.0.1:5556
                                                    joins the one above
  zmesh node --bind 0.0.0.0 --advertise 10.0.0.7 --seed 10.0.0.5:5556,10.0.0.6:5556
  zmesh node --endpoint connect=tcp://127.0.0.1:28332,socket=PUB
                                                    publishes what a bound PUB socket sends
  zmesh node --tunnel name=locust,connect=tcp://127.0.0.1:6000
                                                    offers a server to nodes that bind this name
  zmesh node --print-config > zmesh.toml            writes all settings to a file
  zmesh node --config zmesh.toml --print-config     checks a file, also while its node runs

Every flag is also a key of the file and a variable: --queue-size, queue-size, ZMESH_QUEUE_SIZE.
Flags override variables, and variables override the file. After `zmesh reload` or a SIGHUP, the
node reloads edition, seed, queue-size, queue-budget, queue-policy, queue, topic, kept-size,
service, work-queue, drain-timeout, link-compression, http-host, endpoint, tunnel, log, mute,
min-copies, edge-warn-after, the uplink's keys, password and certificates, and all settings under
Security, with the files that they name.
If any other setting has changed, the node refuses the whole reload, and logs the reason.

When the node is ready, it prints one line to stdout:
`ready name=… client=HOST:PORT gossip=HOST:PORT link=HOST:PORT`.";

/// `zmesh node`. Its flags come from the catalogue of settings.
#[derive(Debug, Default)]
pub(crate) struct NodeArgs {
    flags: Vec<(&'static str, Given)>,
    file: Option<PathBuf>,
    print_config: bool,
    stop_with_stdin: bool,
}

impl clap::Args for NodeArgs {
    fn augment_args(command: Command) -> Command {
        let config = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .value_parser(clap::value_parser!(PathBuf))
            .help("TOML file with settings [env: ZMESH_CONFIG]");
        let print_config = Arg::new("print-config")
            .long("print-config")
            .action(ArgAction::SetTrue)
            .help(
                "Print the settings as a TOML file, and fail if a node would not start with them",
            );

        // `zmesh dev` stops its nodes this way. It also works if `zmesh dev` is killed, and on
        // every platform.
        let stop_with_stdin = Arg::new("stop-with-stdin")
            .long("stop-with-stdin")
            .action(ArgAction::SetTrue)
            .hide(true);
        command
            .after_help(EXAMPLES)
            .args([config, print_config, stop_with_stdin])
            .args(SETTINGS.iter().map(setting_flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for NodeArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self::default();
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.file = matches.get_one::<PathBuf>("config").cloned();
        self.print_config = matches.get_flag("print-config");
        self.stop_with_stdin = matches.get_flag("stop-with-stdin");
        self.flags = SETTINGS
            .iter()
            .filter_map(|setting| {
                let mut values = matches.get_many::<String>(setting.name)?;
                let given = if !setting.repeated {
                    Given::Text(values.next()?.clone())
                } else if matches!(setting.name, endpoints::NAME | tunnels::NAME) {
                    // The commas of an endpoint or tunnel separate its keys.
                    Given::List(values.cloned().collect())
                } else {
                    Given::List(values.flat_map(|it| split_rules(it)).collect())
                };
                Some((setting.name, given))
            })
            .collect();
        Ok(())
    }
}

/// The rules in one value of a flag, which are separated by commas as in a variable. If the first
/// part is not a rule, the value is one rule whose prefix or name contains the comma.
fn split_rules(value: &str) -> Vec<String> {
    let parts: Vec<&str> = value.split(',').collect();
    if parts[0].contains(['=', ':']) {
        parts.iter().map(|part| part.trim().into()).collect()
    } else {
        vec![value.into()]
    }
}

/// The flag of a setting, with its default.
fn setting_flag(setting: &Setting) -> Arg {
    let default = match (setting.show)(&Settings::defaults()) {
        Some(Shown::Text(text)) if !text.is_empty() => format!(" [default: {text}]"),
        Some(Shown::Number(number)) => format!(" [default: {number}]"),
        _ => String::new(),
    };
    Arg::new(setting.name)
        .long(setting.name)
        .value_name(setting.value_name)
        .help_heading(setting.heading)
        .action(if setting.repeated {
            ArgAction::Append
        } else {
            ArgAction::Set
        })
        .help(format!("{}{default}", setting.help))
}

impl NodeArgs {
    #[cfg(windows)]
    pub(crate) fn add_flag(&mut self, name: &'static str, value: String) {
        self.flags.push((name, Given::Text(value)));
    }

    /// The sources of the node's settings.
    pub(crate) fn sources(&self, variables: Vec<(OsString, OsString)>) -> Sources {
        Sources {
            flags: self.flags.clone(),
            file: self.file.clone(),
            variables,
            memory: None,
        }
    }
}

/// Runs a node in this process until it stops, or only prints its settings with `--print-config`.
pub(crate) fn run(args: &NodeArgs) -> Result<Outcome> {
    // This comes first, because until then a SIGHUP would end the process.
    let hangups = signals::Hangups::listen()?;
    #[cfg(unix)]
    signals::survive_file_limit()?;
    stderr::start();

    let sources = args.sources(std::env::vars_os().collect());
    if args.print_config {
        return print_config(sources);
    }

    let sources = sources.in_this_process();
    let mut settings = Settings::without_files(&sources)?;
    let filter = logging::start(&settings)?;
    end_at_panic();
    descriptors::raise_limit();
    if let Some(text) = sources.warning() {
        tracing::warn!("{text}");
    }

    // This warns about files that other users can read, so it comes after the start of the log.
    settings.read_files()?;
    let config = sources.config().map(|it| it.display().to_string());
    tracing::info!(version = crate::version(), config, "starting");

    let node = Node::start(settings.node.clone(), stderr::dropped)?;
    stop_on_request(&node, args.stop_with_stdin)?;
    let bind = settings.node.bind;
    let token = Arc::new(LocalToken::new(bind, node.client_port()));
    token.update(&settings.node.security);

    let shared_token = Arc::clone(&token);
    let reload = node.reload_handle();
    let reloader = Reloader::new(sources, settings, filter, shared_token, reload);
    let manager = Arc::new(ServiceManager::default());
    let shared_manager = Arc::clone(&manager);
    let reload = Arc::new(move || shared_manager.reload(|| reloader.reload()));
    #[cfg(unix)]
    let _socket = {
        let address = (bind, node.client_port()).into();
        let reload = Arc::clone(&reload);
        crate::reload::socket::Listening::start(address, move || reload())
            .inspect_err(|error| tracing::info!(%error, "no socket for `zmesh reload`: use SIGHUP"))
    };

    // The node logs the result.
    hangups.on_each(move || drop(reload()))?;
    // A stop request during the join is not a failure.
    let _printing = if node.wait_ready()? {
        manager.ready(node.client());
        Some(print_ready(&node)?)
    } else {
        None
    };
    if let Some(timeout) = node.wait_draining() {
        manager.stopping(timeout);
        node.follow_drain(|progress| manager.show(progress));
    }

    let ended = node.wait();
    token.remove();
    ended?;
    Ok(Outcome::Done)
}

/// Prints the settings, and then fails if a node would not start with them here. They are printed
/// in any case, because they may be meant for another host.
fn print_config(sources: Sources) -> Result<Outcome> {
    let mut settings = Settings::load(&sources)?;
    if let Some(warning) = sources.warning() {
        stderr::print(&warning);
    }
    let printed = output::print(&settings.to_toml());
    // For the same reason, only the check knows the memory of this host.
    let here = Settings::without_files(&sources.in_this_process())?;
    settings.node.memory_limit = here.node.memory_limit;
    settings.check(None)?;
    printed.map(|()| Outcome::Done)
}

/// Ends the process if any thread panics. Otherwise the node would still own topics, but not serve
/// them; now other nodes take over.
fn end_at_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current();
        let thread = thread.name().unwrap_or("without a name");
        stderr::print(&format!("thread '{thread}' {panic}"));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            stderr::print(&backtrace.to_string());
        }
        stderr::flush();
        std::process::abort();
    }));
}

/// Stops the node at a signal or, with `with_stdin`, when stdin is closed.
fn stop_on_request(node: &Node, with_stdin: bool) -> Result<()> {
    let handle = node.stop_handle();
    signals::on_stop(move || handle.stop())?;
    if with_stdin {
        let handle = node.stop_handle();
        std::thread::Builder::new()
            .name("stdin".into())
            .spawn(move || {
                let mut ignored = [0; 256];
                while matches!(std::io::stdin().read(&mut ignored), Ok(1..)) {}
                handle.stop();
            })
            .context("cannot start a thread")?;
    }
    Ok(())
}

/// Prints the node's addresses for scripts. The node also runs if nobody reads its stdout.
fn print_ready(node: &Node) -> Result<Printing> {
    let name = node.name();
    let client = node.client();
    let gossip = node.gossip();
    let link = node.link();
    let line = format!("ready name={name} client={client} gossip={gossip} link={link}");
    Printing::start(line, |_| {})
}
