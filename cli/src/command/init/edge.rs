//! `zmesh init --edge`: the key and the settings of a new edge.

use std::path::Path;

use anyhow::Result;
use toml::Value;
use zmesh_node::keys::{KeyPair, PublicKey};
use zmesh_node::settings::is_plain_name;

use super::{INSTALLER, InitArgs, addresses, quoted, write_installer};
use crate::command::key::write;

const SETTINGS: &str = "edge.toml";
const SECRET: &str = "edge.key_secret";
const HUB_KEY: &str = "hub.key";

/// Parses the name of an edge. The result is safe in file names, TOML, and the hub's rules.
pub(super) fn name(text: &str) -> Result<String, &'static str> {
    let is_valid = is_plain_name(text) && text.len() <= 64 && !text.starts_with('-');
    match text {
        "hub" => Err("hub.key is the key of the hub: choose another name"),
        _ if is_valid => Ok(text.into()),
        _ => Err("give 1 to 64 ASCII letters, digits, - and _, such as shop51"),
    }
}

pub(super) fn write_files(args: &InitArgs, out: &Path, name: &str, hub: PublicKey) -> Result<()> {
    let pair = KeyPair::generate();
    write(&out.join(format!("{name}.key")), &pair.public_file(), false)?;
    write(&out.join(SECRET), &pair.secret_file(), true)?;
    write(&out.join(HUB_KEY), &hub.file(), false)?;
    write(&out.join(SETTINGS), &settings(args, name), false)?;
    write_installer(out, &[SECRET, HUB_KEY])
}

fn settings(args: &InitArgs, name: &str) -> String {
    let uplink = addresses(args.hosts.iter(), args.port);
    let data_dir = Value::from(args.data_dir.as_str());
    format!(
        r#"# The zmesh edge {name}. `zmesh node --help` lists all settings.
# Programs on its host connect to tcp://127.0.0.1:5555, and need no key.
name = "{name}"
uplink = {uplink}
uplink-key = "{SECRET}"
uplink-server-key = "{HUB_KEY}"
data-dir = {data_dir}
"#
    )
}

pub(super) fn next_steps(out: &Path, name: &str) -> String {
    let (out, public) = (quoted(out), format!("{name}.key"));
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
     rm {SECRET}
   Without systemd, run `zmesh node --config {SETTINGS}`.

At the hub, `zmesh edges` then lists {name}.
"
    )
}
