//! One attempt to connect: TCP, the handshake, and the first notice of the node.

use std::fmt::Display;
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::timeout;
use zmesh_handshake::dial::{Address, Target};
use zmesh_handshake::greeting::{self, DEADLINES, FEATURES, SERIAL};
use zmesh_handshake::handshake::{HandshakeError, connect_with};
use zmesh_zmtp::frames::{FrameLimits, WIDEST};

use super::inbox::Inbox;
use super::nodes::Nodes;
use super::{Notice, Outbox};
use crate::ErrorKind::{Denied, Timeout, WrongKey};
use crate::{Error, Result};

/// Allows for one lost SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

const HANGS: &str = "it hangs, or is joining the mesh";
const STOPS: &str = "it is stopping, has reached max-connections, or is down behind a proxy";

/// The only socket type that gets notices.
pub(super) const DEALER: &str = "DEALER";

pub(super) type Reader = Box<dyn AsyncRead + Send + Unpin>;
pub(super) type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// The other side of a connection.
pub(super) struct Peer {
    pub(super) target: Target,
    pub(super) address: String,
    pub(super) limits: FrameLimits,
    pub(super) answers_pings: bool,
    pub(super) features: Features,
    /// The properties of its handshake.
    pub(super) metadata: Vec<u8>,
}

/// What a node can do beyond the commands of 0.2.2.
#[derive(Clone, Copy)]
pub(crate) struct Features {
    pub(crate) has_deadlines: bool,
    pub(crate) has_serial: bool,
}

impl Features {
    fn from_metadata(metadata: &[u8]) -> Self {
        let list = greeting::property_of(metadata, FEATURES).unwrap_or_default();
        let has = |name: &str| list.split(|it| *it == b' ').any(|it| it == name.as_bytes());
        Self {
            has_deadlines: has(DEADLINES),
            has_serial: has(SERIAL),
        }
    }
}

/// A connection after its handshake.
pub(super) struct Connection {
    pub(super) inbox: Inbox,
    pub(super) outbox: Outbox,
}

impl Connection {
    /// The next notice on a connection that receives nothing else. `None` if the connection has
    /// ended.
    pub(super) fn poll_notice(&mut self, context: &mut Context<'_>) -> Poll<Option<Notice>> {
        loop {
            self.outbox.write();
            let Ok(Some(arrived)) = ready!(self.inbox.poll_read(context)) else {
                return Poll::Ready(None);
            };
            self.outbox.handle_arrival(&arrived);
            if arrived.notice.is_some() {
                return Poll::Ready(arrived.notice);
            }
        }
    }
}

/// An attempt to connect to one node.
pub(super) struct Attempt<'a> {
    pub(super) nodes: &'a Nodes,
    pub(super) target: Target,
    /// The timeout for the handshake, and again for the first notice.
    pub(super) handshake_timeout: Duration,
}

impl Attempt<'_> {
    /// Opens a connection. Fails if the node is in the last step of its drain.
    pub(super) async fn open(
        &self,
        socket_type: &'static str,
        properties: &[(&'static str, &[u8])],
    ) -> Result<Connection> {
        let mut connection = self.handshake(socket_type, properties).await?;
        if socket_type != DEALER {
            return Ok(connection);
        }
        connection.inbox.expect_notices();
        connection.outbox.ask_for_notices();
        let notice = timeout(
            self.handshake_timeout,
            poll_fn(|it| connection.poll_notice(it)),
        )
        .await;
        match notice.map_err(|_| self.failed(HANGS))? {
            Some(Notice::Ready | Notice::Unreachable | Notice::Leaving) => {
                connection.outbox.has_notices = connection.inbox.has_notices();
                Ok(connection)
            }
            _ => Err(self.failed(STOPS)),
        }
    }

    /// Connects and performs the ZMTP handshake. Turns each failure into an error for the user.
    async fn handshake(
        &self,
        socket_type: &'static str,
        properties: &[(&'static str, &[u8])],
    ) -> Result<Connection> {
        let (mut reader, mut writer) = self.connect().await.map_err(|it| self.failed(it))?;
        let mut stream = tokio::io::join((&mut reader).take(u64::MAX), &mut writer);
        let keys = self.nodes.keys.clone();
        let properties = [properties, &self.nodes.program.properties()].concat();
        let result = connect_with(&mut stream, socket_type, &properties, keys);
        let result = timeout(self.handshake_timeout, result).await;
        // A node gives no reason when it closes. But it greets first, unless it is full or leaving.
        let has_greeted = stream.reader().limit() < u64::MAX;
        let result = result.map_err(|_| self.failed(HANGS))?;
        let address = &self.address().text;
        let (remote, cipher, metadata) = result.map_err(|error| match error {
            HandshakeError::Refused(reason) => Denied.because(reason),
            HandshakeError::Closed(_) if !has_greeted => self.failed(STOPS),
            HandshakeError::Closed(_) | HandshakeError::Encryption => WrongKey.because(format!(
                "{address}: {error}. Check the key and the server key with `zmesh doctor`"
            )),
            _ => self.failed(error),
        })?;

        let peer = Peer {
            target: self.target,
            address: address.clone(),
            limits: greeting::limits(&[b"\x05READY", &metadata[..]].concat()).unwrap_or(WIDEST),
            answers_pings: remote.answers_pings,
            features: Features::from_metadata(&metadata),
            metadata: metadata.to_vec(),
        };

        let (sealing, opening) = cipher.map(|it| it.split()).unzip();
        let waker = poll_fn(|it| Poll::Ready(it.waker().clone())).await;
        Ok(Connection {
            inbox: Inbox::new(reader, opening),
            outbox: Outbox::new(writer, sealing, peer, waker),
        })
    }

    async fn connect(&self) -> io::Result<(Reader, Writer)> {
        #[cfg(unix)]
        if let Some(path) = self.address().ipc_path() {
            let (reader, writer) = tokio::net::UnixStream::connect(path).await?.into_split();
            return Ok((Box::new(reader), Box::new(writer)));
        }
        let stream = self.target.connect(CONNECT_TIMEOUT).await?;
        let (reader, writer) = stream.into_split();
        Ok((Box::new(reader), Box::new(writer)))
    }

    fn address(&self) -> &Address {
        &self.nodes.addresses[self.target.index]
    }

    fn failed(&self, why: impl Display) -> Error {
        Timeout.because(format!("{}: {why}", self.address().text))
    }
}
