//! `zmesh key`: generates key files, and prints the secrets that are derived from a key.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use zmesh_node::auth::{http_token, read_only_password, token_key};
use zmesh_node::keys::KeyPair;
use zmesh_node::settings::is_password;

use crate::exit::Outcome;
use crate::output;
use crate::settings::security::{read_secret, read_token};

const EXAMPLES: &str = "\
Examples:
  zmesh key mesh                            writes mesh.key and mesh.key_secret
  zmesh node --key mesh.key_secret          a node of a mesh with this key
  zmesh key clients/trader                  a client: its node needs clients/trader.key
  zmesh key --http-password mesh.key_secret the password that the console asks for

The files are those of pyzmq (zmq.auth.load_certificate) and czmq (zcert_load). Programs need the
mesh's public key as ZMQ_CURVE_SERVERKEY, and a key pair of their own.";

/// `zmesh key`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct KeyArgs {
    /// Path of the new files, without extension
    #[arg(required_unless_present_any = ["http_password", "read_only_password", "token_key"])]
    name: Option<PathBuf>,
    /// Print the password of the HTTP API and the console, for any user name
    #[arg(long, value_name = "FILE", conflicts_with = "name")]
    http_password: Option<PathBuf>,
    /// Print the password that can only read. FILE is the secret key, or the nodes' --http-token
    #[arg(long, value_name = "FILE", conflicts_with_all = ["name", "http_password", "token_key"])]
    read_only_password: Option<PathBuf>,
    /// Print the secret with which a web server can sign tokens
    #[arg(long, value_name = "FILE", conflicts_with_all = ["name", "http_password"])]
    token_key: Option<PathBuf>,
}

/// Writes a new key pair, or prints a password or token key that is derived from a secret.
pub(crate) fn run(args: &KeyArgs) -> Result<Outcome> {
    if let Some(path) = &args.http_password {
        output::print(&format!("{}\n", http_token(&read_secret(path)?)))?;
    }

    if let Some(path) = &args.read_only_password {
        let password = match read_secret(path) {
            Ok(key) => http_token(&key),
            // A key file that was cut off after its first line is no password either.
            Err(error) => read_token(path)
                .ok()
                .filter(|it| is_password(it))
                .ok_or(error)?,
        };
        output::print(&format!("{}\n", read_only_password(&password)))?;
    }

    if let Some(path) = &args.token_key {
        output::print(&format!("{}\n", token_key(&read_secret(path)?)))?;
    }
    let Some(name) = &args.name else {
        return Ok(Outcome::Done);
    };
    let name = name.to_str().context("the name is not UTF-8 text")?;
    if name.ends_with(".key") || name.ends_with(".key_secret") {
        bail!("give the name without .key: the extensions are added");
    }

    let pair = KeyPair::generate();
    let secret = PathBuf::from(format!("{name}.key_secret"));
    let public = PathBuf::from(format!("{name}.key"));
    write(&secret, &pair.secret_file(), Visibility::Secret)?;
    if let Err(error) = write(&public, &pair.public_file(), Visibility::Public) {
        // A secret key without its public key is useless.
        let _ = std::fs::remove_file(&secret);
        return Err(error);
    }

    output::print(&format!(
        "{}   public key: {}\n{}   secret key\n",
        public.display(),
        pair.public,
        secret.display()
    ))?;
    Ok(Outcome::Done)
}

/// Who may read a new file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Visibility {
    Public,
    /// Only the file's owner, on Unix.
    Secret,
}

/// Writes a new file. Fails if the file exists, because programs may use the old key.
pub(super) fn write(path: &Path, text: &str, visibility: Visibility) -> Result<()> {
    let is_secret = visibility == Visibility::Secret;
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    if is_secret {
        use std::os::unix::fs::OpenOptionsExt;
        options.mode(0o600);
    }

    #[cfg(not(unix))]
    let _ = is_secret;
    let shown = path.display();
    let mut file = options.open(path).map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => {
            anyhow::anyhow!(
                "{shown} exists: choose another name, or remove it if no program uses it"
            )
        }
        _ => anyhow::Error::new(error).context(format!("cannot write {shown}")),
    })?;

    let written = file
        .write_all(text.as_bytes())
        .and_then(|()| file.sync_all());
    written.with_context(|| format!("cannot write {shown}"))
}
