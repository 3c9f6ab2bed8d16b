//! Key files, the folder of client keys, and the rules for clients.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use zmesh_node::keys::{KeyError, KeyPair, PublicKey, public_key};
use zmesh_node::settings::{
    Certificates, ClientRule, EVERYTHING, NodeConfig, Password, Right, Security, Tls, Uplink,
    is_plain_name,
};

use super::endpoints::is_key;
use super::given::{Given, Refusal};
use super::named::{Named, Written};
use crate::text;

/// Settings that contain paths. In a configuration file, they are relative to its folder.
pub(crate) const PATHS: [&str; 9] = [
    "key",
    "clients",
    "http-token",
    "tls-cert",
    "tls-key",
    "uplink-key",
    "uplink-server-key",
    "uplink-proxy-password-file",
    "uplink-ca",
];

/// Maximum size of a key file.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// Maximum number of client files in a folder.
const MAX_CLIENTS: usize = 100_000;

/// The paths of the keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyFiles {
    pub(crate) keys: Vec<PathBuf>,
    pub(crate) clients: Option<PathBuf>,
    pub(crate) http_token: Option<PathBuf>,
    pub(crate) tls_cert: Option<PathBuf>,
    pub(crate) tls_key: Option<PathBuf>,
    /// The secret key of an edge, and the public key of its hub.
    pub(crate) uplink: Option<PathBuf>,
    pub(crate) hub: Option<PathBuf>,
    pub(crate) proxy_password: Option<PathBuf>,
    pub(crate) uplink_ca: Option<PathBuf>,
}

impl KeyFiles {
    /// Reads all files, and stores the keys in the settings of a node.
    pub(super) fn read_into(&self, security: &mut Security) -> Result<()> {
        let keys = self.keys.iter().map(|path| read_secret(path));
        security.keys = keys.collect::<Result<_>>()?;
        security.clients = self.clients.as_deref().map(read_clients).transpose()?;
        let token = self.http_token.as_deref().map(read_token).transpose()?;
        security.http_token = token;
        security.tls = match (&self.tls_cert, &self.tls_key) {
            (Some(cert), Some(key)) => {
                warn_if_open(key);
                let read = |path| read(path).context("tls-cert and tls-key must be PEM files");
                Some(Tls::from_pem(&read(cert)?, &read(key)?)?)
            }
            (None, None) => None,
            _ => bail!("TLS needs both tls-cert and tls-key: set the other one, too"),
        };
        Ok(())
    }

    /// Reads the files of an edge into its settings.
    pub(crate) fn read_uplink(&self, uplink: &mut Uplink) -> Result<()> {
        let key = self.uplink.as_deref().map(read_secret);
        uplink.key = key.transpose().context("uplink-key")?;
        uplink.server_key = self.hub.as_deref().map(read_public_file).transpose()?;
        let password = self.proxy_password.as_deref().map(read_password);
        uplink.proxy_password = password.transpose().context("uplink-proxy-password-file")?;
        let ca = self.uplink_ca.as_deref().map(Certificates::read);
        uplink.ca = ca.transpose().context("uplink-ca")?;
        Ok(())
    }
}

/// The text of a small file.
pub(super) fn read(path: &Path) -> Result<String> {
    let name = path.display();
    let metadata = fs::metadata(path).with_context(|| format!("cannot read {name}"))?;
    ensure!(
        metadata.is_file() && metadata.len() <= MAX_FILE_BYTES,
        "{name} is not a small text file"
    );
    text::read(path)
}

/// Reads the key pair in a secret key file.
pub(crate) fn read_secret(path: &Path) -> Result<KeyPair> {
    // The other errors show the path, and can end up in a log.
    ensure!(
        path.exists() || !ends_in_key(path),
        "a key must be the path of a secret key file, not the key: `zmesh key NAME` writes such \
         files"
    );

    let name = path.display();
    let text = read(path)?;
    let pair = KeyPair::parse(&text).map_err(|error| match public_key(&text) {
        Ok(_) if error != KeyError::Mismatch => anyhow!(
            "{name} contains only a public key, and --key needs the secret key: use {name}_secret. \
             Clients that have only the public key use --server-key {name}"
        ),
        _ => anyhow!("{name}: {error}"),
    })?;
    warn_if_open(path);
    Ok(pair)
}

/// Whether a key was given instead of a path. The folder of the settings may be put before it, and
/// a key can contain slashes.
fn ends_in_key(path: &Path) -> bool {
    let text = path.to_string_lossy();
    let mut separators = text.match_indices(std::path::is_separator);
    is_key(path) || separators.any(|(at, _)| is_key(&text[at + 1..]))
}

/// Reads a public key from a public or secret key file, or else parses it. Many paths of 40
/// characters are valid keys, too.
pub(crate) fn read_public(text: &str) -> Result<PublicKey> {
    match text.parse() {
        Ok(key) if is_key(text) && !Path::new(text).exists() => Ok(key),
        _ => read_public_file(Path::new(text)),
    }
}

/// Reads the public key in a public or secret key file.
pub(super) fn read_public_file(path: &Path) -> Result<PublicKey> {
    public_key(&read(path)?).with_context(|| path.display().to_string())
}

/// Reads the password in the first line of a file.
pub(super) fn read_password(path: &Path) -> Result<Password> {
    let text = read(path)?;
    warn_if_open(path);
    let password = text.lines().next().unwrap_or_default();
    if let Some(warning) = password_warning(password) {
        crate::logging::warn(&format!("{}: {warning}", path.display()));
    }
    Ok(password.into())
}

/// Why a password is probably not the intended one. It can still be right.
fn password_warning(password: &str) -> Option<&'static str> {
    if password.is_empty() {
        Some("the password is empty: write it into the first line")
    } else if password.ends_with(char::is_whitespace) {
        Some("the password ends with a space, as `echo secret > file` adds in cmd: remove it")
    } else {
        None
    }
}

/// Reads the password of the HTTP API.
pub(crate) fn read_token(path: &Path) -> Result<String> {
    let name = path.display();
    let text = read(path)?;
    let token = text.trim();
    ensure!(
        !token.is_empty(),
        "{name} is empty: write the password into it"
    );
    let lines = token.lines().count();
    ensure!(
        lines <= 1,
        "{name} has {lines} lines: the file of --http-token contains one line with the password"
    );
    warn_if_open(path);
    Ok(token.to_string())
}

/// Reads the client keys in a folder: each file NAME.key contains the key of the client NAME.
fn read_clients(folder: &Path) -> Result<BTreeMap<PublicKey, String>> {
    let name = folder.display();
    let files = fs::read_dir(folder).with_context(|| format!("cannot read the folder {name}"))?;
    let mut clients = BTreeMap::new();
    for file in files {
        let path = file?.path();
        let Some(file) = path.file_name().and_then(|it| it.to_str()) else {
            continue;
        };
        let Some(client) = file.strip_suffix(".key").filter(|it| !it.starts_with('.')) else {
            continue;
        };
        let key = read_public_file(&path)?;
        if let Some(other) = clients.insert(key, client.to_string()) {
            bail!("{name}: {other} and {client} have the same key: each client needs its own");
        }
        ensure!(
            clients.len() <= MAX_CLIENTS,
            "{name} has more than {MAX_CLIENTS} files: is it the right folder?"
        );
    }

    Ok(clients)
}

/// Warns if other users of this machine can read the file.
#[cfg(unix)]
pub(super) fn warn_if_open(path: &Path) {
    use std::os::unix::fs::MetadataExt;
    let Ok(file) = fs::metadata(path) else {
        return;
    };
    if is_open(file.mode(), file.uid(), crate::private::user()) {
        let name = path.display();
        let text = format!("other users of this machine can read {name}: chmod 600 {name}");
        crate::logging::warn(&text);
    }
}

/// Whether more users can read a file than needed. Root can give a node a file only through its
/// group, as Kubernetes does.
#[cfg(unix)]
fn is_open(mode: u32, owner: u32, user: Option<u32>) -> bool {
    let needed = if owner == 0 && user != Some(0) {
        0o040
    } else {
        0
    };
    mode & 0o077 & !needed != 0
}

#[cfg(not(unix))]
pub(super) fn warn_if_open(_: &Path) {}

impl Named for ClientRule {
    const NAME: &'static str = "client";
    const THING: &'static str = "a client";
    const EXAMPLE: &'static str = "trader:publish=ORDER.:subscribe=STOCK.";
    const SUBJECTS: &'static [&'static str] = &["name", "prefix"];
    const KEYS: &'static [&'static str] = &[
        "publish",
        "subscribe",
        "request",
        "serve",
        "push",
        "work",
        "idempotency-scope",
    ];

    fn of_file(given: &Given) -> Option<&Vec<Written<Self>>> {
        match given {
            Given::Clients(rules) => Some(rules),
            _ => None,
        }
    }

    fn named(name: String) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn set(&mut self, key: &str, given: &Given) -> Option<Result<(), Refusal>> {
        let list = match key {
            "publish" => &mut self.publish,
            "subscribe" => &mut self.subscribe,
            "request" => &mut self.request,
            "serve" => &mut self.serve,
            "push" => &mut self.push,
            "work" => &mut self.work,
            "idempotency-scope" => {
                return Some(scope(given).map(|it| self.idempotency_scope = Some(it)));
            }
            _ => return None,
        };
        Some(parse_prefixes(given).map(|prefixes| *list = Some(prefixes)))
    }

    fn values(&self) -> Vec<Option<String>> {
        let lists = [
            &self.publish,
            &self.subscribe,
            &self.request,
            &self.serve,
            &self.push,
            &self.work,
        ];
        let lists = lists.map(|list| list.as_ref().map(|list| list.join(" ")));
        lists
            .into_iter()
            .chain([self.idempotency_scope.clone()])
            .collect()
    }
}

pub(super) fn deny_unlisted(rules: &mut [ClientRule]) {
    for rule in rules {
        for right in Right::ALL {
            if rule.prefixes(right).is_none() {
                rule.set(right.name(), &Given::List(Vec::new()));
            }
        }
    }
}

fn scope(given: &Given) -> Result<String, Refusal> {
    let name = given.word(1..=64).ok().filter(|it| is_plain_name(it));
    name.ok_or_else(|| {
        "must be a name of 1 to 64 ASCII letters, digits, - and _, such as web".into()
    })
}

/// Parses prefixes from a list, or from one text with spaces between them.
fn parse_prefixes(given: &Given) -> Result<Vec<String>, Refusal> {
    let wrong = || "must be a list of prefixes without spaces, such as [\"ORDER.\"]".to_string();
    match given {
        Given::Text(text) => Ok(text.split_whitespace().map(String::from).collect()),
        Given::List(all) if all.iter().any(|it| it.contains(char::is_whitespace)) => Err(wrong()),
        // The empty prefix matches everything.
        Given::List(all) if all.iter().any(String::is_empty) => Err(format!(
            "has an empty prefix: to allow everything, write [\"{EVERYTHING}\"]"
        )),
        Given::List(all) => Ok(all.clone()),
        _ => Err(wrong()),
    }
}

/// Warns about rules for clients without a key file, because only tokens can use them. The rule of
/// an endpoint needs no file.
pub(super) fn check_rules(config: &NodeConfig, folder: Option<&Path>) {
    let Some(name) = config.rules_without_key().into_iter().next() else {
        return;
    };
    let missing = match folder {
        Some(folder) => format!("{} has no file {name}.key", folder.display()),
        None => "there is neither a folder of --clients nor a rule for *".into(),
    };
    let text = format!("client: {name} has a rule, but {missing}: it applies only to tokens");
    crate::logging::warn(&text);
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::{Right, is_open, password_warning};
    use crate::settings::Settings;

    #[test]
    fn unlisted_rights_can_be_denied() {
        let allowed = |setting: &str| {
            let text = format!("{setting}\n[[client]]\nname = '*'\npush = ['a']");
            let mut settings = Settings::of_file(&text, "n").unwrap();
            settings.read_files().unwrap();
            let rule = &settings.node.security.rules[0];
            Right::ALL
                .into_iter()
                .filter(|it| rule.allows(*it, b"a"))
                .collect::<Vec<_>>()
        };
        assert_eq!(allowed(""), Right::ALL);
        assert_eq!(allowed("unlisted-rights = 'deny'"), [Right::Push]);
    }

    #[test]
    fn a_rule_can_allow_everything_although_unlisted_rights_are_denied() {
        let text = "unlisted-rights = 'deny'\n[[client]]\nname = '*'\nsubscribe = ['$zmesh.all']";
        let mut settings = Settings::of_file(text, "n").unwrap();
        for _ in ["as written", "as printed"] {
            settings.read_files().unwrap();
            let rule = &settings.node.security.expanded_rules()[0];
            let allowed = Right::ALL.into_iter().filter(|it| rule.allows(*it, b"a"));
            assert_eq!(Vec::from_iter(allowed), [Right::Subscribe]);
            settings = Settings::of_file(&settings.to_toml(), "n").unwrap();
        }
        let error = Settings::of_file(&text.replace("$zmesh.all", ""), "n").unwrap_err();
        assert!(error.to_string().ends_with("write [\"$zmesh.all\"]"));
    }

    #[test]
    fn an_empty_password_and_a_final_space_are_named() {
        let doubts = ["", "secret ", "a b"].map(|it| password_warning(it).is_some());
        assert_eq!(doubts, [true, true, false]);
    }

    #[test]
    fn a_secret_file_is_for_its_owner_or_from_root_for_a_group() {
        for (mode, owner, user, expected) in [
            (0o100600, 7, 7, false),
            (0o100640, 7, 7, true),
            (0o100440, 0, 7, false),
            (0o100440, 0, 0, true),
            (0o100444, 0, 7, true),
        ] {
            assert_eq!(is_open(mode, owner, Some(user)), expected, "{mode:o}");
        }
    }
}
