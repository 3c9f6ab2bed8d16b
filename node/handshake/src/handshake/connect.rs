//! The handshake of the side that connects.

use std::io;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::{
    HandshakeError, Keys, Properties, Remote, check_refusal, command, parse_null_ready,
    read_command, read_greeting, socket_type_of, with_properties,
};
use crate::curve::cipher::Cipher;
use crate::curve::client;
use crate::greeting::{
    GREETING_BYTES, Mechanism, answers_pings, check_greeting, greeting, metadata,
};
use crate::program::Program;

/// The mechanism of an outgoing connection.
pub enum Security<'a> {
    /// No encryption.
    Null,
    /// The user name and the password, of at most 255 bytes each.
    Plain([&'a str; 2]),
    /// Encryption with these keys.
    Curve(Keys),
}

impl From<Option<Keys>> for Security<'_> {
    fn from(keys: Option<Keys>) -> Self {
        keys.map_or(Self::Null, Self::Curve)
    }
}

/// The server, the cipher if the connection is encrypted, and the metadata of the server's socket.
pub type Connected = (Remote, Option<Cipher>, Vec<u8>);

/// Opens a connection as a socket of this type, encrypted if there are keys.
pub async fn connect(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    own: &'static str,
    keys: Option<Keys>,
) -> Result<(Remote, Option<Cipher>), HandshakeError> {
    let (remote, cipher, _) = connect_with(stream, own, &[], keys).await?;
    Ok((remote, cipher))
}

/// Like [`connect`], with further properties. Also returns the metadata of the server's socket.
pub async fn connect_with<'a>(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    own: &'static str,
    properties: &Properties<'_>,
    security: impl Into<Security<'a>>,
) -> Result<Connected, HandshakeError> {
    let security = security.into();
    let own = with_properties(metadata(own, None), properties);
    let key = match &security {
        Security::Curve(keys) => Some(keys.server),
        Security::Null | Security::Plain(_) => None,
    };
    let Opened {
        greeting,
        metadata,
        cipher,
    } = open(stream, &own, security).await?;
    let (minor, _) = check_greeting(&greeting)?;
    let remote = Remote {
        minor,
        answers_pings: answers_pings(&greeting, minor),
        socket_type: socket_type_of(&metadata)?,
        identity: Vec::new(),
        username: None,
        program: Program::of(&metadata).map(Box::new),
        key,
        server_key: None,
    };
    Ok((remote, cipher, metadata))
}

/// Opens a connection as a socket with this metadata. Returns the metadata of the server's socket.
pub async fn connect_as(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    metadata: &[u8],
    keys: Option<Keys>,
) -> Result<(Vec<u8>, Option<Cipher>), HandshakeError> {
    let Opened {
        metadata, cipher, ..
    } = open(stream, metadata, keys.into()).await?;
    Ok((metadata, cipher))
}

/// What the server has sent in a handshake, and the cipher if the connection is encrypted.
struct Opened {
    greeting: [u8; GREETING_BYTES],
    metadata: Vec<u8>,
    cipher: Option<Cipher>,
}

/// Performs the connecting side of the greeting, and of the NULL, PLAIN or CURVE handshake.
async fn open(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    metadata: &[u8],
    security: Security<'_>,
) -> Result<Opened, HandshakeError> {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    let (mechanism, mut likely_cause) = match &security {
        Security::Null => (
            Mechanism::Null,
            "its mesh has a key, which this side needs, too",
        ),
        Security::Plain(_) => (Mechanism::Plain, "it does not accept this password"),
        Security::Curve(_) => (Mechanism::Curve, "it uses no key"),
    };

    let opened = async {
        stream.write_all(&greeting(mechanism)).await?;
        let greeting = read_greeting(stream).await?;
        let (_, remote_mechanism) = check_greeting(&greeting)?;
        if remote_mechanism != mechanism {
            return Err(HandshakeError::Encryption);
        }

        let mut name = &b"\x05READY"[..];
        if let Security::Plain(login) = security {
            log_in(stream, login).await?;
            name = b"\x08INITIATE";
        }

        let Security::Curve(Keys { own, server }) = security else {
            stream
                .write_all(&command(&[name, metadata].concat()))
                .await?;
            let credentials = parse_null_ready(read_command(stream).await?)?;
            return Ok(Opened {
                greeting,
                metadata: credentials.metadata,
                cipher: None,
            });
        };

        let (greeted, hello) = client::hello(own, server)?;
        likely_cause = "its public key differs from the one that this side uses";
        stream.write_all(&command(&hello)).await?;
        let welcome = read_command(stream).await?;
        let (mut cipher, initiate) = greeted.initiate(&welcome, metadata)?;
        likely_cause = "it does not accept the key of this side";
        stream.write_all(&command(&initiate)).await?;

        let ready = check_refusal(read_command(stream).await?)?;
        let metadata = client::ready(&mut cipher, &ready)?;
        Ok(Opened {
            greeting,
            metadata,
            cipher: Some(cipher),
        })
    };

    let opened = opened.await;
    match opened {
        Err(HandshakeError::Io(error))
            if matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof) =>
        {
            Err(HandshakeError::Closed(likely_cause))
        }
        result => result,
    }
}

/// The first two commands of the mechanism PLAIN (RFC 24).
async fn log_in(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    login: [&str; 2],
) -> Result<(), HandshakeError> {
    let mut hello = b"\x05HELLO".to_vec();
    for text in login {
        hello.push(u8::try_from(text.len()).map_err(|_| HandshakeError::Malformed)?);
        hello.extend_from_slice(text.as_bytes());
    }
    stream.write_all(&command(&hello)).await?;
    let welcome = check_refusal(read_command(stream).await?)?;
    match &welcome[..] {
        b"\x07WELCOME" => Ok(()),
        // libzmq garbles the name of this ERROR command.
        _ => Err(HandshakeError::Refused(
            "wrong user name or password".into(),
        )),
    }
}
