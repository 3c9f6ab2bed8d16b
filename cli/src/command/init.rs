//! `zmesh init`: writes the key and the settings for a mesh of several hosts, or for an edge.

mod edge;

use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, FromArgMatches};
use toml::Value;
use zmesh_node::auth::{http_token, read_only_password};
use zmesh_node::keys::KeyPair;
use zmesh_node::settings::HubUrl;

use super::key::{Visibility, write};
use crate::exit::Outcome;
use crate::settings::security::read_public;
use crate::{output, stderr};

const EXAMPLES: &str = "\
Examples:
  zmesh init 10.0.0.5 10.0.0.6 10.0.0.7
  zmesh init --plain-clients loopback 10.0.0.5 10.0.0.6 10.0.0.7
  zmesh init --data-hosts db1,db2,db3 db1 db2 db3 web1 web2 web3 web4
  zmesh init --out staging --port 6000 mq1.example.com mq2.example.com
  zmesh init --edge shop51 10.0.0.5 10.0.0.6 10.0.0.7
  zmesh init --edge shop52 --uplink-proxy http://proxy:3128 wss://example.com/zmesh-uplink/1

It writes only to a new folder, and does not connect to the hosts.";

/// One reachable seed is enough, so a large mesh does not list all hosts.
const SEEDS: usize = 5;

/// With fewer hosts, `min-copies = 2` would stop all acks during each restart.
const HOSTS_FOR_TWO_COPIES: usize = 3;

const SECRET: &str = "mesh.key_secret";
const INSTALLER: &str = "install-zmesh";

/// The systemd unit hides these folders from the node.
const HIDDEN: [&str; 4] = ["/home", "/root", "/tmp", "/var/tmp"];

/// `zmesh init`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct InitArgs {
    /// Names or IP addresses at which the hosts reach each other, or an edge reaches its hub. An
    /// edge also takes wss:// URLs
    #[arg(required = true, value_name = "HOST", value_parser = host_or_url)]
    hosts: Vec<String>,
    /// Write the files of a new edge with this name, whose hub is on the hosts
    #[arg(long, value_name = "NAME", value_parser = edge::name, conflicts_with = "plain_clients")]
    edge: Option<String>,
    /// Public key of the edge's hub [default: mesh/mesh.key]
    #[arg(long, value_name = "FILE", requires = "edge")]
    hub_key: Option<String>,
    #[command(flatten)]
    route: edge::RouteArgs,
    /// The new folder [default: mesh, or the name of the edge]
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Port of the hosts for clients and HTTP. Nodes also use the next two
    #[arg(long, default_value_t = 5555, value_parser = clap::value_parser!(u16).range(1..=65533))]
    port: u16,
    /// Full path of the folder for tasks and last values on each host
    #[arg(long, value_name = "FOLDER", default_value = "/var/lib/zmesh")]
    data_dir: String,
    /// Three or more of the hosts, which alone store the tasks and last values [default: all]
    #[arg(
        long,
        value_name = "HOST,…",
        value_delimiter = ',',
        conflicts_with = "edge"
    )]
    data_hosts: Vec<String>,
    /// Which programs may connect without a key
    #[arg(long, value_name = "WHICH", value_enum, default_value_t = PlainClients::Refuse)]
    plain_clients: PlainClients,
}

/// The choices of the setting that keep a mesh closed to other hosts.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum PlainClients {
    /// None: every program needs the public key of the mesh
    Refuse,
    /// Unchanged programs on the host of a node, at 127.0.0.1
    Loopback,
}

/// Creates a folder with the keys, settings and installer of a mesh or an edge, and prints the next
/// steps.
pub(crate) fn run(args: &InitArgs) -> Result<Outcome> {
    for (index, host) in args.hosts.iter().enumerate() {
        if is_url(host) {
            ensure!(
                args.edge.is_some(),
                "only --edge takes URLs: give a host name or an IP address"
            );
            host.parse::<HubUrl>().map_err(anyhow::Error::msg)?;
        }
        let mut earlier = args.hosts[..index].iter();
        let is_new = !earlier.any(|it| it.eq_ignore_ascii_case(host));
        ensure!(is_new, "{host} is listed twice: name each host once");
        // An edge can be tried on the machine of its hub.
        ensure!(
            args.edge.is_some() || !is_loopback(host),
            "other hosts cannot reach {host}. For one machine, use `zmesh dev`"
        );
    }
    check_data_hosts(args)?;

    let default = Path::new(args.edge.as_deref().unwrap_or("mesh"));
    let out = args.out.as_deref().unwrap_or(default);
    let steps = match &args.edge {
        Some(name) => {
            let hub = read_public(args.hub_key.as_deref().unwrap_or("mesh/mesh.key"))
                .context("an edge needs the public key of its hub: name it with --hub-key")?;
            edge::check(&args.route)?;
            create_folder(out, || edge::write_files(args, out, name, hub))?;
            edge::next_steps(&args.route, out, name)
        }
        None => {
            create_folder(out, || write_files(args, out))?;
            next_steps(args, out)
        }
    };
    output::print(&steps)?;
    // The settings are still of use for a node that is started in another way.
    if let Some(reason) = installer_refuses(&args.data_dir) {
        stderr::print(&format!(
            "warning: {INSTALLER} will refuse the data-dir `{}`: {reason}. \
             To use the script, change it in {}/*.toml to a folder such as /srv/zmesh",
            args.data_dir,
            out.display()
        ));
    }
    Ok(Outcome::Done)
}

impl InitArgs {
    fn stores_data(&self, host: &str) -> bool {
        let mut named = self.data_hosts.iter();
        self.data_hosts.is_empty() || named.any(|it| it.eq_ignore_ascii_case(host))
    }
}

fn check_data_hosts(args: &InitArgs) -> Result<()> {
    for named in &args.data_hosts {
        ensure!(
            args.hosts.iter().any(|it| it.eq_ignore_ascii_case(named)),
            "--data-hosts names {named:?}, which is not among the hosts: check its spelling, or \
             list it there, too"
        );
    }
    let storing = args.hosts.iter().filter(|it| args.stores_data(it));
    ensure!(
        args.data_hosts.is_empty() || storing.count() >= HOSTS_FOR_TWO_COPIES,
        "--data-hosts needs three hosts, so that two copies remain while one restarts: name more, \
         with commas between them"
    );
    Ok(())
}

/// Why the script does not accept this data folder.
fn installer_refuses(folder: &str) -> Option<&'static str> {
    let is_allowed = |c: char| c.is_alphanumeric() || "/._ -".contains(c);
    if !folder.starts_with('/') || !folder.chars().all(is_allowed) {
        return Some("it needs a full path of letters, digits, spaces and ._-");
    }
    let is_hidden = HIDDEN.iter().any(|it| Path::new(folder).starts_with(it));
    is_hidden.then_some("the service cannot see it")
}

/// Creates a new folder, and fills it.
fn create_folder(out: &Path, fill: impl FnOnce() -> Result<()>) -> Result<()> {
    let shown = out.display();
    match fs::create_dir(out) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            bail!("{shown} exists, and may have a key: name a new folder with --out")
        }
        created => created.with_context(|| format!("cannot create {shown}"))?,
    }
    // An incomplete folder would block the next attempt.
    fill().inspect_err(|_| drop(fs::remove_dir_all(out)))
}

fn is_loopback(host: &str) -> bool {
    let ip = host.parse::<IpAddr>();
    ip.is_ok_and(|it| it.is_loopback()) || host.eq_ignore_ascii_case("localhost")
}

fn is_url(text: &str) -> bool {
    text.contains("://")
}

/// Leaves a URL to [`run`], because clap would repeat its password in an error.
fn host_or_url(text: &str) -> Result<String, String> {
    if is_url(text) {
        Ok(text.into())
    } else {
        parse_host(text)
    }
}

/// Parses a host. The result is safe in file names, TOML, YAML and shell commands.
fn parse_host(text: &str) -> Result<String, String> {
    let ip = text.parse::<IpAddr>().ok();
    if ip.is_some_and(|it| it.is_unspecified()) {
        return Err("other hosts cannot reach it. For one machine, use `zmesh dev`".into());
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
    let is_name = text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.contains(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(is_allowed);
    if is_name || ip.is_some() {
        Ok(text.into())
    } else {
        Err("give a host name or an IP address, without a user, a port or brackets".into())
    }
}

fn format_address(host: &str, port: u16) -> String {
    if is_url(host) {
        host.into()
    } else if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// A list in TOML, which is also one in YAML.
fn addresses<'a>(hosts: impl Iterator<Item = &'a String>, port: u16) -> Value {
    Value::Array(hosts.map(|it| format_address(it, port).into()).collect())
}

/// Writes the script that installs a node with these key files.
fn write_installer(out: &Path, keys: &[&str]) -> Result<()> {
    let script = include_str!("init/install-zmesh").replace(SECRET, &keys.join(" "));
    write(&out.join(INSTALLER), &script, Visibility::Public)
}

fn write_files(args: &InitArgs, out: &Path) -> Result<()> {
    let pair = KeyPair::generate();
    write(
        &out.join("mesh.key"),
        &pair.public_file(),
        Visibility::Public,
    )?;
    write(&out.join(SECRET), &pair.secret_file(), Visibility::Secret)?;
    let password = read_only_password(&http_token(&pair));
    write(
        &out.join("read-only-password"),
        &(password + "\n"),
        Visibility::Secret,
    )?;
    write(
        &out.join("prometheus.yml"),
        &scrape_config(args),
        Visibility::Public,
    )?;
    write_installer(out, &[SECRET])?;
    for host in &args.hosts {
        let path = out.join(format!("{host}.toml"));
        write(&path, &settings_file(args, host), Visibility::Public)?;
    }
    Ok(())
}

/// The node keeps its default name and cluster, because the package may already have started it
/// with these, and its data folder remembers them.
fn settings_file(args: &InitArgs, host: &str) -> String {
    let mut others: Vec<_> = args.hosts.iter().filter(|it| *it != host).collect();
    // The hosts with the data come first, because they are the least likely to be replaced.
    others.sort_by_key(|it| !args.stores_data(it));
    let port = args.port;
    let seeds = addresses(others.into_iter().take(SEEDS), port + 1);
    // A name can have addresses of either kind, and `::` accepts both.
    let is_ipv4 = host.parse::<Ipv4Addr>().is_ok();
    let bind = if is_ipv4 { "0.0.0.0" } else { "::" };
    let plain_clients = match args.plain_clients {
        PlainClients::Refuse => "refuse",
        PlainClients::Loopback => "loopback",
    };
    let data_dir = Value::from(args.data_dir.as_str());
    let min_copies = if args.hosts.len() >= HOSTS_FOR_TWO_COPIES {
        "# A node that is alone acks no tasks and last values.\nmin-copies = 2\n"
    } else {
        ""
    };
    let weight = if args.stores_data(host) {
        ""
    } else {
        "# This node stores data only while too few other nodes can.\nweight = 0\n"
    };
    format!(
        r#"# The zmesh node on {host}. `zmesh node --help` lists all settings.
edition = 2
bind = "{bind}"
port = {port}
advertise = "{host}"
seed = {seeds}
key = ["{SECRET}"]
# With "loopback", programs on this host need no key. With "refuse", all do.
plain-clients = "{plain_clients}"
data-dir = {data_dir}
{weight}{min_copies}
# Add further settings above this line, and further tables below.

# A failed task is retried for about eight hours before it becomes a dead letter. A rule for
# one queue inherits these settings, so it needs only the lines that differ.
[[work-queue]]
prefix = ""
attempts = 20
retry-delay = "1s"
max-retry-delay = "1h"
outage = "6h"

# Groups retry in the same way. A group whose consumers ack also keeps collecting messages for
# a week after its last consumer has disconnected.
[[work-queue]]
group-prefix = ""
absence = "7d"
attempts = 20
retry-delay = "1s"
max-retry-delay = "1h"
outage = "6h"
"#
    )
}

/// The settings that `zmesh init HOST…` writes for the first host.
pub(crate) fn default_settings(hosts: &[&str]) -> Result<String> {
    let command = InitArgs::augment_args(clap::Command::new("init").no_binary_name(true));
    let args = InitArgs::from_arg_matches(&command.try_get_matches_from(hosts)?)?;
    Ok(settings_file(&args, &args.hosts[0]))
}

fn scrape_config(args: &InitArgs) -> String {
    let targets = addresses(args.hosts.iter(), args.port);
    format!(
        "# Scrapes the mesh. Copy the folder dashboards/rules of zmesh beside this file.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [rules/recording.yml, rules/alerts.yml]

scrape_configs:
  - job_name: zmesh
    authorization:
      credentials_file: read-only-password
    static_configs:
      - targets: {targets}
"
    )
}

fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    shlex::try_quote(&text).map_or_else(|_| text.to_string(), String::from)
}

/// The text that lists the new files, and says how to install, check and monitor the mesh.
fn next_steps(args: &InitArgs, out: &Path) -> String {
    let out = quoted(out);
    let port = args.port;
    let count = args.hosts.len();
    let last_port = port + 2;
    let first = format_address(&args.hosts[0], port);
    let programs = match args.plain_clients {
        PlainClients::Refuse => format!(
            "Programs need {out}/mesh.key: one without it is refused, even on the host of a node.
To accept unchanged programs there, set plain-clients = \"loopback\" in each HOST.toml,
as `zmesh init --plain-clients loopback` does."
        ),
        PlainClients::Loopback => format!(
            "Programs on the host of a node need no key at tcp://127.0.0.1:{port}, whichever user
runs them (plain-clients = \"loopback\"). Programs on other hosts need {out}/mesh.key."
        ),
    };
    format!(
        "{out}/HOST.toml            the settings of each host
{out}/{SECRET}      the secret key, for nodes and operators
{out}/mesh.key             the public key, for clients
{out}/{INSTALLER}        installs a node as a systemd service
{out}/prometheus.yml       the scrape configuration, which uses read-only-password

{programs}

1. On each host, open the TCP ports {port} to {last_port}. Copy the package, the script,
   its settings and the secret key there, and run:
     sudo sh {INSTALLER} HOST.toml zmesh_*.deb
     rm {SECRET}
   If the service is already installed, leave the package out.
2. Check the mesh:
     zmesh check --node {first} --key {out}/{SECRET} --members {count}
3. Monitor it:
     cp -r dashboards/rules {out}/
     prometheus --config.file={out}/prometheus.yml --storage.tsdb.path={out}/metrics \\
       --web.listen-address=127.0.0.1:9091

docs/three-hosts.md has the whole procedure.
"
    )
}
