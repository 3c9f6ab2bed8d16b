//! Tests that data passes through a link's TLS records, however sockets and buffers split it.

use std::collections::VecDeque;
use std::io::ErrorKind::{InvalidData, WouldBlock};
use std::io::{Read, Write};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, duplex};

use super::*;
use crate::zmtp::tls::Records;

/// The bytes that a record adds to its data.
const OVERHEAD: usize = 22;

fn tls(seeds: &[u8]) -> LinkTls {
    let keys = seeds.iter().map(|seed| KeyPair::of_secret([*seed; 32]));
    LinkTls::new(&Vec::from_iter(keys)).unwrap()
}

/// The acceptor's records, and the dialer's connection.
async fn pair() -> (Records, Connection) {
    let tls = tls(&[1]);
    let (one, other) = duplex(1 << 16);
    let (own, peer) = tokio::join!(tls.accept(one), tls.connect(other));
    let own = Records::new(own.unwrap().connection);
    (own, peer.unwrap().connection)
}

fn sealed_by(peer: &mut Connection, data: &[u8]) -> Vec<u8> {
    let mut wire = Vec::new();
    peer.writer().write_all(data).unwrap();
    peer.write_tls(&mut wire).unwrap();
    wire
}

/// Decrypts `wire`, which arrives `step` bytes at a time, into buffers with `room` free bytes.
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

        match read {
            Ok(0) => return Ok(data),
            Ok(count) => assert_eq!(buffer.len(), 1 + count),
            Err(error) if error.kind() == WouldBlock => assert_eq!(buffer.len(), 1),
            Err(error) => return Err(error),
        }
        data.extend_from_slice(&buffer[1..]);
    }
}

/// Sends data through a socket that accepts only short writes, and checks that the peer gets it.
fn send(own: &mut Records, peer: &mut Connection, data: &[u8]) {
    let mut out = VecDeque::from_iter(data.chunks(5000).map(Bytes::copy_from_slice));
    let mut written = 0;
    let mut received = Vec::new();
    while written < data.len() {
        let mut wire = [0; 3000];
        let mut socket = &mut wire[..];
        written += own.write(&mut out, &mut socket).unwrap();
        let length = 3000 - socket.len();

        let mut arrived = &wire[..length];
        while !arrived.is_empty() {
            peer.read_tls(&mut arrived).unwrap();
            peer.process_new_packets().unwrap();
        }
        let end = peer.reader().read_to_end(&mut received);
        assert_eq!(end.unwrap_err().kind(), WouldBlock);
    }
    assert!(received == data && written == data.len());
}

#[tokio::test]
async fn data_passes_both_ways_wherever_reads_and_buffers_end() {
    let data = Vec::from_iter((0..300_000).map(|it| (it % 251) as u8));
    let (mut own, mut peer) = pair().await;
    send(&mut own, &mut peer, &data);
    for step in [1400, 16_406, 16_409, usize::MAX] {
        for room in [100, 16_384, 1 << 16] {
            let parts = [&data[..40_000], &[0; 3], &data[..700]];
            let wire = parts.map(|it| sealed_by(&mut peer, it)).concat();
            assert!(receive(&mut own, &wire, step, room).unwrap() == parts.concat());
        }
    }
}

#[tokio::test]
async fn idle_links_share_one_read_buffer() {
    // An unusual capacity marks the buffer. Its address would prove nothing, because the allocator
    // can give a freed address to a new buffer.
    const MARK_BYTES: usize = 4 << 20;
    let mut links = [pair().await, pair().await];
    let mut is_marked = Vec::new();

    for (turn, index) in [0, 1, 0].into_iter().enumerate() {
        let (own, peer) = &mut links[index];
        let wire = sealed_by(peer, b"hello");
        let mut data = BytesMut::with_capacity(100);
        let read = own.read(&mut data, |buffer| {
            is_marked.push(buffer.capacity() >= MARK_BYTES);
            if turn == 0 {
                buffer.reserve(2 * MARK_BYTES);
            }
            buffer.extend_from_slice(&wire);
            Ok(wire.len())
        });
        assert_eq!(read.unwrap(), 5);
        assert_eq!(&data[..], b"hello");
    }
    assert_eq!(is_marked, [false, true, true]);
}

#[tokio::test]
async fn a_link_goes_on_after_the_peer_has_updated_its_key() {
    let (mut own, mut peer) = pair().await;
    let mut wire = sealed_by(&mut peer, b"old");
    peer.refresh_traffic_keys().unwrap();
    wire.extend(sealed_by(&mut peer, b"new"));
    assert_eq!(receive(&mut own, &wire, 999, 999).unwrap(), b"oldnew");
    send(&mut own, &mut peer, b"answer");
}

#[tokio::test]
async fn a_changed_repeated_or_missing_record_ends_the_connection() {
    let faults: [fn(&mut Vec<u8>); 4] = [
        |wire| wire[5] ^= 1,
        |wire| wire[OVERHEAD] ^= 1,
        |wire| wire.extend_from_within(..),
        |wire| drop(wire.drain(..=OVERHEAD)),
    ];
    for fault in faults {
        let (mut own, mut peer) = pair().await;
        let mut wire = [b"a", b"b"].map(|it| sealed_by(&mut peer, it)).concat();
        fault(&mut wire);
        let error = receive(&mut own, &wire, 999, 1 << 16).unwrap_err();
        assert_eq!(error.kind(), InvalidData);
    }
}

#[tokio::test]
async fn a_refused_dialer_gets_an_alert() {
    let dialer = tls(&[1, 2]);
    let acceptor = tls(&[2]);
    let (one, other) = duplex(1 << 16);
    let (own, _) = tokio::join!(dialer.connect(one), acceptor.accept(other));
    let mut own = own.unwrap();
    let mut wire = Vec::new();
    own.stream.read_to_end(&mut wire).await.unwrap();

    let error = receive(&mut Records::new(own.connection), &wire, 99, 99).unwrap_err();
    assert!(matches!(error.downcast(), Ok(Error::AlertReceived(_))));
}
