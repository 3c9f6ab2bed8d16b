//! Endpoints: `KEY=VALUE` pairs, separated by commas, in a flag or a variable, tables
//! `[[endpoint]]` in the file.

mod parse;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use zmesh_node::keys::{KeyPair, PublicKey};
use zmesh_node::settings::{Endpoint, EndpointAddress, Password};

pub(super) use self::parse::{KEYS, mode, mode_digits, of_tables, read};
use super::catalogue::Shown;
use super::given::Given;
use super::security::{self, read_public_file, read_secret};

/// The name of the setting.
pub(crate) const NAME: &str = "endpoint";

/// An endpoint as the settings describe it: with the paths of its key files, not their contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EndpointSetting {
    /// It has a `server_key` only if that is not in a file, and never a `key` or `password`.
    pub(crate) endpoint: Endpoint,
    pub(crate) server_key_file: Option<PathBuf>,
    pub(crate) key_file: Option<PathBuf>,
    pub(crate) password_file: Option<PathBuf>,
}

impl EndpointSetting {
    /// The endpoint with the keys that its files contain now.
    pub(super) fn with_keys(&self) -> Result<Endpoint> {
        let mut endpoint = self.endpoint.clone();
        let context = |key| format!("{NAME}: {}: {key}", self.endpoint);
        if let Some(path) = &self.server_key_file {
            let key = read_public_file(path).with_context(|| context("server-key"))?;
            endpoint.server_key = Some(key);
        }
        if let Some(path) = &self.key_file {
            endpoint.key = Some(read_secret(path).with_context(|| context("key"))?);
        }
        if let Some(path) = &self.password_file {
            let password = security::read_password(path);
            endpoint.password = Some(password.with_context(|| context("password-file"))?);
        }
        Ok(endpoint)
    }

    /// Why the endpoint is invalid on its own. Its files are not read yet, so placeholders stand in
    /// for their keys.
    fn problem(&self) -> Option<String> {
        let mut endpoint = self.endpoint.clone();
        if self.server_key_file.is_some() {
            endpoint.server_key = Some(PublicKey([0; 32]));
        }
        endpoint.key = self.key_file.as_ref().map(|_| KeyPair::of_secret([0; 32]));
        endpoint.password = self.password_file.as_ref().map(|_| Password::default());
        // The folder of the file can make the path of a socket too long.
        let address = endpoint.address.to_string().parse::<EndpointAddress>();
        let problem = address.err().or_else(|| endpoint.problem())?;
        Some(format!("{endpoint}: {problem}"))
    }

    fn start_paths_at(&mut self, folder: &Path) {
        start_socket_at(&mut self.endpoint.address, folder);
        let key = &mut self.endpoint.server_key;
        if let Some(path) = key.take_if(|it| folder.join(it.to_string()).exists()) {
            self.server_key_file = Some(path.to_string().into());
        }

        for path in self
            .server_key_file
            .iter_mut()
            .chain(&mut self.password_file)
        {
            *path = folder.join(&*path);
        }

        if let Some(path) = &mut self.key_file {
            // A secret key in place of a path must stay recognizable, so that no error shows it.
            let joined = folder.join(&*path);
            if !is_key(&*path) || joined.exists() {
                *path = joined;
            }
        }
    }

    /// The keys that are set, with their values, as in the settings file.
    fn table(&self) -> Vec<(&'static str, Shown)> {
        let endpoint = &self.endpoint;
        let text = |text: Option<String>| text.map(Shown::Text);
        let path = |path: &Option<PathBuf>| path.as_ref().map(|it| it.display().to_string());
        let yes = |is_set: bool| text(is_set.then(|| "yes".into()));
        let prefixes = (!endpoint.prefixes.is_empty()).then(|| endpoint.prefixes.clone());
        let server_key = endpoint.server_key.map(|key| key.to_string());
        let values = [
            (
                endpoint.role.name(),
                text(Some(endpoint.address.to_string())),
            ),
            ("socket", text(endpoint.socket.map(|it| it.name().into()))),
            ("topic", text(endpoint.topic.clone())),
            ("group", text(endpoint.group.clone())),
            ("service", text(endpoint.service.clone())),
            ("queue", text(endpoint.queue.clone())),
            ("prefixes", prefixes.map(Shown::List)),
            ("credit", endpoint.credit.map(|it| Shown::Number(it.into()))),
            ("errors", yes(endpoint.errors)),
            ("failover", yes(endpoint.failover)),
            (
                "mode",
                text(endpoint.mode.map(|mode| format!("{mode:03o}"))),
            ),
            (
                "server-key",
                text(server_key.or(path(&self.server_key_file))),
            ),
            ("key", text(path(&self.key_file))),
            ("username", text(endpoint.username.clone())),
            ("password-file", text(path(&self.password_file))),
            ("client", text(endpoint.client.clone())),
        ];

        values
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .collect()
    }
}

pub(super) fn start_socket_at(address: &mut EndpointAddress, folder: &Path) {
    if let EndpointAddress::Ipc(path) = address {
        let is_abstract = cfg!(target_os = "linux") && path.to_string_lossy().starts_with('@');
        if !is_abstract {
            *path = folder.join(&*path);
        }
    }
}

/// The endpoints as tables.
pub(super) fn show(endpoints: &[EndpointSetting]) -> Shown {
    Shown::Tables(endpoints.iter().map(EndpointSetting::table).collect())
}

/// Makes relative paths start at this folder. An invalid value stays, and is refused later.
pub(super) fn resolve_paths(given: Given, folder: &Path) -> Given {
    let Ok(mut endpoints) = read(&given) else {
        return given;
    };
    for endpoint in &mut endpoints {
        endpoint.start_paths_at(folder);
    }
    Given::Endpoints(endpoints)
}

/// Whether this is a key, not a path. Many paths of 40 characters are valid Z85, too.
pub(crate) fn is_key(value: impl AsRef<Path>) -> bool {
    let text = value.as_ref().to_string_lossy();
    !text.ends_with(".key") && text.parse::<PublicKey>().is_ok()
}

#[cfg(test)]
mod tests;
