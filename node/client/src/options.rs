//! The addresses, keys and other options of a client.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use zmesh_handshake::handshake::Keys;
use zmesh_handshake::keys::{KeyError, KeyPair, PublicKey, public_key};
use zmesh_handshake::program::Program;

use crate::ErrorKind::BadOption;
use crate::events::Observer;
use crate::link::Nodes;
use crate::{Client, Event, Result};

/// The default timeout: half the time for which nodes remember ids.
const TIMEOUT: Duration = Duration::from_secs(60);

const LIBRARY: &str = concat!("zmesh-client ", env!("CARGO_PKG_VERSION"));

/// Leaves room for a suffix within the 255 bytes of a subscriber's name.
const MAX_NAME_BYTES: usize = 200;

#[derive(Clone, Debug)]
enum Key<T> {
    Given(T),
    File(PathBuf),
}

impl<T> Key<T> {
    fn read(self, parse: fn(&str) -> Result<T, KeyError>) -> Result<T> {
        let path = match self {
            Self::Given(key) => return Ok(key),
            Self::File(path) => path,
        };
        let text = fs::read_to_string(&path).map_err(|it| it.to_string());
        text.and_then(|text| parse(&text).map_err(|it| it.to_string()))
            .map_err(|why| BadOption.because(format!("the key file {}: {why}", path.display())))
    }
}

/// Builds a [`Client`].
#[derive(Clone, Debug)]
#[must_use]
pub struct Options {
    nodes: String,
    key: Option<Key<KeyPair>>,
    server_key: Option<Key<PublicKey>>,
    name: Option<String>,
    timeout: Duration,
    publish_buffer: usize,
    observer: Observer,
}

impl Options {
    /// `nodes` is a comma-separated list of addresses: `HOST:PORT`, `HOST` for port 5555, or on
    /// Unix `ipc://PATH`. The client tries all IP addresses of a name.
    pub fn new(nodes: impl Into<String>) -> Self {
        Self {
            nodes: nodes.into(),
            key: None,
            server_key: None,
            name: None,
            timeout: TIMEOUT,
            publish_buffer: 0,
            observer: Observer::default(),
        }
    }

    /// Reads `ZMESH_NODE` (by default `127.0.0.1:5555`), `ZMESH_KEY` and `ZMESH_SERVER_KEY`.
    pub fn from_env() -> Self {
        let variable = |name| env::var(name).ok().filter(|it| !it.is_empty());
        // A node reads the same variable, which may list several keys.
        let first = |files: String| files.split(',').next().map(|it| Key::File(it.into()));
        let server = |value: String| match value.parse() {
            Ok(key) if !Path::new(&value).exists() => Key::Given(key),
            _ => Key::File(value.into()),
        };
        Self {
            key: variable("ZMESH_KEY").and_then(first),
            server_key: variable("ZMESH_SERVER_KEY").map(server),
            ..Self::new(variable("ZMESH_NODE").unwrap_or("127.0.0.1:5555".into()))
        }
    }

    /// The secret key of the mesh, or the client's own secret key. The latter needs a server key.
    pub fn key(mut self, key: KeyPair) -> Self {
        self.key = Some(Key::Given(key));
        self
    }

    /// Like [`Self::key`], from a file such as `mesh.key_secret`.
    pub fn key_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.key = Some(Key::File(path.into()));
        self
    }

    /// The public key of the mesh.
    pub fn server_key(mut self, key: PublicKey) -> Self {
        self.server_key = Some(Key::Given(key));
        self
    }

    /// Like [`Self::server_key`], from a file such as `mesh.key`.
    pub fn server_key_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.server_key = Some(Key::File(path.into()));
        self
    }

    /// The routing id, which is random by default. With a fixed name, your own message ids are
    /// still deduplicated after a restart.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// The time until an operation gives up, including its resends. The default is 60 s. Resends
    /// after more than 120 s can cause duplicates.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Lets [`Client::publish_unacked`] and each [`Sender`](crate::Sender) buffer this many bytes
    /// while no node accepts their messages. Sends then return at once, and fail with `Busy` when
    /// the buffer is full. A message counts as its frames plus 32 bytes. By default there is no
    /// buffer, and sends wait for a node.
    pub fn publish_buffer(mut self, bytes: usize) -> Self {
        self.publish_buffer = bytes;
        self
    }

    /// Calls a function with each event of the client. The function must not block or panic.
    pub fn on_event(mut self, observer: impl Fn(Event) + Send + Sync + 'static) -> Self {
        self.observer = Observer::new(observer);
        self
    }

    /// Builds the client, and waits for a connection.
    pub async fn connect(self) -> Result<Client> {
        let client = self.build()?;
        client.connected().await?;
        Ok(client)
    }

    /// Builds a client that connects when it is used. Its connections run in the current runtime.
    pub fn build(self) -> Result<Client> {
        let own = self.key.map(|it| it.read(KeyPair::parse)).transpose()?;
        let server = self.server_key.map(|it| it.read(public_key)).transpose()?;
        let server = server.or(own.as_ref().map(|it| it.public));
        let keys = server.map(|server| Keys {
            own: own.unwrap_or_else(KeyPair::generate),
            server,
        });

        let random = || {
            format!(
                "{:032x}",
                u128::from_le_bytes(zmesh_handshake::random_bytes())
            )
        };
        let program = Program::own(self.name.as_deref(), LIBRARY);
        let name = self.name.unwrap_or_else(random);
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) || name.starts_with('\0') {
            let rule = "a name has 1 to 200 bytes, and does not begin with a zero byte";
            return Err(BadOption.because(rule));
        }
        let nodes = Nodes::new(&self.nodes, keys, program, self.observer)?;
        Ok(Client::new(nodes, name, self.timeout, self.publish_buffer))
    }
}
