//! Heartbeats on a ZMTP 3.1 connection (RFC 37, "Connection Heartbeating").

use std::time::Duration;

use crate::frames::{command_parts, put_command};

/// The maximum length of the context that a PONG repeats.
const CONTEXT_BYTES: usize = 16;

/// Builds a PING. Its receiver may close the connection if nothing more arrives for this long; zero
/// means no limit. Clients only get zero: libzmq computes the time in 16 bits (its issue 4226), and
/// would close connections on which the node is only slow, and drop all waiting data.
pub fn ping(time_to_live: Duration) -> Vec<u8> {
    let tenths = u16::try_from(time_to_live.as_millis() / 100).unwrap_or(u16::MAX);
    let mut out = Vec::new();
    put_command(&mut out, "PING", &tenths.to_be_bytes());
    out
}

/// A PING with this many bytes of context, which tests whether a path carries full packets.
pub fn padded_ping(bytes: usize) -> Vec<u8> {
    let mut out = Vec::new();
    put_command(&mut out, "PING", &vec![0; 2 + bytes]);
    out
}

/// A PING for a client, whose PONG repeats this number.
pub fn numbered_ping(number: u64) -> Vec<u8> {
    let mut out = Vec::new();
    put_command(
        &mut out,
        "PING",
        &[&[0, 0][..], &number.to_be_bytes()].concat(),
    );
    out
}

/// PONGs that fill libzmq's read buffer of 8 KiB, so that it never reads a PING together with the
/// messages before them.
///
/// libzmq keeps the rest of a read while the program's queue is full. If the connection breaks
/// meanwhile, a PING in that rest aborts the program (`Assertion failed: !_io_error`). The PONGs
/// are short, because `ZMQ_MAXMSGSIZE` applies to commands, too.
pub fn spacer() -> Vec<u8> {
    let mut out = Vec::new();
    while out.len() < 8 << 10 {
        put_command(&mut out, "PONG", &[0; 200]);
    }
    out
}

/// The number in the body of a command, if it answers such a PING.
pub fn pong_number(body: &[u8]) -> Option<u64> {
    match command_parts(body)? {
        (b"PONG", context) => context.try_into().ok().map(u64::from_be_bytes),
        _ => None,
    }
}

/// The answer to a PING with these data: its context, without the time to live.
pub fn pong(ping_data: &[u8]) -> Vec<u8> {
    let context = ping_data.get(2..).unwrap_or_default();
    let mut out = Vec::new();
    put_command(
        &mut out,
        "PONG",
        &context[..context.len().min(CONTEXT_BYTES)],
    );
    out
}

/// A worker that leaves this many PINGs unanswered has stopped. Counting PINGs is safer than a
/// timeout: a paused node sends no PINGs, and reads the answers when it resumes.
const UNANSWERED: u32 = 3;

/// PINGs that a worker has not answered.
#[derive(Clone, Debug, Default)]
pub struct Pulse {
    unanswered: u32,
}

impl Pulse {
    /// The worker has sent something.
    pub fn heard(&mut self) {
        self.unanswered = 0;
    }

    /// A PING was sent, or had to wait because the worker does not read.
    pub fn asked(&mut self) {
        self.unanswered += 1;
    }

    /// Whether the worker has stopped.
    pub fn has_stopped(&self) -> bool {
        self.unanswered >= UNANSWERED
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_has_stopped_after_three_unanswered_pings_in_a_row() {
        let mut pulse = Pulse::default();
        for _ in 0..10 {
            pulse.asked();
            pulse.asked();
            assert!(!pulse.has_stopped());
            pulse.heard();
        }
        (0..3).for_each(|_| pulse.asked());
        assert!(pulse.has_stopped());
    }

    #[test]
    fn a_pong_repeats_the_context_of_its_ping() {
        assert_eq!(ping(Duration::from_secs(30)), b"\x04\x07\x04PING\x01\x2c");
        assert_eq!(pong(b"\x01\x2cabc"), b"\x04\x08\x04PONGabc");
        assert_eq!(pong(b"\x01"), b"\x04\x05\x04PONG");
        assert_eq!(pong(&[7; 99]).len(), 2 + 5 + CONTEXT_BYTES);
    }
}
