//! Generates the references of settings, limits and the HTTP API from the code.

mod constants;
mod http_api;
mod limits;
mod settings;

use std::fs;

use anyhow::{Context, Result};

use crate::root;

/// The command that rewrites the pages.
pub const COMMAND: &str = "cargo run -p chaos-tests -- references";

/// Each page with its path in the workspace.
pub fn pages() -> Result<[(&'static str, String); 3]> {
    let settings = zmesh::reference::settings()?;
    Ok([
        ("docs/configuration.md", settings::page(&settings)),
        ("docs/limits.md", limits::page(&settings)?),
        ("docs/http-api.md", http_api::page()?),
    ])
}

/// Rewrites the pages.
pub fn write() -> Result<()> {
    for (path, text) in pages()? {
        fs::write(root().join(path), text).with_context(|| format!("cannot write {path}"))?;
    }
    Ok(())
}

/// The title of a page, and the note that it is generated.
fn head(title: &str, source: &str) -> String {
    format!("# {title}\n\nThis page is generated from {source}. To update it, run `{COMMAND}`.\n\n")
}

/// A table in Markdown.
fn table<const N: usize>(columns: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let mut text = format!("| {} |\n{}|\n", columns.join(" | "), "|---".repeat(N));
    for row in rows {
        text += &format!("| {} |\n", row.map(|it| it.replace('|', "\\|")).join(" | "));
    }
    text
}

fn read(path: &str) -> Result<String> {
    fs::read_to_string(root().join(path)).with_context(|| format!("cannot read {path}"))
}
