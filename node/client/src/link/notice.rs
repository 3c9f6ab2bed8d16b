//! What a node tells a connection about its own state.

use zmesh_zmtp::frames::frames;

use crate::error::ERROR;

/// Asks a node for notices.
pub(super) const NOTICES: &str = "$zmesh.notices";

/// In the last step of a drain, the text of a `busy` error starts like this in all releases.
const STOPPING: &[u8] = b"this node is about to";

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    Ready,
    /// The node can ack nothing, because its links fail or it lacks a replica.
    Unreachable,
    /// The node is draining. Its workers get no more tasks, but it still serves other operations.
    Leaving,
    /// The node finishes the open work, and answers new operations with `busy`.
    Refusing,
    /// The node has answered everything that it has executed, and executes nothing more.
    Closed,
}

/// What a connection looks for among its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listener {
    /// The connection has not asked for notices, or its node sends no more.
    Off,
    /// The next message is the answer to [`NOTICES`].
    AwaitingAnswer,
    Notices,
    /// The node has announced its drain.
    NoticesAndRefusals,
    /// The node runs an older release, so only a refusal reveals its drain.
    Refusals,
}

/// A message with news about the node.
pub(super) struct Update {
    /// `None` if a newer release has sent a state that this client does not know.
    pub(super) notice: Option<Notice>,
    /// Whether the message also answers an operation.
    pub(super) is_answer: bool,
}

impl Listener {
    /// Checks the connection's next message for news about the node.
    #[inline]
    pub(super) fn read(&mut self, message: &[u8]) -> Option<Update> {
        let mut parts = frames(message, 0..message.len()).map(|(_, body)| &message[body]);
        let first = parts.next()?;
        let (notice, is_answer) = match *self {
            _ if first == b"$zmesh.notice" => (self.update_notice(parts.next()), false),
            Self::AwaitingAnswer => {
                *self = Self::Refusals;
                (Some(Notice::Ready), first != ERROR)
            }
            Self::Refusals | Self::NoticesAndRefusals if is_refusal(first, &mut parts) => {
                (Some(Notice::Refusing), true)
            }
            _ => return None,
        };
        Some(Update { notice, is_answer })
    }

    fn update_notice(&mut self, state: Option<&[u8]>) -> Option<Notice> {
        let notice = match state.unwrap_or_default() {
            b"ready" => Notice::Ready,
            b"unreachable" => Notice::Unreachable,
            b"leaving" => Notice::Leaving,
            b"closed" => Notice::Closed,
            _ if *self == Self::AwaitingAnswer => Notice::Ready,
            _ => return None,
        };
        *self = match notice {
            Notice::Leaving => Self::NoticesAndRefusals,
            _ => Self::Notices,
        };
        Some(notice)
    }
}

fn is_refusal<'a>(first: &'a [u8], rest: impl Iterator<Item = &'a [u8]>) -> bool {
    let is_envelope = |it: &&[u8]| matches!(it, [] | [0, _, _, _, _]);
    let mut parts = std::iter::once(first).chain(rest).skip_while(is_envelope);
    parts.next() == Some(ERROR)
        && parts.next() == Some(b"busy")
        && parts.next().is_some_and(|it| it.starts_with(STOPPING))
}
