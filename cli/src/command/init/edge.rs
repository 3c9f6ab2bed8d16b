//! `zmesh init --edge`: the key and the settings of a new edge.

use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use toml::Value;
use zmesh_node::keys::{KeyPair, PublicKey};
use zmesh_node::settings::{Uplink, is_plain_name};

use super::{INSTALLER, InitArgs, addresses, quoted, write_installer};
use crate::command::key::{Visibility, write};
use crate::settings::security::KeyFiles;
use crate::text;

const SETTINGS: &str = "edge.toml";
const SECRET: &str = "edge.key_secret";
const HUB_KEY: &str = "hub.key";
const PROXY_PASSWORD: &str = "proxy-password";
const CA: &str = "uplink-ca.pem";

// How an edge gets through a firewall. A doc comment would replace the help of the command.
#[derive(Debug, clap::Args)]
pub(super) struct RouteArgs {
    /// HTTP proxy of the edge: `http://HOST:PORT` or `http://USER@HOST:PORT`
    #[arg(long, value_name = "URL", requires = "edge")]
    uplink_proxy: Option<String>,
    /// File with the password of the proxy's user, which is copied
    #[arg(long, value_name = "FILE", requires = "uplink_proxy")]
    uplink_proxy_password_file: Option<PathBuf>,
    /// Certificates (PEM) to trust for wss://, which are copied [default: the edge's system roots]
    #[arg(long, value_name = "FILE", requires = "edge")]
    uplink_ca: Option<PathBuf>,
}

/// Parses the name of an edge. The result is safe in file names, TOML, and the hub's rules.
pub(super) fn name(text: &str) -> Result<String, &'static str> {
    let is_valid = is_plain_name(text) && text.len() <= 64 && !text.starts_with('-');
    match text {
        "hub" => Err("hub.key is the key of the hub: choose another name"),
        _ if is_valid => Ok(text.into()),
        _ => Err("give 1 to 64 ASCII letters, digits, - and _, such as shop51"),
    }
}

/// Fails if the edge would refuse its proxy, or the files for its route.
pub(super) fn check(route: &RouteArgs) -> Result<()> {
    let files = KeyFiles {
        proxy_password: route.uplink_proxy_password_file.clone(),
        uplink_ca: route.uplink_ca.clone(),
        ..KeyFiles::default()
    };
    let mut uplink = Uplink::default();
    files.read_uplink(&mut uplink)?;
    let proxy = route.uplink_proxy.as_deref().map(str::parse).transpose();
    uplink.proxy = proxy.map_err(|problem| anyhow!("--uplink-proxy {problem}"))?;
    Ok(uplink.check()?)
}

/// Writes a new key pair, the hub's public key, the settings and the installer to `out`, with
/// copies of the files that the uplink needs.
pub(super) fn write_files(args: &InitArgs, out: &Path, name: &str, hub: PublicKey) -> Result<()> {
    let pair = KeyPair::generate();
    write(
        &out.join(format!("{name}.key")),
        &pair.public_file(),
        Visibility::Public,
    )?;
    write(&out.join(SECRET), &pair.secret_file(), Visibility::Secret)?;
    write(&out.join(HUB_KEY), &hub.file(), Visibility::Public)?;

    let mut settings = settings_file(args, name);
    let mut installed = vec![SECRET, HUB_KEY];
    if let Some(proxy) = args.route.uplink_proxy.as_deref() {
        settings += &format!("uplink-proxy = {}\n", Value::from(proxy));
    }

    let password = &args.route.uplink_proxy_password_file;
    for (setting, source, copy) in [
        ("uplink-proxy-password-file", password, PROXY_PASSWORD),
        ("uplink-ca", &args.route.uplink_ca, CA),
    ] {
        if let Some(source) = source {
            let visibility = if copy == PROXY_PASSWORD {
                Visibility::Secret
            } else {
                Visibility::Public
            };
            write(&out.join(copy), &text::read(source)?, visibility)?;
            settings += &format!("{setting} = \"{copy}\"\n");
            installed.push(copy);
        }
    }

    write(&out.join(SETTINGS), &settings, Visibility::Public)?;
    write_installer(out, &installed)
}

fn settings_file(args: &InitArgs, name: &str) -> String {
    let uplink = addresses(args.hosts.iter(), args.port);
    let data_dir = Value::from(args.data_dir.as_str());
    format!(
        r#"# The zmesh edge {name}. `zmesh node --help` lists all settings.
# Programs on its host connect to tcp://127.0.0.1:5555, and need no key.
edition = 2
name = "{name}"
uplink = {uplink}
uplink-key = "{SECRET}"
uplink-server-key = "{HUB_KEY}"
data-dir = {data_dir}
"#
    )
}

/// The text that lists the new files, and says what to do at the hub and at the edge.
pub(super) fn next_steps(route: &RouteArgs, out: &Path, name: &str) -> String {
    let secrets = match route.uplink_proxy_password_file {
        Some(_) => format!("{SECRET} {PROXY_PASSWORD}"),
        None => SECRET.into(),
    };
    let out = quoted(out);
    let public = format!("{name}.key");
    format!(
        "{out}/{SETTINGS:<20} the settings of the edge
{out}/{SECRET:<20} its secret key, for this edge only
{out}/{public:<20} its public key, for the hub

The hub knows the edge by name only with the setting `clients`. With that setting, every other
program needs a key file in the same folder: one that has only the hub's public key is refused.

1. At each node of the hub, copy {out}/{public} to the folder /etc/zmesh/clients. If the folder is
   new, first add the keys of the other programs (`zmesh key NAME`). Then write this line above
   the first table of /etc/zmesh/zmesh.toml, unless it is there:
     clients = \"clients\"
   Reload the node:
     sudo systemctl reload zmesh
   The edge may do everything, unless a [[client]] rule applies to the name {name}.
2. Copy {out} and the package to the edge, and run there:
     sudo sh {INSTALLER} {SETTINGS} zmesh_*.deb
     rm {secrets}
   Without systemd, run `zmesh node --config {SETTINGS}`.

At the hub, `zmesh edges` then lists {name}.
"
    )
}
