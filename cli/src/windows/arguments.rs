//! The options of a node for a process that starts in another folder.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use anyhow::Result;

use crate::settings::catalogue::DATA_DIR;
use crate::settings::given::Given;
use crate::settings::security::PATHS;
use crate::settings::{Sources, endpoints};

/// The node's options with absolute paths, because Windows starts services in its own folder.
pub(super) fn absolute(sources: &Sources) -> Result<Vec<OsString>> {
    let mut arguments = Vec::new();
    if let Some(file) = &sources.file {
        arguments.push(option("config", std::path::absolute(file)?));
    }

    for (name, given) in &sources.flags {
        if PATHS.contains(name) || *name == DATA_DIR && given.path().is_ok() {
            let paths = match given {
                Given::List(_) => given.files(),
                _ => given.path().map(|path| vec![path]),
            };
            for path in paths.map_err(anyhow::Error::msg)? {
                arguments.push(option(name, std::path::absolute(path)?));
            }
        } else if let (endpoints::NAME, Given::List(values)) = (*name, given) {
            for value in values {
                let pairs: Result<Vec<String>> = value.split(',').map(absolute_pair).collect();
                arguments.push(option(name, pairs?.join(",")));
            }
        } else if let Given::List(values) = given {
            arguments.extend(values.iter().map(|value| option(name, value)));
        } else if let Given::Text(value) = given {
            arguments.push(option(name, value));
        }
    }

    Ok(arguments)
}

/// A `KEY=VALUE` of an endpoint, with an absolute path if it names a key file.
fn absolute_pair(pair: &str) -> Result<String> {
    let Some((key, value)) = pair.split_once('=') else {
        return Ok(pair.into());
    };
    let is_file = match key.trim() {
        "key" | "password-file" => true,
        "server-key" => !endpoints::is_key(value) || Path::new(value).exists(),
        _ => false,
    };
    Ok(if is_file {
        format!("{key}={}", std::path::absolute(value)?.display())
    } else {
        pair.into()
    })
}

pub(super) fn option(name: &str, value: impl AsRef<OsStr>) -> OsString {
    let mut option = OsString::from(format!("--{name}="));
    option.push(value);
    option
}
