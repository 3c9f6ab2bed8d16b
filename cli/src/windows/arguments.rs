//! The options of a node for a process that starts in another folder.

use std::ffi::{OsStr, OsString};

use anyhow::Result;

use crate::settings::Sources;
use crate::settings::given::Given;
use crate::settings::security::PATHS;

/// The node's options with absolute paths, because Windows starts services in its own folder.
pub(super) fn absolute(sources: &Sources) -> Result<Vec<OsString>> {
    let mut arguments = Vec::new();
    if let Some(file) = &sources.file {
        arguments.push(option("config", std::path::absolute(file)?));
    }
    for (name, given) in &sources.flags {
        if PATHS.contains(name) {
            let paths = match given {
                Given::List(_) => given.files(),
                _ => given.path().map(|path| vec![path]),
            };
            for path in paths.map_err(anyhow::Error::msg)? {
                arguments.push(option(name, std::path::absolute(path)?));
            }
        } else if let Given::List(values) = given {
            arguments.extend(values.iter().map(|value| option(name, value)));
        } else if let Given::Text(value) = given {
            arguments.push(option(name, value));
        }
    }
    Ok(arguments)
}

fn option(name: &str, value: impl AsRef<OsStr>) -> OsString {
    let mut option = OsString::from(format!("--{name}="));
    option.push(value);
    option
}
