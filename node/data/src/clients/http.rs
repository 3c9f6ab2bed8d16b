//! Passes HTTP connections to the control thread once their request has arrived. So a connection
//! that sends nothing takes none of that thread's slots, and health probes need no slot at all.

use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::error::TrySendError;

use crate::driver::{Driver, HEADER_BYTES, HEADER_TIMEOUT, HttpConnection, HttpPermit};
use crate::zmtp::CloseReason;

/// The longest pause between two peeks at an incomplete header. Polling is necessary because a
/// socket with unread bytes stays readable, and so cannot signal that more have arrived.
const LAST_PAUSE: Duration = Duration::from_millis(250);

/// What an HTTP connection asks for first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// `/livez` or `/readyz`.
    Probe,
    /// TLS, which hides the request.
    Tls,
    Other,
}

/// Waits for the header of the first request, and leaves it unread.
pub(super) async fn await_request(stream: &TcpStream) -> Result<Purpose, CloseReason> {
    let arrived = async {
        let mut pause = Duration::from_millis(1);
        loop {
            if let Some(purpose) = peek_purpose(stream).await? {
                return Ok(purpose);
            }
            tokio::time::sleep(pause).await;
            pause = LAST_PAUSE.min(2 * pause);
        }
    };
    let arrived = tokio::time::timeout(HEADER_TIMEOUT, arrived).await;
    arrived.unwrap_or(Err(CloseReason::BadHttp))
}

async fn peek_purpose(stream: &TcpStream) -> Result<Option<Purpose>, CloseReason> {
    let ready = stream.ready(tokio::io::Interest::READABLE).await?;
    let mut header = vec![0; HEADER_BYTES];
    let count = stream.peek(&mut header).await?;
    let can_grow = !ready.is_read_closed() && count < HEADER_BYTES;
    match purpose_of(&header[..count]) {
        Some(purpose) => Ok(Some(purpose)),
        None if can_grow => Ok(None),
        None => Ok(Some(Purpose::Other)),
    }
}

/// Returns `None` if the header is incomplete. An invalid header counts as `Other`, and the HTTP
/// server refuses it.
fn purpose_of(header: &[u8]) -> Option<Purpose> {
    let mut lines = header
        .split_inclusive(|byte| *byte == b'\n')
        .filter_map(|line| line.strip_suffix(b"\n").map(<[u8]>::trim_ascii_end));
    let words: Vec<&[u8]> = lines.next()?.split(|byte| *byte == b' ').collect();
    let purpose = match words[..] {
        [b"GET" | b"HEAD", target, _] if is_probe(target) => Purpose::Probe,
        [_, _, b"HTTP/1.0" | b"HTTP/1.1"] => Purpose::Other,
        _ => return Some(Purpose::Other),
    };
    lines.any(<[u8]>::is_empty).then_some(purpose)
}

fn is_probe(target: &[u8]) -> bool {
    let path = target.split(|byte| *byte == b'?').next();
    matches!(path, Some(b"/livez" | b"/readyz"))
}

/// Hands a connection to the control thread. If the connection has no permit, it gets one of the
/// permits that are reserved for HTTP.
pub(super) fn hand_over(
    driver: &Driver,
    stream: TcpStream,
    purpose: Purpose,
    permit: Option<OwnedSemaphorePermit>,
) -> Result<(), CloseReason> {
    let stream = stream.into_std()?;
    if purpose == Purpose::Probe {
        return driver.http.probes.try_send(stream).map_err(refusal);
    }
    let connection = HttpConnection {
        stream,
        permit: HttpPermit::new(driver, permit).ok_or(CloseReason::TooManyConnections)?,
        is_tls: purpose == Purpose::Tls,
    };
    driver.http.others.try_send(connection).map_err(refusal)
}

fn refusal<T>(error: TrySendError<T>) -> CloseReason {
    match error {
        TrySendError::Full(_) => CloseReason::TooManyConnections,
        TrySendError::Closed(_) => CloseReason::Leaving,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_a_purpose_when_its_header_is_complete_or_invalid() {
        for (header, purpose) in [
            (
                "GET /livez HTTP/1.1\r\nHost: a\r\n\r\n",
                Some(Purpose::Probe),
            ),
            ("HEAD /readyz?verbose HTTP/1.0\n\n", Some(Purpose::Probe)),
            ("GET /livez2 HTTP/1.1\r\n\r\n", Some(Purpose::Other)),
            ("POST /livez HTTP/1.1\r\n\r\n", Some(Purpose::Other)),
            ("PING\r\n", Some(Purpose::Other)),
            ("GET /livez HTTP/1.1\r\nHost: a\r\n", None),
            ("GET /metrics HTTP/1.1\r\nHo", None),
            ("GET /li", None),
        ] {
            assert_eq!(purpose_of(header.as_bytes()), purpose, "{header:?}");
        }
    }
}
