//! Paths in settings, which no shell has expanded.

use std::path::{Path, PathBuf, is_separator};

use super::Refusal;
use crate::settings::endpoints::is_key;

/// The remedy for a Windows path in a TOML string with escapes.
pub(crate) const BACKSLASH: &str =
    r"a backslash between double quotes begins an escape: use single quotes, as in 'C:\zmesh'";

/// The path that a text stands for. A relative one starts at `folder`, and `~` is the home folder.
pub(super) fn resolve(text: &str, folder: &Path) -> Result<PathBuf, Refusal> {
    let literal = folder.join(text);
    let (first, rest) = text.split_once(is_separator).unwrap_or((text, ""));
    let meant = if text.contains(char::is_control) {
        Err(format!("has a control character; {BACKSLASH}"))
    } else if first == "~" {
        let home = std::env::home_dir().map(|it| it.join(rest));
        home.ok_or_else(|| "this user has no home folder: write the full path".into())
    } else if first.starts_with(['~', '$', '%']) && !is_key(text) {
        Err("variables and ~USER are not expanded: write the full path, or begin with ./".into())
    } else {
        return Ok(literal);
    };
    // A folder with such a name may hold the data of an earlier release.
    if literal.exists() { Ok(literal) } else { meant }
}
