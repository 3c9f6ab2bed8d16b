//! Drops messages over the limits, and sends an error if the client can receive one.

use zmesh_core::core::Input;

use super::Session;
use crate::zmtp::excess::Excess;
use crate::zmtp::frames::FrameError;

impl Session<'_> {
    /// Tells the core that the client has sent a message over the limits, and supplies the error
    /// text.
    pub(super) fn refuse_excess(&self, excess: &Excess) {
        self.handle.received_messages.update(|count| count + 1);
        let text = match excess.limit {
            FrameError::TooManyFrames => format!(
                "a message has at most {} frames: send fewer, or raise --max-frames of the node",
                self.limits.frames
            ),
            FrameError::TooLarge | FrameError::BadFlags => format!(
                "a message has at most {} bytes, all frames with their headers: send less at \
                 once, or raise --max-message of the node",
                self.limits.message_bytes
            ),
        };
        self.driver
            .handle(Input::ClientExceeded(self.id, excess, text));
    }
}
