//! The errors of the client and of the mesh.

use zmesh_handshake::printable;

use crate::Frames;

/// The first frame of an error.
pub(crate) const ERROR: &[u8] = b"$zmesh.error";

/// The result of an operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {text}")]
pub struct Error {
    code: String,
    text: String,
    id: Option<String>,
}

/// The kinds of errors. Most are error codes of the mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The message is invalid or over the limits.
    BadRequest,
    /// The client lacks the permission.
    Denied,
    /// A limit is reached, or the node is about to stop.
    Busy,
    /// The service has no worker.
    NoWorker,
    /// The worker was lost. It may have executed the request.
    WorkerLost,
    /// The worker has reported a failure.
    Failed,
    /// No answer has arrived in time. The operation may still take effect.
    Timeout,
    /// The connection has ended. The operation may have taken effect.
    NodeLost,
    /// The nodes refuse the client's keys, or require a key.
    WrongKey,
    /// An address, a name or a key file is invalid.
    BadOption,
    /// The client is closed, or its runtime has ended.
    Closed,
    /// Another code: see [`Error::code`].
    Other,
}

const CODES: [(ErrorKind, &str); 11] = [
    (ErrorKind::BadRequest, "bad_request"),
    (ErrorKind::Denied, "denied"),
    (ErrorKind::Busy, "busy"),
    (ErrorKind::NoWorker, "no_worker"),
    (ErrorKind::WorkerLost, "worker_lost"),
    (ErrorKind::Failed, "failed"),
    (ErrorKind::Timeout, "timeout"),
    (ErrorKind::NodeLost, "node_lost"),
    (ErrorKind::WrongKey, "wrong_key"),
    (ErrorKind::BadOption, "bad_option"),
    (ErrorKind::Closed, "closed"),
];

impl ErrorKind {
    pub(crate) fn because(self, text: impl Into<String>) -> Error {
        let code = CODES.iter().find(|(kind, _)| *kind == self);
        Error {
            code: code.map_or("error", |(_, code)| *code).into(),
            text: text.into(),
            id: None,
        }
    }
}

impl Error {
    /// The kind of the error, for programs to match on.
    pub fn kind(&self) -> ErrorKind {
        let known = CODES.iter().find(|(_, code)| *code == self.code);
        known.map_or(ErrorKind::Other, |(kind, _)| *kind)
    }

    /// The code, such as `no_worker`.
    pub fn code(&self) -> &str {
        &self.code
    }

    /// The human-readable explanation. For the code `failed`, this is the worker's reason.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The id of the failed operation, which may be empty. `None` unless a node has sent the error.
    /// For a call, this is the id that `zmesh trace` takes.
    pub fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// Parses an error message. The code, text and id follow its first frame.
    pub(crate) fn of(frames: &Frames) -> Self {
        Self {
            code: printable(frames.at(1)),
            text: frames.text(2).into(),
            id: Some(printable(frames.at(3))),
        }
    }

    /// Moves the mesh's request id from the end of the text to `id`. The error of a named request
    /// carries that id only in its text.
    pub(crate) fn with_request_id(mut self) -> Self {
        if let Some(rest) = self.text.strip_suffix(')')
            && let Some((text, id)) = rest.rsplit_once(" (request ")
        {
            self.id = Some(id.into());
            self.text = text.into();
        }
        self
    }

    pub(crate) fn and_because(mut self, reason: &str) -> Self {
        self.text = format!("{}; {reason}", self.text);
        self
    }

    pub(crate) fn closed() -> Self {
        ErrorKind::Closed.because("the client is closed, or its runtime has ended")
    }

    /// The name of the command, if this error comes from an older node that does not know it.
    pub(crate) fn unknown_command(&self) -> Option<&[u8]> {
        let (command, _) = self.text.split_once(" is not a command")?;
        Some(command.as_bytes())
    }
}
