//! The bodies of all that clients send. Each names its place in the history, so that the harness
//! can also find its copies in memory and on disks.

use crate::oracle::Id;

/// The beginning of each body. Other bytes hardly ever look like it.
const MARK: &[u8] = b"\xf5\x9e\xc1";

/// A position in one of the lists of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tag {
    /// A published message, also in the queue of a group.
    Message(Id),
    /// A pushed task.
    Task(Id),
    /// A value.
    Write(Id),
    /// A request.
    Request(Id),
}

impl Tag {
    /// Its body. The sizes vary.
    pub fn body(self) -> Vec<u8> {
        let (kind, id) = match self {
            Self::Message(id) => (b'm', id),
            Self::Task(id) => (b't', id),
            Self::Write(id) => (b'w', id),
            Self::Request(id) => (b'r', id),
        };
        let padding = vec![id as u8; id as usize * 7 % 40];
        [MARK, &[kind], &id.to_be_bytes(), &padding].concat()
    }

    /// The tag of a body, or `None` if the body was changed.
    pub fn of(body: &[u8]) -> Option<Self> {
        Self::at_start(body).filter(|it| it.body() == body)
    }

    /// The first tag in any encoding that keeps a body in one piece.
    pub fn find(bytes: &[u8]) -> Option<Self> {
        (0..bytes.len()).find_map(|at| Self::at_start(&bytes[at..]))
    }

    fn at_start(bytes: &[u8]) -> Option<Self> {
        let (kind, rest) = bytes.strip_prefix(MARK)?.split_first()?;
        let id = Id::from_be_bytes(*rest.first_chunk()?);
        match kind {
            b'm' => Some(Self::Message(id)),
            b't' => Some(Self::Task(id)),
            b'w' => Some(Self::Write(id)),
            b'r' => Some(Self::Request(id)),
            _ => None,
        }
    }
}
