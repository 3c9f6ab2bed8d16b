//! Compares encrypted messages through two nodes with those through two libzmq proxies.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use zmesh_node::auth::http_token;
use zmesh_node::keys::KeyPair;

use super::median;
use crate::live::keys::{quoted, write_secret};
use crate::live::language::compile_c;
use crate::live::running::Program;
use crate::live::{Mesh, http};
use crate::root;

/// The loads of the table: name, number of messages, and size in bytes.
const LOADS: [(&str, &str, &str); 2] = [("128 B", "600000", "128"), ("1 KiB", "300000", "1024")];

/// Runs each load through both, in turn, and returns the table of the medians.
pub(super) fn table(runs: u16) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let source = root().join("chaos-tests/clients/curve.c");
    let setting = Setting {
        program: compile_c(&source, folder.path()),
        key: super::mesh_key(),
    };
    let mut text = String::from(
        "\n| thousand encrypted messages/s | two libzmq proxies | zmesh | zmesh / proxies |\n\
         |---|---|---|---|\n",
    );
    for (name, count, size) in LOADS {
        eprintln!("{name}, encrypted");
        let (mut proxies, mut mesh) = (Vec::new(), Vec::new());
        for _ in 0..runs {
            proxies.push(setting.through_proxies([count, size])?);
            mesh.push(setting.through_mesh(folder.path(), [count, size])?);
        }
        let (proxies, mesh) = (median(proxies) / 1e3, median(mesh) / 1e3);
        let ratio = mesh / proxies;
        writeln!(text, "| {name} | {proxies:.0} | {mesh:.0} | {ratio:.2} |")?;
    }
    Ok(text)
}

struct Setting {
    program: PathBuf,
    key: KeyPair,
}

impl Setting {
    fn through_proxies(&self, load: [&str; 2]) -> Result<f64> {
        let secret = quoted(&self.key.secret_file(), "secret-key");
        let first = self.start(&["proxy", &secret]);
        let (publish, between) = (first.read_line(), first.read_line());
        let second = self.start(&["proxy", &secret, &between, &self.public()]);
        self.load(&publish, &second.read_line(), load)
    }

    fn through_mesh(&self, folder: &Path, load: [&str; 2]) -> Result<f64> {
        let file = folder.join("mesh.key_secret");
        write_secret(&file, &self.key);
        http::use_password(&http_token(&self.key));
        let file = file.to_str().context("the folder has no name in UTF-8")?;
        let mesh = Mesh::start_with(2, &["--key", file]);
        self.load(&mesh.nodes[0].endpoint(), &mesh.nodes[1].endpoint(), load)
    }

    fn start(&self, arguments: &[&str]) -> Program {
        let mut command = Command::new(&self.program);
        command.args(arguments);
        Program::start(command)
    }

    /// Messages per second from a publisher to a subscriber at these addresses.
    fn load(&self, publish: &str, subscribe: &str, [count, size]: [&str; 2]) -> Result<f64> {
        let mut load = Command::new(&self.program);
        load.args(["load", publish, subscribe, &self.public(), count, size]);
        let output = load.stderr(Stdio::inherit()).output()?;
        ensure!(output.status.success(), "messages are missing");
        Ok(String::from_utf8(output.stdout)?.trim().parse()?)
    }

    fn public(&self) -> String {
        self.key.public.to_string()
    }
}
