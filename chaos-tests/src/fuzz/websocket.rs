//! The frames of a WebSocket client. The result must not depend on how the bytes arrive, and each
//! message must keep its limit and its announced length.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use tokio::io::AsyncReadExt;
use zmesh_node::zmtp::websocket::{End, Incoming, Piece};

use crate::live::web::frame_head;

const LIMIT: usize = 300;

/// Reads a connection whole, and cut at several positions.
pub fn run(bytes: &[u8]) {
    let whole = read(bytes, &[]);
    for at in (0..bytes.len()).step_by(1 + bytes.len() / 24) {
        assert_eq!(read(&bytes[..at], &bytes[at..]), whole, "cut at {at}");
    }
}

/// The complete messages and the control frames, and why no more came.
fn read(first: &[u8], second: &[u8]) -> (Vec<Piece>, End) {
    let mut incoming = Incoming::new(first.chain(second), LIMIT);
    let (mut all, mut message, mut announced) = (Vec::new(), Vec::new(), None);
    loop {
        match pin!(incoming.next()).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(Piece::Data { bytes, left })) => {
                message.extend_from_slice(&bytes);
                let length = left.map(|it| message.len() + it);
                assert!(length.unwrap_or(message.len()) <= LIMIT);
                assert!(announced.is_none() || announced == length);
                announced = length.filter(|_| left != Some(0));
                if left == Some(0) {
                    let bytes = std::mem::take(&mut message).into();
                    all.push(Piece::Data { bytes, left });
                }
            }
            Poll::Ready(Ok(control)) => {
                assert_eq!(announced, None, "a control frame is within a data frame");
                all.push(control);
            }
            Poll::Ready(Err(end)) => return (all, end),
            Poll::Pending => panic!("all bytes have arrived"),
        }
    }
}

/// Whole and fragmented messages, with control frames between them.
pub fn examples() -> Vec<Vec<u8>> {
    let frame = |(first, length)| [frame_head(first, length), vec![1; length]].concat();
    vec![
        [(0x82, 1), (0x82, 200), (0x88, 2)].map(frame).concat(),
        [(0x02, 0), (0x89, 3), (0x00, 130), (0x8a, 0), (0x80, 5)]
            .map(frame)
            .concat(),
    ]
}
