//! The handshake of the side that connects.

use std::io;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::{
    HandshakeError, Keys, Properties, Remote, command, null, read_command, read_greeting, refusal,
    socket_type_of, with,
};
use crate::zmtp::curve::cipher::Cipher;
use crate::zmtp::curve::client;
use crate::zmtp::greeting::{
    GREETING_BYTES, Mechanism, answers_pings, check_greeting, greeting, metadata,
};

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
pub(crate) async fn connect_with(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    own: &'static str,
    properties: &Properties<'_>,
    keys: Option<Keys>,
) -> Result<(Remote, Option<Cipher>, Vec<u8>), HandshakeError> {
    let (key, own) = (
        keys.as_ref().map(|it| it.server),
        with(metadata(own, None), properties),
    );
    let (greeting, metadata, cipher) = open(stream, &own, keys).await?;
    let (minor, _) = check_greeting(&greeting)?;
    let remote = Remote {
        minor,
        answers_pings: answers_pings(&greeting, minor),
        socket_type: socket_type_of(&metadata)?,
        identity: Vec::new(),
        username: None,
        key,
        server_key: None,
    };
    Ok((remote, cipher, metadata))
}

/// Opens a connection as a socket with this metadata. Returns the metadata of the server's socket.
pub(crate) async fn connect_as(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    metadata: &[u8],
    keys: Option<Keys>,
) -> Result<(Vec<u8>, Option<Cipher>), HandshakeError> {
    let (_, metadata, cipher) = open(stream, metadata, keys).await?;
    Ok((metadata, cipher))
}

async fn open(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    metadata: &[u8],
    keys: Option<Keys>,
) -> Result<([u8; GREETING_BYTES], Vec<u8>, Option<Cipher>), HandshakeError> {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    let mut likely = match &keys {
        Some(_) => "it uses no key",
        None => "its mesh has a key, which this side needs, too",
    };
    let opened = async {
        let mechanism = match keys {
            Some(_) => Mechanism::Curve,
            None => Mechanism::Null,
        };
        stream.write_all(&greeting(mechanism)).await?;
        let greeting = read_greeting(stream).await?;
        if check_greeting(&greeting)?.1 != mechanism {
            return Err(HandshakeError::Encryption);
        }
        let Some(Keys { own, server }) = keys else {
            let ready = command(&[b"\x05READY", metadata].concat());
            stream.write_all(&ready).await?;
            let credentials = null(read_command(stream).await?)?;
            return Ok((greeting, credentials.metadata, None));
        };
        let (greeted, hello) = client::hello(own, server)?;
        likely = "its public key differs from the one that this side uses";
        stream.write_all(&command(&hello)).await?;
        let welcome = read_command(stream).await?;
        let (mut cipher, initiate) = greeted.initiate(&welcome, metadata)?;
        likely = "it does not accept the key of this side";
        stream.write_all(&command(&initiate)).await?;
        let ready = refusal(read_command(stream).await?)?;
        let metadata = client::ready(&mut cipher, &ready)?;
        Ok((greeting, metadata, Some(cipher)))
    };
    let opened = opened.await;
    match opened {
        Err(HandshakeError::Io(error))
            if matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof) =>
        {
            Err(HandshakeError::Closed(likely))
        }
        result => result,
    }
}
