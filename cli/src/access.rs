//! The keys with which commands connect to a mesh.
//!
//! The ZeroMQ library in this program has no CURVE. So a thread of the program forwards the
//! connections of its sockets to the node, and encrypts them.

use std::collections::HashSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{ArgMatches, FromArgMatches};
use tokio::runtime::Builder;
use tokio::task::{LocalSet, spawn_local};
use zmesh_node::auth::http_token;
use zmesh_node::keys::KeyPair;
use zmesh_node::zmtp::handshake::{self, Keys};
use zmesh_node::zmtp::tunnel;

use crate::address::Address;
use crate::settings::security::{read_public, read_secret, read_token};
use crate::tls;

/// Timeout of the handshake with a node.
const TIMEOUT: Duration = Duration::from_secs(5);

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

/// The keys and the password in use, and the thread that encrypts.
struct Access {
    keys: Option<Keys>,
    http_token: Option<String>,
    /// The user name with which sockets of this program identify themselves to the thread.
    name: String,
    /// Addresses of connections of this program that send no user name.
    own: Arc<Mutex<HashSet<SocketAddr>>>,
}

static ACCESS: OnceLock<Access> = OnceLock::new();

/// Reads the keys. Call it once, before the first connection.
pub(crate) fn set(args: &AccessArgs) -> Result<()> {
    args.tls_ca.as_deref().map(tls::trust).transpose()?;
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
    let _ = ACCESS.set(Access {
        keys,
        http_token,
        name: format!("{:032x}", rand::random::<u128>()),
        own: Arc::default(),
    });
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
    match ACCESS.get().and_then(|it| it.keys.clone()) {
        Some(keys) => check(node.find(Duration::ZERO)?, keys).map(|()| true),
        None => Ok(false),
    }
}

fn check(stream: TcpStream, keys: Keys) -> Result<()> {
    let node = stream.peer_addr()?;
    stream.set_nonblocking(true)?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let tried = runtime.block_on(async {
        let mut stream = tokio::net::TcpStream::from_std(stream)?;
        let shaken = handshake::connect(&mut stream, "DEALER", Some(keys));
        let shaken = tokio::time::timeout(TIMEOUT, shaken).await;
        // A node that joins a mesh responds late; that says nothing about the keys.
        shaken.map_or(Ok(()), |shaken| shaken.map(drop))?;
        anyhow::Ok(())
    });
    tried.with_context(|| format!("cannot connect to {node}"))
}

/// Sets the user name that a socket needs to connect to the address from [`route`].
pub(crate) fn prepare(socket: &zmq::Socket) -> Result<()> {
    if let Some(access) = ACCESS.get().filter(|it| it.keys.is_some()) {
        socket.set_plain_username(Some(&access.name))?;
        // libzmq refuses an empty password.
        socket.set_plain_password(Some("-"))?;
    }
    Ok(())
}

/// The address to which a socket connects to reach a node: the node's own, or that of the thread
/// that encrypts.
pub(crate) fn route(node: SocketAddr) -> Result<SocketAddr> {
    let Some((access, keys)) = ACCESS.get().and_then(|it| Some((it, it.keys.clone()?))) else {
        return Ok(node);
    };
    check(TcpStream::connect(node)?, keys.clone())?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    listener.set_nonblocking(true)?;
    let thread = std::thread::Builder::new().name("encrypt".into());
    thread.spawn(move || {
        if let Err(error) = serve(access, listener, node, keys) {
            eprintln!("cannot encrypt connections to {node}: {error}");
        }
    })?;
    Ok(address)
}

/// Encrypts a plain TCP stream to a node if a key is set.
pub(crate) fn connect(node: TcpStream) -> Result<TcpStream> {
    let address = node.peer_addr()?;
    let route = route(address)?;
    if route == address {
        return Ok(node);
    }
    let stream = TcpStream::connect(route)?;
    if let Some(access) = ACCESS.get() {
        let own = access.own.lock();
        let mut own = own.unwrap_or_else(PoisonError::into_inner);
        own.insert(stream.local_addr()?);
    }
    Ok(stream)
}

fn serve(
    access: &'static Access,
    listener: TcpListener,
    node: SocketAddr,
    keys: Keys,
) -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let mut is_reported = false;
        loop {
            let (stream, peer) = listener.accept().await?;
            let keys = keys.clone();
            let is_own = move || {
                let own = access.own.lock();
                own.unwrap_or_else(PoisonError::into_inner).contains(&peer)
            };
            // Other users of this machine must not connect with this user's keys.
            let accepts =
                move |name: Option<&[u8]>| name == Some(access.name.as_bytes()) || is_own();
            let carried = spawn_local(async move {
                let carried = tunnel::carry(stream, node, keys, accepts).await;
                carried.map_err(|error| error.to_string())
            });
            if !is_reported {
                is_reported = true;
                spawn_local(async move {
                    // The program itself reports the errors of its own connections, but libzmq
                    // does not report those of its sockets.
                    if let Ok(Err(error)) = carried.await
                        && !is_own()
                    {
                        eprintln!("{node}: {error}");
                    }
                });
            }
        }
    })
}
