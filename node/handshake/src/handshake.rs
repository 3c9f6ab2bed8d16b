//! The ZMTP handshake, as the side that connects or accepts.

mod connect;

use std::io;
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use zmesh_zmtp::frames::{FrameLimits, command_parts, put_command_body};

pub use self::connect::{Connected, Security, connect, connect_as, connect_with};
use super::curve::cipher::Cipher;
use super::curve::{CurveError, server};
use super::greeting::{
    GREETING_BYTES, GreetingError, MAX_READY_BYTES, Mechanism, SIGNATURE_BYTES, answers_pings,
    check_greeting, check_signature, error, error_reason, greeting, metadata, property_of,
    put_property,
};
use crate::keys::{KeyPair, PublicKey};
use crate::program::Program;

/// libzmq sends the rest of its greeting after the first bytes of the server's greeting. Other
/// clients wait for the whole greeting: after this time, they get one with the mechanism NULL.
const GREETING_TIMEOUT: Duration = Duration::from_millis(500);

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The greeting is invalid.
    #[error(transparent)]
    Greeting(#[from] GreetingError),
    /// A command is invalid.
    #[error("the handshake is malformed")]
    Malformed,
    /// The CURVE handshake failed.
    #[error(transparent)]
    Curve(#[from] CurveError),
    /// The peer has this key, which is not accepted here.
    #[error("the key {0} is not accepted here")]
    UnknownKey(PublicKey),
    /// Only one side uses CURVE.
    #[error("one side uses CURVE, and the other one does not")]
    Encryption,
    /// The peer closed the connection without an error message. This is the probable cause.
    #[error("the other side closed the connection, probably because {0}")]
    Closed(&'static str),
    /// The peer refused the connection, with this message.
    #[error("the peer refused the connection: {0}")]
    Refused(String),
    /// Sockets of this type cannot connect here. The peer got this message.
    #[error("a {0} socket cannot connect here: {1}")]
    SocketType(String, String),
    /// The client has no permission. It got this message.
    #[error("{0}")]
    Denied(String),
    /// The connection broke.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl HandshakeError {
    /// Whether an operator can fix it with a key or a setting, without restarting the client.
    pub fn is_about_keys(&self) -> bool {
        matches!(
            self,
            Self::Encryption
                | Self::Greeting(GreetingError::Mechanism(_))
                | Self::UnknownKey(_)
                | Self::Curve(CurveError::ServerKey)
        )
    }
}

/// The peer, after the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remote {
    /// The minor version of its ZMTP 3: 0 or 1.
    pub minor: u8,
    /// Whether it answers a PING.
    pub answers_pings: bool,
    /// The type of its socket, such as `SUB`.
    pub socket_type: String,
    /// Its routing id, or empty.
    pub identity: Vec<u8>,
    /// Its user name, with the mechanism PLAIN. It is not verified.
    pub username: Option<Vec<u8>>,
    /// What its program says about itself.
    pub program: Option<Box<Program>>,
    /// Its public key, if the connection is encrypted.
    pub key: Option<PublicKey>,
    /// The key of this side that it uses, if it is a client.
    pub server_key: Option<PublicKey>,
}

/// Which connections are accepted.
#[derive(Clone, Copy)]
pub struct Policy<'a> {
    /// The keys of this node. Clients may use any of them. Without a key, CURVE is refused.
    pub keys: &'a [KeyPair],
    /// Whether connections without encryption are accepted.
    pub plain: bool,
    /// Whether a client with this key is accepted.
    pub accepts: &'a dyn Fn(&PublicKey) -> bool,
}

impl Policy<'static> {
    /// Accepts everyone, without encryption.
    pub const OPEN: Self = Self {
        keys: &[],
        plain: true,
        accepts: &|_| true,
    };
}

/// The keys of an outgoing connection.
#[derive(Clone, Debug)]
pub struct Keys {
    /// The key pair of this side.
    pub own: KeyPair,
    /// The public key of the server.
    pub server: PublicKey,
}

/// Names and values for the metadata of a socket.
pub type Properties<'a> = [(&'a str, &'a [u8])];

/// What the security mechanism has found out about the peer.
struct Credentials {
    metadata: Vec<u8>,
    username: Option<Vec<u8>>,
    key: Option<PublicKey>,
    server_key: Option<PublicKey>,
    cipher: Option<Cipher>,
}

/// A client that waits for the last command of the handshake: READY or ERROR.
pub struct Pending {
    minor: u8,
    answers_pings: bool,
    credentials: Credentials,
}

impl Pending {
    /// Receives the client's part of the handshake.
    pub async fn receive(
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        policy: &Policy<'_>,
    ) -> Result<Self, HandshakeError> {
        send_signature(stream).await?;
        Self::receive_after_signature(stream, policy).await
    }

    /// Like [`Self::receive`], for a caller that has already called [`send_signature`].
    pub async fn receive_after_signature(
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        policy: &Policy<'_>,
    ) -> Result<Self, HandshakeError> {
        let ClientGreeting {
            minor,
            answers_pings,
            mechanism,
        } = greet_back(stream, policy).await?;
        let credentials = match mechanism {
            Mechanism::Null => parse_null_ready(read_command(stream).await?)?,
            Mechanism::Plain => accept_plain(stream).await?,
            Mechanism::Curve => accept_curve(stream, policy).await?,
        };
        Ok(Self {
            minor,
            answers_pings,
            credentials,
        })
    }

    /// The metadata of the client's socket.
    pub fn metadata(&self) -> &[u8] {
        &self.credentials.metadata
    }

    /// The client's user name, with the mechanism PLAIN.
    pub fn username(&self) -> Option<&[u8]> {
        self.credentials.username.as_deref()
    }

    /// The client's public key, if the connection is encrypted.
    pub fn key(&self) -> Option<&PublicKey> {
        self.credentials.key.as_ref()
    }

    /// A property in the metadata of the client's socket.
    pub fn property(&self, name: &str) -> Option<Vec<u8>> {
        property_of(&self.credentials.metadata, name)
    }

    /// Completes the handshake, as [`accept`] describes.
    pub async fn accept(
        self,
        stream: &mut (impl AsyncWrite + Unpin),
        limits: Option<FrameLimits>,
        properties: &Properties<'_>,
        answer: impl FnOnce(&str, Option<&[u8]>) -> Result<&'static str, String>,
    ) -> Result<(Remote, Option<Cipher>), HandshakeError> {
        let socket_type = socket_type_of(self.metadata())?;
        match answer(&socket_type, self.username()) {
            Ok(own) => {
                self.answer(stream, &with_properties(metadata(own, limits), properties))
                    .await
            }
            Err(reason) => {
                self.refuse(stream, &reason).await?;
                let socket_type = crate::printable(socket_type.as_bytes());
                Err(HandshakeError::SocketType(socket_type, reason))
            }
        }
    }

    /// Accepts the client. `metadata` describes the socket of this side.
    pub async fn answer(
        mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        metadata: &[u8],
    ) -> Result<(Remote, Option<Cipher>), HandshakeError> {
        let ready = match &mut self.credentials.cipher {
            None => command(&[b"\x05READY", metadata].concat()),
            Some(cipher) => command(&server::ready(cipher, metadata)),
        };
        stream.write_all(&ready).await?;

        let remote = Remote {
            minor: self.minor,
            answers_pings: self.answers_pings,
            socket_type: socket_type_of(self.metadata())?,
            identity: self.property("Identity").unwrap_or_default(),
            program: Program::of(self.metadata()).map(Box::new),
            username: self.credentials.username,
            key: self.credentials.key,
            server_key: self.credentials.server_key,
        };
        Ok((remote, self.credentials.cipher))
    }

    /// Refuses the client with an ERROR command, which its program may show.
    pub async fn refuse(
        self,
        stream: &mut (impl AsyncWrite + Unpin),
        reason: &str,
    ) -> io::Result<()> {
        stream.write_all(&error(reason)).await
    }
}

/// Accepts a connection. `answer` gets the type of the client's socket and its user name, and
/// returns the socket type of this side, or an error message for the client. `limits` are announced
/// to the client.
///
/// A client with an unaccepted key or mechanism gets no answer. After an ERROR command, libzmq
/// would not connect again when its key has been added.
pub async fn accept(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    policy: Policy<'_>,
    limits: Option<FrameLimits>,
    answer: impl FnOnce(&str, Option<&[u8]>) -> Result<&'static str, String>,
) -> Result<(Remote, Option<Cipher>), HandshakeError> {
    let pending = Pending::receive(stream, &policy).await?;
    pending.accept(stream, limits, &[], answer).await
}

fn socket_type_of(metadata: &[u8]) -> Result<String, HandshakeError> {
    let socket_type = property_of(metadata, "Socket-Type");
    let socket_type = socket_type.and_then(|it| String::from_utf8(it).ok());
    socket_type.ok_or(HandshakeError::Malformed)
}

fn with_properties(mut metadata: Vec<u8>, properties: &Properties<'_>) -> Vec<u8> {
    for (name, value) in properties {
        put_property(&mut metadata, name, value);
    }
    metadata
}

/// Sends the start of the greeting, which is the same for all mechanisms.
pub async fn send_signature(stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    let greeting = greeting(Mechanism::Null);
    stream.write_all(&greeting[..SIGNATURE_BYTES]).await
}

/// What a client's greeting says about it.
struct ClientGreeting {
    minor: u8,
    answers_pings: bool,
    mechanism: Mechanism,
}

/// Answers a greeting with the same mechanism, if it is accepted.
async fn greet_back(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    policy: &Policy<'_>,
) -> Result<ClientGreeting, HandshakeError> {
    let null_greeting = greeting(Mechanism::Null);
    let mut bytes = [0; GREETING_BYTES];
    let (start, rest) = bytes.split_at_mut(SIGNATURE_BYTES);
    let asked_at = Instant::now();
    read_signature(stream, start).await?;

    // The signature took libzmq one round trip, and the rest of the greeting may take another.
    let read_timeout = GREETING_TIMEOUT + 2 * asked_at.elapsed();
    let mut has_answered = false;
    let mut filled = 0;
    while filled < rest.len() {
        let read = stream.read(&mut rest[filled..]);
        match tokio::time::timeout(read_timeout, read).await {
            Ok(Ok(0)) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            Ok(read) => filled += read?,
            Err(_) if has_answered || !policy.plain => {}
            Err(_) => {
                stream.write_all(&null_greeting[SIGNATURE_BYTES..]).await?;
                has_answered = true;
            }
        }
    }

    let (minor, mechanism) = check_greeting(&bytes)?;
    if mechanism == Mechanism::Curve && policy.keys.is_empty() {
        return Err(GreetingError::Mechanism(mechanism.name().into()).into());
    }
    let accepted = match mechanism {
        Mechanism::Null | Mechanism::Plain => policy.plain,
        Mechanism::Curve => true,
    };
    // An early answer has already announced the mechanism NULL.
    let differs_from_answer = has_answered && mechanism != Mechanism::Null;
    if !accepted || differs_from_answer {
        return Err(HandshakeError::Encryption);
    }

    if !has_answered {
        let own = greeting(mechanism);
        stream.write_all(&own[SIGNATURE_BYTES..]).await?;
    }
    Ok(ClientGreeting {
        minor,
        answers_pings: answers_pings(&bytes, minor),
        mechanism,
    })
}

async fn read_greeting(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<[u8; GREETING_BYTES], HandshakeError> {
    let mut bytes = [0; GREETING_BYTES];
    let (start, rest) = bytes.split_at_mut(SIGNATURE_BYTES);
    read_signature(stream, start).await?;
    stream.read_exact(rest).await?;
    Ok(bytes)
}

/// Reads the first [`SIGNATURE_BYTES`] of a greeting.
pub async fn read_signature(
    stream: &mut (impl AsyncRead + Unpin),
    signature: &mut [u8],
) -> Result<(), HandshakeError> {
    stream.read_exact(&mut signature[..1]).await?;
    if signature[0] != 0xFF {
        // Checked at once, because such a peer may wait for an answer before it sends more.
        let is_old = signature[0] == 1 && stream.read_u8().await? == 0;
        let error = if is_old {
            GreetingError::OldVersion
        } else {
            GreetingError::NotZmtp
        };
        return Err(error.into());
    }
    stream.read_exact(&mut signature[1..]).await?;
    let mut start = [0; SIGNATURE_BYTES];
    start.copy_from_slice(signature);
    Ok(check_signature(&start)?)
}

/// Reads a READY command without encryption.
fn parse_null_ready(body: Vec<u8>) -> Result<Credentials, HandshakeError> {
    let body = check_refusal(body)?;
    match command_parts(&body) {
        Some((b"READY", metadata)) => Ok(Credentials {
            metadata: metadata.to_vec(),
            username: None,
            key: None,
            server_key: None,
            cipher: None,
        }),
        _ => Err(HandshakeError::Malformed),
    }
}

/// The mechanism PLAIN (RFC 24). Any password is accepted.
async fn accept_plain(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> Result<Credentials, HandshakeError> {
    let hello = read_command(stream).await?;
    // libzmq 4.3.1 gives its HELLO the wrong name.
    let Some((b"HELLO" | b"WELCOME", names)) = command_parts(&hello) else {
        return Err(HandshakeError::Malformed);
    };

    let (username, _password) = command_parts(names).ok_or(HandshakeError::Malformed)?;
    stream.write_all(&command(b"\x07WELCOME")).await?;
    let initiate = read_command(stream).await?;
    match command_parts(&initiate) {
        Some((b"INITIATE", metadata)) => Ok(Credentials {
            metadata: metadata.to_vec(),
            username: Some(username.to_vec()),
            key: None,
            server_key: None,
            cipher: None,
        }),
        _ => Err(HandshakeError::Malformed),
    }
}

async fn accept_curve(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    policy: &Policy<'_>,
) -> Result<Credentials, HandshakeError> {
    let hello = read_command(stream).await?;
    let (welcomed, welcome) = server::welcome(policy.keys, &hello)?;
    stream.write_all(&command(&welcome)).await?;
    let peer = welcomed.initiate(&read_command(stream).await?)?;
    if !(policy.accepts)(&peer.client) {
        return Err(HandshakeError::UnknownKey(peer.client));
    }
    Ok(Credentials {
        metadata: peer.metadata,
        username: None,
        key: Some(peer.client),
        server_key: Some(peer.server),
        cipher: Some(peer.cipher),
    })
}

/// A command frame with this body, which begins with the name of the command.
fn command(body: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(body.len() + 9);
    put_command_body(&mut out, body);
    out
}

/// Returns the command, or the reason if it is an ERROR.
fn check_refusal(body: Vec<u8>) -> Result<Vec<u8>, HandshakeError> {
    match error_reason(&body) {
        Some(reason) => Err(HandshakeError::Refused(reason)),
        None => Ok(body),
    }
}

/// Reads exactly one command. The bytes after it belong to the connection.
async fn read_command(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> Result<Vec<u8>, HandshakeError> {
    const COMMAND: u8 = 4;
    const LONG_COMMAND: u8 = 6;
    let length = match stream.read_u8().await? {
        COMMAND => u64::from(stream.read_u8().await?),
        LONG_COMMAND => stream.read_u64().await?,
        _ => return Err(HandshakeError::Malformed),
    };
    if length > MAX_READY_BYTES as u64 {
        return Err(HandshakeError::Malformed);
    }
    let mut body = vec![0; length as usize];
    stream.read_exact(&mut body).await?;
    Ok(body)
}
