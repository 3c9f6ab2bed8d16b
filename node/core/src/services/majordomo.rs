//! Serves workers that speak the Majordomo protocol, MDP/0.1 or 0.2 (ZeroMQ RFC 7 and 18). Each
//! node acts as their broker.
//!
//! Such a worker gets one request at a time. In the frame where the protocol has the client's
//! address, the node sends the request's id, which the worker returns with its reply.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::Bytes;
use zmesh_zmtp::frames::last_frame;
use zmesh_zmtp::parts::Parts;

use super::context::Context;
use super::timers::MAJORDOMO_TIMEOUT;
use super::workers::{Answer, Workers};
use crate::command::{Version, WorkerFormat, wrong_worker_name};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::wire::services::{Relayed, RequestId};

/// The code of the Majordomo command REQUEST, with which a broker gives a worker a request.
const REQUEST: u8 = 2;

/// A command that a Majordomo worker has sent to this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WorkerCommand {
    /// The worker offers a service.
    Ready {
        service: Bytes,
    },
    /// A final or partial reply.
    Answer {
        id: Bytes,
        answer: Answer,
        last: bool,
    },
    Heartbeat,
    /// The worker disconnects.
    Disconnect,
    /// A message that is invalid in the worker's version of the Majordomo protocol.
    Unknown,
}

impl WorkerCommand {
    /// If this command is a reply, replaces its body by the error `text`. This is for a reply that
    /// the node has dropped, because it exceeded the limits for a message.
    pub(super) fn with_dropped_reply(self, text: String) -> Self {
        match self {
            Self::Answer { id, last, .. } => Self::Answer {
                id,
                answer: Err(text),
                last,
            },
            other => other,
        }
    }

    /// Parses a message of a Majordomo worker. Its first frame must be the protocol header, such as
    /// `MDPW01`.
    pub(super) fn read(version: Version, message: &Parts<'_>) -> Self {
        let command = message.get(1).unwrap_or_default();
        let answer = |last| {
            let id = message.get(2);
            let empty = message.get(3);
            match (id, empty) {
                (Some(id), Some(empty)) if empty.is_empty() => Self::Answer {
                    id,
                    answer: Ok(message.from(4)),
                    last,
                },
                _ => Self::Unknown,
            }
        };
        match (&command[..], version, message.count()) {
            ([1], _, 3) => match message.get(2) {
                Some(service) => Self::Ready {
                    service: Bytes::copy_from_slice(&service),
                },
                None => Self::Unknown,
            },
            ([3], Version::V1, _) | ([4], Version::V2, _) => answer(true),
            ([3], Version::V2, _) => answer(false),
            ([command], version, 2) if *command == version.heartbeat() => Self::Heartbeat,
            ([command], version, 2) if *command == version.disconnect() => Self::Disconnect,
            _ => Self::Unknown,
        }
    }
}

/// The message format and heartbeat times of a Majordomo worker that has registered with READY.
#[derive(Debug)]
pub(super) struct ReadyWorker {
    format: WorkerFormat,
    /// When the worker last showed that it is alive.
    received_at: Time,
    sent_at: Time,
    /// When this node next checks whether the worker needs a heartbeat or has timed out. The
    /// worker's entry in `Majordomo::timers` has the same time.
    due: Time,
}

impl ReadyWorker {
    /// Returns the Majordomo frames that precede the body of a request to this worker. Also
    /// postpones the next heartbeat to the worker, if the worker takes a request as a sign of life.
    pub(super) fn request<'a>(&mut self, id: &'a str, now: Time) -> Vec<Cow<'a, [u8]>> {
        // Postpone the next heartbeat to the worker, because the request shows that this node is
        // alive. Workers of the MDP/0.2 reference implementation (`is_packed`) are the exception:
        // they accept only real heartbeats.
        if !self.format.is_packed {
            self.sent_at = now;
        }
        let mut frames = self.format.begin(REQUEST);
        frames.extend([id.as_bytes(), b""].map(Cow::Borrowed));
        frames
    }
}

/// Acts as the broker for this node's Majordomo workers: passes their commands to [`Workers`], and
/// exchanges heartbeats with each worker.
#[derive(Debug, Default)]
pub(super) struct Majordomo {
    /// For each Majordomo worker, when this node next checks whether to send it a heartbeat, or to
    /// disconnect it for its silence.
    timers: BTreeSet<(Time, ClientId)>,
}

impl Majordomo {
    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Handles a command of a Majordomo worker. An invalid command is answered with DISCONNECT.
    pub(super) fn handle(
        &mut self,
        context: &mut Context,
        workers: &mut Workers,
        client: ClientId,
        format: WorkerFormat,
        command: WorkerCommand,
    ) {
        note_heartbeat(context, client);
        let worker = ready_worker(context, client);
        let is_ready = worker.is_some_and(|it| it.format == format);
        let state = context.clients.get(&client);
        let is_dismissed = state.is_some_and(|it| it.is_dismissed);
        match command {
            WorkerCommand::Answer { id, answer, last } => {
                if is_ready && format.is_packed && last {
                    // Send the worker a heartbeat now, before it gets its next request. A worker of
                    // the MDP/0.2 reference implementation reads heartbeats only while it is idle.
                    send_heartbeat(context, client, format);
                }

                let id = RequestId::parse(&id);
                // Send the reply to the requester, who may still wait for it. Do so even if another
                // node gave the worker the request, or this node has sent the worker DISCONNECT.
                match (id, last) {
                    (Some(id), true) => workers.finish(context, client, id, answer),
                    // Send a partial reply to the requester without freeing the worker's credit,
                    // because the worker stays busy until its final reply.
                    (Some(id), false) => {
                        workers.send(context, client, id, answer, last);
                    }
                    (None, _) => {}
                }

                let may_stay = if is_ready {
                    !workers.is_retiring || workers.in_flight_of(client) > 0
                } else {
                    !context.mesh.live().is_empty()
                };
                let keeps_worker = id.is_some() && may_stay;
                if !is_dismissed && !keeps_worker {
                    self.dismiss(context, workers, client, format);
                }
            }
            _ if is_dismissed => {}
            // Register the worker, unless this node is about to stop. Majordomo allows READY only
            // once per connection, and not for a reserved name such as `mmi.service`.
            WorkerCommand::Ready { service }
                if wrong_worker_name(&service).is_none()
                    && !workers.is_retiring
                    && !workers.contains(client) =>
            {
                let due = context.now + format.interval();
                if let Some(state) = context.clients.get_mut(&client) {
                    state.majordomo = Some(ReadyWorker {
                        format,
                        received_at: context.now,
                        sent_at: context.now,
                        due,
                    });
                }
                self.timers.insert((due, client));
                workers.serve(context, client, service, 1);
            }
            // Relay the worker's heartbeat to the other nodes that its socket is connected to. Only
            // one node receives each heartbeat, so the others might time the worker out.
            WorkerCommand::Heartbeat => {
                let has_siblings =
                    context.notify_siblings(client, |worker| Relayed::Heartbeat { worker });
                if !has_siblings && !is_ready {
                    self.dismiss(context, workers, client, format);
                }
            }
            WorkerCommand::Disconnect => self.retire(context, workers, client),
            _ => self.dismiss(context, workers, client, format),
        }
    }

    /// Sends a Majordomo worker the DISCONNECT command, and removes its registration. Its
    /// unanswered requests fail with `worker_lost`.
    fn dismiss(
        &mut self,
        context: &mut Context,
        workers: &mut Workers,
        client: ClientId,
        format: WorkerFormat,
    ) {
        send_command(context, client, format, format.version.disconnect());
        self.retire(context, workers, client);
    }

    fn retire(&mut self, context: &mut Context, workers: &mut Workers, client: ClientId) {
        if let Some(state) = context.clients.get_mut(&client) {
            state.is_dismissed = true;
            self.forget(client, state.majordomo.take());
        }
        workers.handle_disconnect(context, client);
    }

    /// Removes the heartbeat timer of a Majordomo worker that has gone or was disconnected.
    pub(super) fn forget(&mut self, client: ClientId, worker: Option<ReadyWorker>) {
        if let Some(worker) = worker {
            self.timers.remove(&(worker.due, client));
        }
    }

    /// The node is about to stop. Disconnects workers without a request now, and the others after
    /// their reply.
    pub(super) fn handle_retiring(&mut self, context: &mut Context, workers: &mut Workers) {
        let clients: BTreeSet<ClientId> = self.timers.iter().map(|(_, client)| *client).collect();
        for client in clients {
            if workers.in_flight_of(client) == 0
                && let Some(format) = ready_worker(context, client).map(|it| it.format)
            {
                self.dismiss(context, workers, client, format);
            }
        }
    }

    /// Sends the heartbeats that are due, and disconnects workers that send none.
    pub(super) fn handle_timeout(&mut self, context: &mut Context, workers: &mut Workers) {
        let now = context.now;
        while let Some((due, client)) = self.timers.first().copied()
            && due <= now
        {
            self.timers.pop_first();
            if workers.is_working(client, now) {
                // Count a busy worker as alive, also at the other nodes that it is connected to.
                // The worker API of the ZeroMQ guide sends no heartbeats while it works.
                note_heartbeat(context, client);
                context.notify_siblings(client, |worker| Relayed::Heartbeat { worker });
            }

            let Some(worker) = ready_worker(context, client) else {
                continue;
            };
            let format = worker.format;
            let interval = format.interval();
            if now >= due + interval {
                // Restart the worker's timeout, because this node was paused and has not read the
                // worker's messages yet.
                worker.received_at = now;
            }

            if now >= worker.received_at + MAJORDOMO_TIMEOUT {
                self.dismiss(context, workers, client, format);
                continue;
            }

            let is_due = now >= worker.sent_at + interval;
            let sent_at = if is_due { now } else { worker.sent_at };
            worker.due = (sent_at + interval).min(worker.received_at + MAJORDOMO_TIMEOUT);
            self.timers.insert((worker.due, client));
            invariant("the next heartbeat timer is in the future", || {
                worker.due > now
            });
            if is_due {
                send_heartbeat(context, client, format);
            }
        }
    }
}

fn ready_worker(context: &mut Context, client: ClientId) -> Option<&mut ReadyWorker> {
    context.clients.get_mut(&client)?.majordomo.as_mut()
}

/// Restarts the heartbeat timeout of a Majordomo worker, because the worker has shown this node or
/// another node that it is alive.
pub(super) fn note_heartbeat(context: &mut Context, client: ClientId) {
    let now = context.now;
    if let Some(worker) = ready_worker(context, client) {
        worker.received_at = now;
    }
}

fn send_heartbeat(context: &mut Context, client: ClientId, format: WorkerFormat) {
    let now = context.now;
    if let Some(worker) = ready_worker(context, client) {
        worker.sent_at = now;
    }
    send_command(context, client, format, format.version.heartbeat());
}

fn send_command(context: &mut Context, client: ClientId, format: WorkerFormat, command: u8) {
    let mut frames = format.begin(command);
    if let Some(last) = frames.pop() {
        context.write(client, &frames, &last_frame(&last));
    }
}
