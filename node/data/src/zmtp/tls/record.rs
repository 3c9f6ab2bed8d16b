//! Encrypts and decrypts single records of TLS 1.3 in place (RFC 8446, section 5.2).

use std::io;

use bytes::{BufMut, BytesMut};
use ring::aead::{self, Aad, LessSafeKey, MAX_TAG_LEN, UnboundKey};
use tokio_rustls::rustls::crypto::cipher::{Iv, Nonce, make_tls13_aad};
use tokio_rustls::rustls::{ConnectionTrafficSecrets as Secrets, ContentType, Error};

/// The sizes that the RFC sets for a record's header, its content, and all of it.
pub(super) const HEADER_BYTES: usize = 5;
pub(super) const MAX_CONTENT_BYTES: usize = 1 << 14;
pub(super) const MAX_RECORD_BYTES: usize = HEADER_BYTES + MAX_CONTENT_BYTES + 256;

/// The key for one direction of a connection.
///
/// Invariant: each record takes the next sequence number, so no nonce is used twice.
pub(super) struct RecordKey {
    key: LessSafeKey,
    iv: Iv,
    sequence: u64,
}

impl RecordKey {
    /// Takes the next sequence number and the secrets, as rustls returns them.
    pub(super) fn new((sequence, secrets): (u64, Secrets)) -> io::Result<Self> {
        let (algorithm, key, iv) = match secrets {
            Secrets::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            Secrets::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            Secrets::Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv),
            _ => return Err(invalid("TLS has chosen an unknown cipher")),
        };
        let key = UnboundKey::new(algorithm, key.as_ref());
        let key = LessSafeKey::new(key.expect("rustls has derived the key for this cipher"));
        Ok(Self { key, iv, sequence })
    }

    /// How many records have used this key.
    pub(super) fn records(&self) -> u64 {
        self.sequence
    }

    /// Appends a record to `out`. `fill` appends its content, of at most [`MAX_CONTENT_BYTES`].
    pub(super) fn seal(
        &mut self,
        kind: ContentType,
        out: &mut BytesMut,
        fill: impl FnOnce(&mut BytesMut),
    ) {
        let (start, nonce) = (out.len(), self.next_nonce());
        out.put_bytes(0, HEADER_BYTES);
        fill(out);
        out.put_u8(kind.into());
        let (header, body) = out[start..].split_at_mut(HEADER_BYTES);
        header.copy_from_slice(&make_tls13_aad(body.len() + MAX_TAG_LEN));
        let header = Aad::from(header);
        let tag = self.key.seal_in_place_separate_tag(nonce, header, body);
        out.put_slice(tag.expect("the cipher takes gigabytes").as_ref());
    }

    /// Decrypts the whole record in `place[start..]`, and returns its kind and its content. The
    /// cipher writes the content to the start of `place`, which closes the gap between records.
    pub(super) fn open<'a>(
        &mut self,
        place: &'a mut [u8],
        start: usize,
    ) -> io::Result<(ContentType, &'a [u8])> {
        let header: [u8; HEADER_BYTES] = std::array::from_fn(|at| place[start + at]);
        let (nonce, body) = (self.next_nonce(), start + HEADER_BYTES..);
        let padded = self.key.open_within(nonce, Aad::from(header), place, body);
        let padded = padded.map_err(|_| invalid(Error::DecryptError))?;
        let end = padded.iter().rposition(|it| *it != 0);
        let end = end.ok_or_else(|| invalid("a TLS record has no content type"))?;
        Ok((padded[end].into(), &padded[..end]))
    }

    fn next_nonce(&mut self) -> aead::Nonce {
        let nonce = Nonce::new(&self.iv, self.sequence);
        self.sequence += 1;
        aead::Nonce::assume_unique_for_key(nonce.0)
    }
}

/// The length of a record, including this header.
pub(super) fn record_bytes(&[.., high, low]: &[u8; HEADER_BYTES]) -> io::Result<usize> {
    match HEADER_BYTES + usize::from(u16::from_be_bytes([high, low])) {
        bytes @ ..=MAX_RECORD_BYTES => Ok(bytes),
        _ => Err(invalid(Error::PeerSentOversizedRecord)),
    }
}

pub(super) fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
