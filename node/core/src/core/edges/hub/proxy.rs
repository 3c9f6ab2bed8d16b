//! Stands for one client of an edge: a worker, a member of a group, or one that reads values.

use zmesh_zmtp::frames::WIDEST;

use crate::core::edges::Broken;
use crate::core::edges::context::{Context, Owner, spans};
use crate::core::edges::stream::Stream;
use crate::core::edges::terms::BEHIND;
use crate::core::{ClientKind, Input, Segment};
use crate::mesh::{ClientId, Coverage};
use crate::wire::edges::Frame;

/// Invariant: a task counts as written only when the edge has written it to its client.
#[derive(Debug)]
pub(super) struct Proxy {
    client: ClientId,
    undelivered: u64,
    is_retiring: bool,
    /// Its get has overtaken deferred writes, so it runs only if it ends with an error anyway.
    lacks_writes: bool,
}

impl Proxy {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner, kind: ClientKind) -> Self {
        Self {
            client: context.open(kind, owner),
            undelivered: 0,
            is_retiring: false,
            lacks_writes: false,
        }
    }

    pub(super) fn is_retiring(&self) -> bool {
        self.is_retiring
    }

    pub(super) fn set_online(&self, context: &mut Context<'_>, is_online: bool) {
        let queues = &mut context.core.patterns.queues;
        queues.handle_stalled(self.client, !is_online, context.now);
    }

    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
    ) -> Result<(), Broken> {
        let client = self.client;
        while stream.has_frame()
            && context.core.may_read(client)
            && let Some(frame) = stream.take_part()?
        {
            match frame {
                Frame::Gap => self.lacks_writes = true,
                Frame::Messages(chunk)
                    if self.lacks_writes && context.core.mesh().coverage() != Coverage::Partial =>
                {
                    let services = &mut context.core.patterns.services;
                    services.fail_get(client, &chunk, BEHIND);
                }
                Frame::Messages(chunk) => context.send(
                    client,
                    &chunk,
                    &spans(&chunk, context.common.settings.limits)?,
                ),
                Frame::Delivered(bytes) => {
                    self.undelivered = self.undelivered.checked_sub(bytes).ok_or(Broken)?;
                    context.input(Input::TasksWritten(client, bytes as usize));
                }
                Frame::Retire(queues) => {
                    for queue in &queues {
                        context
                            .core
                            .patterns
                            .queues
                            .handle_retired(client, queue, context.now);
                    }
                    self.is_retiring = true;
                }
                _ => return Err(Broken),
            }
        }
        while stream.has_room() {
            let Some(frame) = self.take(context) else {
                if self.is_retiring && context.core.is_idle(client) {
                    self.is_retiring = false;
                    stream.send(&Frame::Idle);
                }
                break;
            };
            stream.send(&frame);
        }
        Ok(())
    }

    fn take(&mut self, context: &mut Context<'_>) -> Option<Frame> {
        let first = context.core.take_segment(self.client, context.now)?;
        let mut bytes = first.bytes().to_vec();
        // A large body is a segment of its own.
        while spans(&bytes, WIDEST).is_err() {
            bytes.extend_from_slice(context.core.take_segment(self.client, context.now)?.bytes());
        }
        if !matches!(first, Segment::Tasks(_)) {
            return Some(Frame::Messages(bytes.into()));
        }
        self.undelivered += bytes.len() as u64;
        Some(Frame::Tasks(bytes.into()))
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        context.close(self.client);
    }
}
