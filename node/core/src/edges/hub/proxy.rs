//! Represents one client of an edge at the hub: a worker, a client of a group, or a client that
//! gets last values.

use zmesh_zmtp::frames::{Span, WIDEST};

use crate::base::Base;
use crate::clients::{ClientKind, Segment};
use crate::edges::Broken;
use crate::edges::context::{Context, Owner, spans};
use crate::edges::stream::Stream;
use crate::edges::terms::BEHIND;
use crate::mesh::{ClientId, Coverage};
use crate::wire::edges::{Frame, HAS_NOTICES, MAX_ITEMS};

/// The internal client that represents a client of an edge at the hub.
///
/// Invariant: the hub's queues count a task as written to the worker's socket only when the edge
/// has confirmed writing it to the real client.
#[derive(Debug)]
pub(super) struct Proxy {
    client: ClientId,
    undelivered: u64,
    is_retiring: bool,
    /// Whether the client's get must fail, because the hub has not stored all earlier writes of the
    /// edge yet. While some of the hub's data may be missing, the get runs anyway, because every
    /// get then ends with an error.
    lacks_writes: bool,
    /// The next frame for the edge, if it is held back so that it does not overtake earlier tasks
    /// that still wait to be sent.
    held: Option<Frame>,
    has_listed_tasks: bool,
}

impl Proxy {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner, kind: ClientKind) -> Self {
        Self {
            client: context.open(kind, owner),
            undelivered: 0,
            is_retiring: false,
            lacks_writes: false,
            held: None,
            has_listed_tasks: false,
        }
    }

    pub(super) fn client(&self) -> ClientId {
        self.client
    }

    pub(super) fn is_retiring(&self) -> bool {
        self.is_retiring
    }

    pub(super) fn set_online(&self, context: &mut Context<'_>, is_online: bool) {
        let queues = &mut context.base.patterns.queues;
        queues.handle_stalled(self.client, !is_online, context.now);
    }

    /// Passes the commands of an edge's client to the hub's patterns, and the answers and tasks
    /// back to the edge.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
    ) -> Result<(), Broken> {
        let client = self.client;
        while stream.has_frame()
            && context.base.may_read(client)
            && let Some(frame) = stream.take_part()?
        {
            match frame {
                Frame::Gap => self.lacks_writes = true,
                Frame::Messages(chunk)
                    if self.lacks_writes && context.base.mesh().coverage() != Coverage::Partial =>
                {
                    let services = &mut context.base.patterns.services;
                    services.fail_get(client, &chunk, BEHIND);
                }
                Frame::Messages(chunk) => context.send(
                    client,
                    &chunk,
                    &spans(&chunk, context.common.settings.limits)?,
                ),
                Frame::Delivered(HAS_NOTICES) => context.base.clients.note_notices_at_edge(client),
                Frame::Delivered(bytes) => {
                    self.undelivered = self.undelivered.checked_sub(bytes).ok_or(Broken)?;
                    context.enter().handle_written(client, bytes as usize);
                }
                Frame::Retire(queues) => {
                    for queue in &queues {
                        context
                            .base
                            .patterns
                            .queues
                            .handle_retired(client, queue, context.now);
                    }
                    self.is_retiring = true;
                }
                _ => return Err(Broken),
            }
        }

        if stream.is_moving() {
            let queues = &mut context.base.patterns.queues;
            queues.handle_moving(client, context.now);
        }

        while stream.has_room() {
            let Some(frame) = self.held.take().or_else(|| self.take_frame(context)) else {
                if self.is_retiring && context.base.is_idle(client) && stream.has_empty_lanes() {
                    self.is_retiring = false;
                    stream.send(&Frame::Idle);
                }
                if stream.is_moving() && stream.has_empty_lanes() && !self.has_listed_tasks {
                    self.has_listed_tasks = true;
                    stream.send(&holding_frame(context.base, client));
                }
                break;
            };
            if self.send_by_queue(context, stream, &frame).is_some() {
                continue;
            } else if !stream.has_empty_lanes() {
                self.held = Some(frame);
                break;
            }
            stream.send(&frame);
        }

        Ok(())
    }

    /// Sends the tasks in `frame` to the edge in one lane per queue, so that a large task delays no
    /// other queue. Sends nothing and returns `None` if the frame has no tasks, or the worker has
    /// only one queue or does not ack. Tasks without acks must stay in order, because the edge
    /// confirms them only by a count of bytes.
    fn send_by_queue(
        &self,
        context: &Context<'_>,
        stream: &mut Stream,
        frame: &Frame,
    ) -> Option<()> {
        let queues = context.base.queues();
        let client = self.client;
        let tasks = match frame {
            Frame::Tasks(tasks) if queues.has_several(client) && !queues.is_silent(client) => tasks,
            _ => return None,
        };
        let find = |it: Span| Some((queues.queue_of(client, it.topic(tasks))?, it.range()));
        let all = spans(tasks, WIDEST).ok()?.into_iter().map(find);
        let all = all.collect::<Option<Vec<_>>>()?;
        for run in all.chunk_by(|(one, _), (other, _)| one == other) {
            let (queue, first) = &run[0];
            let (_, last) = &run[run.len() - 1];
            stream.send_in(queue, &Frame::Tasks(tasks.slice(first.start..last.end)));
        }
        Some(())
    }

    fn take_frame(&mut self, context: &mut Context<'_>) -> Option<Frame> {
        let first = context.take_segment(self.client)?;
        let mut bytes = first.bytes().to_vec();
        // Append segments until the last message is complete, because a large body comes in a
        // separate segment.
        while spans(&bytes, WIDEST).is_err() {
            bytes.extend_from_slice(context.take_segment(self.client)?.bytes());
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

/// Builds the frame that tells the edge which unfinished tasks a worker has from this draining
/// node. The list has a limit. The edge sends reports on unlisted tasks to the hub's next node,
/// which passes them to the queues' owners.
fn holding_frame(base: &Base, client: ClientId) -> Frame {
    let mut tasks: Vec<_> = base
        .queues()
        .workers()
        .tasks_of(client)
        .map(|(id, queue)| ((id.origin, id.number), queue.clone()))
        .collect();
    tasks.sort_unstable();
    tasks.truncate(MAX_ITEMS);
    Frame::Holding(tasks)
}
