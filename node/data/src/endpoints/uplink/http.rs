//! Sends one HTTP request on a connection that then carries another protocol.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tungstenite::http::StatusCode;

use crate::text::printable;
use crate::zmtp::Io;

/// The limits of an answer's header. They leave room for the cookies of a gateway.
const MAX_HEADER_BYTES: usize = 8 << 10;
const MAX_FIELDS: usize = 100;

/// A field's value is cut to this length, because it can appear in the log.
const MAX_VALUE_BYTES: usize = 200;

/// The header of an answer.
pub(super) struct Answer {
    pub(super) status: StatusCode,
    fields: Vec<(String, String)>,
}

/// Why there is no answer. Each error text completes a sentence that begins with the name of the
/// server.
#[derive(Debug, thiserror::Error)]
pub(super) enum AskError {
    #[error("does not answer in time")]
    Timeout,
    #[error("does not speak HTTP")]
    NotHttp,
    #[error("answers with a header of over {MAX_HEADER_BYTES} bytes or {MAX_FIELDS} fields")]
    TooLarge,
    #[error("has closed the connection ({0})")]
    Closed(#[from] io::Error),
}

/// Sends a request, and reads nothing beyond the header of its final answer.
pub(super) async fn send_request(
    stream: &mut dyn Io,
    request: &str,
    time_limit: Duration,
) -> Result<Answer, AskError> {
    let answer = async {
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        let mut header = Vec::new();
        for _ in 0..MAX_HEADER_BYTES {
            header.push(stream.read_u8().await?);
            // Also parse after the first byte: it reveals most other protocols, which may never end
            // a line.
            if (header.len() == 1 || header.ends_with(b"\n"))
                && let Some(answer) = Answer::parse(&header)?
            {
                if !answer.is_interim() {
                    return Ok(answer);
                }
                header.clear();
            }
        }

        Err(AskError::TooLarge)
    };
    let answer = tokio::time::timeout(time_limit, answer).await;
    answer.unwrap_or(Err(AskError::Timeout))
}

impl Answer {
    /// Returns `None` if the header is incomplete.
    fn parse(header: &[u8]) -> Result<Option<Self>, AskError> {
        let mut fields = [httparse::EMPTY_HEADER; MAX_FIELDS];
        let mut response = httparse::Response::new(&mut fields);
        match response.parse(header) {
            Ok(httparse::Status::Complete(_)) => {}
            Ok(httparse::Status::Partial) => return Ok(None),
            Err(httparse::Error::TooManyHeaders) => return Err(AskError::TooLarge),
            Err(_) => return Err(AskError::NotHttp),
        }

        let status = response.code.and_then(|it| StatusCode::from_u16(it).ok());
        let fields = response.headers.iter().map(|field| {
            let value =
                String::from_utf8_lossy(&field.value[..field.value.len().min(MAX_VALUE_BYTES)]);
            (field.name.to_ascii_lowercase(), printable(&value))
        });
        Ok(Some(Self {
            status: status.ok_or(AskError::NotHttp)?,
            fields: fields.collect(),
        }))
    }

    /// Whether another answer follows, as after `100 Continue`.
    fn is_interim(&self) -> bool {
        self.status.is_informational() && self.status != StatusCode::SWITCHING_PROTOCOLS
    }

    /// The values of the fields with this lower-case name.
    pub(super) fn values(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.fields
            .iter()
            .filter(move |(field, _)| field == name)
            .map(|(_, value)| value.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTINUE: &str = "HTTP/1.1 100 Continue\r\n\r\n";

    async fn status_of(answers: &str) -> Result<u16, AskError> {
        let (mut edge, mut server) = tokio::io::duplex(1 << 20);
        server.write_all(answers.as_bytes()).await.unwrap();
        let answer = send_request(&mut edge, "GET", Duration::from_secs(60)).await?;
        Ok(answer.status.as_u16())
    }

    #[tokio::test]
    async fn interim_answers_are_skipped_within_the_limit_of_a_header() {
        for status in [101, 200, 407] {
            let answers = format!("{CONTINUE}{CONTINUE}HTTP/1.1 {status} Final\r\n\r\n");
            assert_eq!(status_of(&answers).await.unwrap(), status);
        }
        let endless = status_of(&CONTINUE.repeat(1000)).await;
        assert!(matches!(endless, Err(AskError::TooLarge)));
    }
}
