//! The keys with which commands connect to a mesh.

use std::io::ErrorKind::{TimedOut, WouldBlock};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{ArgMatches, FromArgMatches};
use tokio::runtime::Builder;
use zmesh_client::Options;
use zmesh_node::auth::http_token;
use zmesh_node::keys::KeyPair;
use zmesh_node::zmtp::greeting::{GREETING_BYTES, Mechanism, SIGNATURE_BYTES, greeting};
use zmesh_node::zmtp::handshake::{self, Keys};

use crate::address::Address;
use crate::settings::security::{read_public, read_secret, read_token};
use crate::{local_token, tls};

/// Timeout of the handshake with a node.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of the greeting. A node that is still joining may need longer.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);

const SAME_USER: &str = ". Commands for messages need a key even as the user of the node. After \
    `zmesh init`, it is /etc/zmesh/mesh.key_secret";

/// Flags of all commands that connect to a node.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct AccessArgs {
    /// Secret key of the mesh, or of this client together with --server-key
    #[arg(long, env = "ZMESH_KEY", hide_env_values = true, value_name = "FILE")]
    key: Option<String>,
    /// Public key of the mesh, or its file
    #[arg(
        long,
        env = "ZMESH_SERVER_KEY",
        hide_env_values = true,
        value_name = "FILE"
    )]
    server_key: Option<String>,
    /// File with the password of the HTTP API (default: made from the mesh's secret key)
    #[arg(
        long,
        env = "ZMESH_HTTP_TOKEN",
        hide_env_values = true,
        value_name = "FILE"
    )]
    http_token: Option<PathBuf>,
    /// Use HTTPS, and trust these certificates instead of the system's
    #[arg(
        long,
        env = "ZMESH_TLS_CA",
        hide_env_values = true,
        value_name = "FILE"
    )]
    tls_ca: Option<PathBuf>,
}

impl AccessArgs {
    /// The flags given to the command; the default if the command has none.
    pub(crate) fn of_verb(matches: &ArgMatches) -> Result<Self, clap::Error> {
        match matches.subcommand() {
            Some(("dev", verb)) => Ok(Self {
                key: verb.get_one("key").cloned(),
                ..Self::default()
            }),
            // A node reads its keys itself.
            Some((name, verb)) if name != "node" && verb.try_contains_id("server_key").is_ok() => {
                Self::from_arg_matches(verb)
            }
            _ => Ok(Self::default()),
        }
    }
}

/// The keys and the password in use.
struct Access {
    keys: Option<Keys>,
    http_token: Option<String>,
}

static ACCESS: OnceLock<Access> = OnceLock::new();

/// Reads the keys. Call it once, before the first connection.
pub(crate) fn load_keys(args: &AccessArgs) -> Result<()> {
    if let Some(path) = &args.tls_ca {
        tls::trust(path)?;
    }
    // `zmesh node` reads the same variable, which may list several keys.
    let first = args.key.as_deref().and_then(|it| it.split(',').next());
    let own = first.map(|it| read_secret(Path::new(it))).transpose()?;
    let server = args.server_key.as_deref().map(read_public).transpose()?;
    let is_of_mesh = |own: &&KeyPair| server.is_none_or(|server| server == own.public);
    let http_token = match &args.http_token {
        Some(path) => Some(read_token(path)?),
        None => own.as_ref().filter(is_of_mesh).map(http_token),
    };
    let keys = match (own, server) {
        (None, None) => None,
        (Some(own), None) => Some(Keys {
            server: own.public,
            own,
        }),
        (own, Some(server)) => Some(Keys {
            own: own.unwrap_or_else(KeyPair::generate),
            server,
        }),
    };

    // Only tests set it twice.
    let _ = ACCESS.set(Access { keys, http_token });
    Ok(())
}

/// The password of the HTTP API, if there is one.
pub(crate) fn token() -> Option<&'static str> {
    ACCESS.get()?.http_token.as_deref()
}

/// Whether this program has the key of a client, but not the password of the HTTP API.
pub(crate) fn is_client() -> bool {
    let access = ACCESS.get();
    access.is_some_and(|it| it.keys.is_some() && it.http_token.is_none())
}

/// Why a node's HTTP API refuses this program, and the remedy. The text follows the node's address.
pub(crate) fn refused_by_http(node: &Address) -> &'static str {
    let access = ACCESS.get();
    let keys = access.and_then(|it| it.keys.as_ref());
    match (keys, token()) {
        (None, None) if cfg!(unix) && node.loopback().is_some() => {
            "requires a password: use --key FILE with the secret key of the mesh, or --http-token \
             FILE, or run this as the user of the node (for the service: `sudo -u zmesh zmesh …`)"
        }
        (None, None) => {
            "requires a password: use --key FILE with the secret key of the mesh, or --http-token \
             FILE"
        }
        (Some(_), None) => {
            "does not accept the key of a client for this command: use --key FILE with the secret \
             key of the mesh, without --server-key"
        }
        (Some(keys), Some(token)) if token == http_token(&keys.own) => match try_keys(node) {
            Ok(_) => "has a password that is not made from the key: use --http-token FILE",
            Err(_) => "does not accept this key: use --key FILE with the secret key of the mesh",
        },
        (_, Some(_)) => "does not accept the password in the file of --http-token",
    }
}

/// Tests the keys at a node. Returns false if there are none. The error names the wrong key, which
/// ZeroMQ does not report.
pub(crate) fn try_keys(node: &Address) -> Result<bool> {
    match keys() {
        Some(keys) => check(node.find(Duration::ZERO)?, keys).map(|()| true),
        None => Ok(false),
    }
}

fn check(node: SocketAddr, keys: Keys) -> Result<()> {
    let stream = TcpStream::connect_timeout(&node, TIMEOUT)?;
    stream.set_nonblocking(true)?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let mut stream = tokio::net::TcpStream::from_std(stream)?;
        let connected = handshake::connect(&mut stream, "DEALER", Some(keys));
        let connected = tokio::time::timeout(TIMEOUT, connected).await;
        // A node that joins a mesh responds late; that says nothing about the keys.
        connected.map_or(Ok(()), |connected| connected.map(drop))?;
        anyhow::Ok(())
    });
    result.with_context(|| format!("cannot connect to {node}"))
}

/// Fails if a node refuses the keys of this program, or needs some.
pub(crate) fn expect_accepted(node: SocketAddr) -> Result<()> {
    if let Some(keys) = keys() {
        return check(node, keys);
    }

    let mut stream = TcpStream::connect_timeout(&node, TIMEOUT)?;
    stream.set_read_timeout(Some(GREETING_TIMEOUT))?;
    stream.write_all(&greeting(Mechanism::Null))?;
    // A node sends its signature before it refuses a client without a key.
    let is_refused = stream.read_exact(&mut [0; SIGNATURE_BYTES]).is_ok()
        && (stream.read_exact(&mut [0; GREETING_BYTES - SIGNATURE_BYTES]))
            .is_err_and(|it| !matches!(it.kind(), WouldBlock | TimedOut));
    // The node's own user can read its password, so the HTTP commands work without a flag.
    let is_same_user = || node.ip().is_loopback() && local_token::read(node).is_some();
    ensure!(
        !is_refused,
        "cannot connect to {node}: it requires a key: use --key FILE with the secret key of the \
         mesh, or --server-key FILE with its public key{}",
        if is_same_user() { SAME_USER } else { "" }
    );
    Ok(())
}

pub(crate) fn keys() -> Option<Keys> {
    ACCESS.get()?.keys.clone()
}

/// The options of a client of these nodes, with the keys of this program.
pub(crate) fn options(nodes: String) -> Options {
    match keys() {
        Some(keys) => Options::new(nodes).key(keys.own).server_key(keys.server),
        None => Options::new(nodes),
    }
}
