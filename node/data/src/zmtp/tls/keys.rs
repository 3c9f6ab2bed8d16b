//! The keys of both directions of a TLS connection, and their updates (RFC 8446, section 4.6.3).

use std::{fmt, io};

use bytes::{BufMut, BytesMut};
use tokio_rustls::rustls::ContentType::{Alert, ApplicationData, Handshake};
use tokio_rustls::rustls::client::ClientConnectionData;
use tokio_rustls::rustls::kernel::KernelConnection;
use tokio_rustls::rustls::server::ServerConnectionData;
use tokio_rustls::rustls::{Error, ExtractedSecrets};

use super::record::{RecordKey, invalid};

/// AES-GCM is safe for 2^24.5 records with one key (RFC 8446, section 5.5). Unit tests reach the
/// lower limit.
const RECORDS_PER_KEY: u64 = if cfg!(test) { 16 } else { 1 << 24 };

/// The two forms of the message KeyUpdate. The second asks the receiver to update its key, too.
const UPDATE: &[u8] = &[24, 0, 0, 1, 0];
const UPDATE_BOTH: &[u8] = &[24, 0, 0, 1, 1];

/// The alert for an orderly end.
const CLOSE_NOTIFY: u8 = 0;

/// Invariant: no key encrypts more than [`RECORDS_PER_KEY`] records of data.
pub(super) struct Keys {
    schedule: Schedule,
    sending: RecordKey,
    receiving: RecordKey,
    /// Whether the peer has asked for a new sending key.
    is_update_requested: bool,
}

/// The state of rustls that derives the next keys.
pub(super) enum Schedule {
    Client(KernelConnection<ClientConnectionData>),
    Server(KernelConnection<ServerConnectionData>),
}

impl Keys {
    pub(super) fn new(secrets: ExtractedSecrets, schedule: Schedule) -> io::Result<Self> {
        Ok(Self {
            schedule,
            sending: RecordKey::new(secrets.tx)?,
            receiving: RecordKey::new(secrets.rx)?,
            is_update_requested: false,
        })
    }

    /// Appends a record with the data that `fill` appends. A key update precedes it when due.
    pub(super) fn seal(
        &mut self,
        out: &mut BytesMut,
        fill: impl FnOnce(&mut BytesMut),
    ) -> io::Result<()> {
        if self.is_update_requested || self.sending.records() >= RECORDS_PER_KEY {
            self.sending.seal(Handshake, out, |it| it.put_slice(UPDATE));
            self.sending = self.schedule.next_sending()?;
            self.is_update_requested = false;
        }
        self.sending.seal(ApplicationData, out, fill);
        Ok(())
    }

    /// Decrypts the record in `place[start..]` to the start of `place`. Returns the length of its
    /// data, which is 0 for a key update.
    pub(super) fn open(&mut self, place: &mut [u8], start: usize) -> io::Result<usize> {
        match self.receiving.open(place, start)? {
            (ApplicationData, data) => Ok(data.len()),
            (Handshake, message @ (UPDATE | UPDATE_BOTH)) => {
                self.is_update_requested |= message == UPDATE_BOTH;
                self.receiving = self.schedule.next_receiving()?;
                Ok(0)
            }
            (Alert, [_, CLOSE_NOTIFY]) => Err(io::ErrorKind::UnexpectedEof.into()),
            (Alert, &[_, alert]) => Err(invalid(Error::AlertReceived(alert.into()))),
            (kind, _) => Err(invalid(format!("unexpected TLS record: {kind:?}"))),
        }
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}

impl Schedule {
    fn next_sending(&mut self) -> io::Result<RecordKey> {
        let secrets = match self {
            Self::Client(it) => it.update_tx_secret(),
            Self::Server(it) => it.update_tx_secret(),
        };
        RecordKey::new(secrets.map_err(invalid)?)
    }

    fn next_receiving(&mut self) -> io::Result<RecordKey> {
        let secrets = match self {
            Self::Client(it) => it.update_rx_secret(),
            Self::Server(it) => it.update_rx_secret(),
        };
        RecordKey::new(secrets.map_err(invalid)?)
    }
}
