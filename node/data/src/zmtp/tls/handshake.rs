//! Carries the TLS handshake of rustls over a stream, and takes its keys. The settings of both
//! ends need `enable_secret_extraction`.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::rustls::client::UnbufferedClientConnection;
use tokio_rustls::rustls::server::UnbufferedServerConnection;
use tokio_rustls::rustls::unbuffered::{
    ConnectionState, UnbufferedConnectionCommon as Connection, UnbufferedStatus,
};
use tokio_rustls::rustls::{ClientConfig, CommonState, Error, ServerConfig};

use super::Records;
use super::keys::{Keys, Schedule};
use super::record::{HEADER_BYTES, MAX_RECORD_BYTES, invalid, record_bytes};

/// The limit for incomplete messages. A whole handshake between nodes has less than 1 KiB.
const MAX_WAITING_BYTES: usize = 64 << 10;

/// Does the dialer's handshake. Also returns the peer's identity, as `identify` finds it.
pub(crate) async fn connect<T>(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    config: Arc<ClientConfig>,
    identify: impl FnOnce(&CommonState) -> Result<T, Error>,
) -> io::Result<(Records, T)> {
    // With an address, no name is sent.
    let name = Ipv4Addr::UNSPECIFIED.into();
    let mut client = UnbufferedClientConnection::new(config, name).map_err(invalid)?;
    complete(stream, &mut *client, |it, bytes| {
        it.process_tls_records(bytes)
    })
    .await?;
    let peer = identify(&client).map_err(invalid)?;
    let (secrets, rest) = client.dangerous_into_kernel_connection().map_err(invalid)?;
    let keys = Keys::new(secrets, Schedule::Client(rest))?;
    Ok((Records::new(keys), peer))
}

/// Like [`connect`], for the acceptor.
pub(crate) async fn accept<T>(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    config: Arc<ServerConfig>,
    identify: impl FnOnce(&CommonState) -> Result<T, Error>,
) -> io::Result<(Records, T)> {
    let mut server = UnbufferedServerConnection::new(config).map_err(invalid)?;
    complete(stream, &mut *server, |it, bytes| {
        it.process_tls_records(bytes)
    })
    .await?;
    let peer = identify(&server).map_err(invalid)?;
    let (secrets, rest) = server.dangerous_into_kernel_connection().map_err(invalid)?;
    let keys = Keys::new(secrets, Schedule::Server(rest))?;
    Ok((Records::new(keys), peer))
}

/// Clients and servers of rustls both have `process_tls_records`, but no common trait.
type Process<Side> =
    for<'c, 'i> fn(&'c mut Connection<Side>, &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Side>;

async fn complete<Side>(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    connection: &mut Connection<Side>,
    process: Process<Side>,
) -> io::Result<()> {
    let mut exchange = Exchange::default();
    while connection.is_handshaking() || connection.wants_write() {
        match exchange.step(connection, process) {
            Ok(Next::Read) if connection.is_handshaking() => {
                exchange.write(stream).await?;
                exchange.read(stream).await?;
            }
            Ok(_) => {}
            Err(error) => {
                // An alert tells the peer why the handshake has failed.
                while connection.wants_write() && exchange.step(connection, process).is_ok() {}
                let _ = exchange.write(stream).await;
                return Err(error);
            }
        }
    }
    exchange.write(stream).await
}

/// The bytes between rustls and the stream.
///
/// Invariant: no read passes the end of a record, so data after the handshake stays in the stream.
#[derive(Default)]
struct Exchange {
    incoming: Vec<u8>,
    /// How many bytes the last record in `incoming` lacks.
    missing: usize,
    outgoing: Vec<u8>,
}

enum Next {
    Step,
    Read,
}

impl Exchange {
    fn step<Side>(
        &mut self,
        connection: &mut Connection<Side>,
        process: Process<Side>,
    ) -> io::Result<Next> {
        let UnbufferedStatus { discard, state } = process(connection, &mut self.incoming);
        let next = state.map_err(invalid).and_then(|state| match state {
            ConnectionState::EncodeTlsData(mut data) => {
                let mut record = vec![0; MAX_RECORD_BYTES];
                let length = data.encode(&mut record).map_err(invalid)?;
                self.outgoing.extend_from_slice(&record[..length]);
                Ok(Next::Step)
            }
            ConnectionState::TransmitTlsData(data) => {
                data.done();
                Ok(Next::Step)
            }
            ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => Ok(Next::Read),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        });
        self.incoming.drain(..discard);
        next
    }

    /// Reads a header or the rest of its record. So rustls refuses a bad header at once.
    async fn read(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
        let start = self.incoming.len();
        if start > MAX_WAITING_BYTES {
            return Err(invalid("a message of the TLS handshake is too long"));
        }
        if self.missing == 0 {
            let mut header = [0; HEADER_BYTES];
            stream.read_exact(&mut header).await?;
            self.incoming.extend(header);
            self.missing = record_bytes(&header)? - HEADER_BYTES;
        } else {
            self.incoming.resize(start + self.missing, 0);
            self.missing -= stream.read_exact(&mut self.incoming[start..]).await?;
        }
        Ok(())
    }

    async fn write(&mut self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        stream.write_all(&std::mem::take(&mut self.outgoing)).await
    }
}
