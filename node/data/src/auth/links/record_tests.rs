//! Tests the records of links against those of rustls.

use std::collections::VecDeque;
use std::io::ErrorKind::{InvalidData, WouldBlock};
use std::io::{Read, Write};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio_rustls::rustls::{Connection, SupportedCipherSuite};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;

/// The bytes that a record adds to its data, and those of a key update.
const OVERHEAD: usize = 22;
const UPDATE_BYTES: usize = OVERHEAD + 5;

fn tls(seeds: &[u8]) -> LinkTls {
    let keys = seeds.iter().map(|seed| KeyPair::of_secret([*seed; 32]));
    LinkTls::new(&Vec::from_iter(keys)).unwrap()
}

fn name() -> ServerName<'static> {
    std::net::Ipv4Addr::LOCALHOST.into()
}

/// A dialer of ours, and an acceptor of rustls that has only this cipher.
async fn dialed(suite: SupportedCipherSuite) -> (Records, Connection) {
    let (tls, (one, other)) = (tls(&[1]), duplex(1 << 16));
    let mut provider = Tls::provider();
    Arc::make_mut(&mut provider).cipher_suites = vec![suite];
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .unwrap()
        .with_client_cert_verifier(tls.members.clone())
        .with_cert_resolver(tls.server.cert_resolver.clone());
    config.send_tls13_tickets = 0;
    let accepting = TlsAcceptor::from(Arc::new(config)).accept(other);
    let (own, peer) = tokio::join!(tls.connect(one), accepting);
    (own.unwrap().records, peer.unwrap().into_inner().1.into())
}

/// An acceptor of ours, and a dialer of rustls. Data arrives with the end of the handshake.
async fn accepted() -> (Records, Connection) {
    let (tls, (one, other)) = (tls(&[1]), duplex(1 << 16));
    let dialing = async {
        let connector = TlsConnector::from(tls.client.clone());
        let mut peer = connector.connect(name(), other).await.unwrap();
        peer.write_all(b"hello").await.unwrap();
        peer.into_inner().1.into()
    };
    let (own, peer) = tokio::join!(tls.accept(one), dialing);
    let (mut own, mut wire) = (own.unwrap(), Vec::new());
    own.stream.read_to_end(&mut wire).await.unwrap();
    assert_eq!(receive(&mut own.records, &wire, 99, 99).unwrap(), b"hello");
    (own.records, peer)
}

async fn all_pairs() -> Vec<(Records, Connection)> {
    let (mut pairs, suites) = (
        vec![accepted().await],
        Tls::provider().cipher_suites.clone(),
    );
    for suite in suites.into_iter().filter(|it| it.tls13().is_some()) {
        pairs.push(dialed(suite).await);
    }
    pairs
}

fn sealed_by(peer: &mut Connection, data: &[u8]) -> Vec<u8> {
    let mut wire = Vec::new();
    peer.writer().write_all(data).unwrap();
    peer.write_tls(&mut wire).unwrap();
    wire
}

/// Decrypts bytes that arrive `step` at a time, into buffers with this much `room`.
fn receive(own: &mut Records, mut wire: &[u8], step: usize, room: usize) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    loop {
        let mut buffer = BytesMut::with_capacity(1 + room);
        buffer.extend_from_slice(b"x");
        let read = own.read(&mut buffer, |to| {
            let count = step.min(wire.len()).min(to.capacity() - to.len());
            to.extend_from_slice(wire.split_off(..count).unwrap());
            Ok(count)
        });
        assert_eq!((buffer[0], buffer.capacity()), (b'x', 1 + room));
        assert_eq!(buffer.len(), 1 + read.as_ref().unwrap_or(&0));
        match read {
            Ok(0) => return Ok(data),
            Err(error) if error.kind() != WouldBlock => return Err(error),
            _ => data.extend_from_slice(&buffer[1..]),
        }
    }
}

/// Sends data in short writes, and checks that rustls gets it. Returns the bytes on the wire.
fn send(own: &mut Records, peer: &mut Connection, data: &[u8]) -> usize {
    let mut out = VecDeque::from_iter(data.chunks(5000).map(Bytes::copy_from_slice));
    let (mut written, mut wire_bytes, mut received) = (0, 0, Vec::new());
    while written < data.len() {
        let write = |mut bytes: &[u8]| peer.read_tls(&mut bytes).inspect(|it| wire_bytes += it);
        written += own.write(&mut out, write).unwrap();
        peer.process_new_packets().unwrap();
        let end = peer.reader().read_to_end(&mut received);
        assert_eq!(end.unwrap_err().kind(), WouldBlock);
    }
    assert!(received == data && written == data.len());
    wire_bytes
}

#[tokio::test]
async fn data_passes_both_ways_with_each_cipher_wherever_reads_and_buffers_end() {
    let data = Vec::from_iter((0..300_000).map(|it| (it % 251) as u8));
    for (mut own, mut peer) in all_pairs().await {
        send(&mut own, &mut peer, &data);
        for step in [1400, 16_406, 16_409, usize::MAX] {
            for room in [100, 16_644, 16_645, 1 << 16] {
                let parts = [&data[..40_000], &[0; 3], &data[..700]];
                let wire = parts.map(|it| sealed_by(&mut peer, it)).concat();
                assert!(receive(&mut own, &wire, step, room).unwrap() == parts.concat());
            }
        }
    }
}

#[tokio::test]
async fn a_key_is_updated_at_its_limit_and_when_the_peer_asks() {
    for (mut own, mut peer) in all_pairs().await {
        let updates = (0..40).filter(|_| send(&mut own, &mut peer, b"a") > 1 + OVERHEAD);
        assert_eq!(Vec::from_iter(updates), [16, 32]);
        let mut wire = sealed_by(&mut peer, b"old");
        peer.refresh_traffic_keys().unwrap();
        wire.extend(sealed_by(&mut peer, b"new"));
        assert_eq!(receive(&mut own, &wire, 999, 999).unwrap(), b"oldnew");
        let added = [b"a", b"b"].map(|it| send(&mut own, &mut peer, it) - 1 - OVERHEAD);
        assert_eq!(added, [UPDATE_BYTES, 0]);
    }
}

#[tokio::test]
async fn a_changed_repeated_missing_or_malformed_record_ends_the_connection() {
    let faults: [fn(&mut Vec<u8>); 8] = [
        |wire| wire[0] ^= 1,
        |wire| wire[2] ^= 1,
        |wire| wire[3] = 0xff,
        |wire| wire[4] = 0,
        |wire| wire[5] ^= 1,
        |wire| wire[OVERHEAD] ^= 1,
        |wire| wire.extend_from_within(..),
        |wire| drop(wire.drain(..=OVERHEAD)),
    ];
    for fault in faults {
        let (mut own, mut peer) = accepted().await;
        let records = [b"a", b"b"].map(|it| sealed_by(&mut peer, it));
        let mut wire = records.concat();
        fault(&mut wire);
        for wire in [&wire, &records[1]] {
            let error = receive(&mut own, wire, 999, 1 << 16).unwrap_err();
            assert_eq!(error.kind(), InvalidData);
        }
    }
}

#[tokio::test]
async fn a_refused_dialer_gets_an_alert() {
    let (dialer, acceptor, (one, other)) = (tls(&[1, 2]), tls(&[2]), duplex(1 << 16));
    let (own, _) = tokio::join!(dialer.connect(one), acceptor.accept(other));
    let (mut own, mut wire) = (own.unwrap(), Vec::new());
    own.stream.read_to_end(&mut wire).await.unwrap();
    let error = receive(&mut own.records, &wire, 99, 99).unwrap_err();
    assert!(matches!(error.downcast(), Ok(Error::AlertReceived(_))));
}

#[tokio::test]
async fn a_malformed_or_endless_handshake_is_refused() {
    let start = b"\x16\x03\x03\x00\x04\x01\x00\xff\x00".to_vec();
    let endless = [start, b"\x16\x03\x03\x00\x01a".repeat(12_000)].concat();
    for wire in [&b"\x16junk"[..], b"\x16\x03\x03\x00\x00", &endless] {
        let stream = tokio::io::join(wire, tokio::io::sink());
        let error = tls(&[1]).accept(stream).await.err().unwrap();
        assert_eq!(error.kind(), InvalidData);
    }
}
