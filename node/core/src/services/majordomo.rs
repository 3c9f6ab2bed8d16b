//! Majordomo workers, for MDP/0.1 and 0.2 (ZeroMQ RFC 7 and 18). For them, each node is the broker.
//!
//! Such a worker has a credit of 1. The id of a request takes the place of the client address.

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

/// The command that gives a worker a request.
const REQUEST: u8 = 2;

/// A command of a worker.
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
    /// A message that is invalid in the worker's version of the protocol.
    Unknown,
}

impl WorkerCommand {
    /// Replaces the body of a reply by an error, because it was over the limits.
    pub(super) fn lost(self, text: String) -> Self {
        match self {
            Self::Answer { id, last, .. } => Self::Answer {
                id,
                answer: Err(text),
                last,
            },
            other => other,
        }
    }

    /// Reads a message that begins with its header.
    pub(super) fn read(version: Version, message: &Parts<'_>) -> Self {
        let command = message.get(1).unwrap_or_default();
        let answer = |last| {
            let (id, empty) = (message.get(2), message.get(3));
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

/// A worker after its READY command.
#[derive(Debug)]
pub(super) struct ReadyWorker {
    format: WorkerFormat,
    /// When the worker last showed that it is alive.
    received_at: Time,
    sent_at: Time,
    /// When the worker's heartbeats are checked next. This is its key in `Majordomo::timers`.
    due: Time,
}

impl ReadyWorker {
    /// The frames before the body of a request.
    pub(super) fn request<'a>(&mut self, id: &'a str, now: Time) -> Vec<Cow<'a, [u8]>> {
        // Let the request count as a heartbeat, except for workers of the MDP/0.2 reference
        // implementation, which accept only real heartbeats as signs of life.
        if !self.format.is_packed {
            self.sent_at = now;
        }
        let mut frames = self.format.begin(REQUEST);
        frames.extend([id.as_bytes(), b""].map(Cow::Borrowed));
        frames
    }
}

/// Translates between Majordomo workers and [`Workers`], and exchanges heartbeats with them.
#[derive(Debug, Default)]
pub(super) struct Majordomo {
    /// When each worker needs a heartbeat, or has sent none for too long.
    timers: BTreeSet<(Time, ClientId)>,
}

impl Majordomo {
    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// A worker has sent a command.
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
                    // Send a heartbeat before the next request, because a worker of the MDP/0.2
                    // reference implementation reads heartbeats only while it is idle.
                    send_heartbeat(context, client, format);
                }
                let id = RequestId::parse(&id);
                // Pass the reply on even if another node gave the worker the request, or the worker
                // was disconnected in the meantime.
                match (id, last) {
                    (Some(id), true) => workers.finish(context, client, id, answer),
                    // Pass a partial reply on, but free the worker's credit only with the last
                    // part.
                    (Some(id), false) => drop(workers.send(context, client, id, answer, false)),
                    (None, _) => {}
                }
                let stays = match is_ready {
                    true => !workers.is_retiring || workers.in_flight_of(client) > 0,
                    false => !context.mesh.live().is_empty(),
                };
                if !(is_dismissed || id.is_some() && stays) {
                    self.dismiss(context, workers, client, format);
                }
            }
            _ if is_dismissed => {}
            // READY is allowed once on a connection, and not for a service of the broker itself.
            WorkerCommand::Ready { service }
                if wrong_worker_name(&service).is_none()
                    && !workers.is_retiring
                    && !workers.contains(client) =>
            {
                let due = context.now + format.interval();
                if let Some(it) = context.clients.get_mut(&client) {
                    it.majordomo = Some(ReadyWorker {
                        format,
                        received_at: context.now,
                        sent_at: context.now,
                        due,
                    });
                }
                self.timers.insert((due, client));
                workers.serve(context, client, service, 1);
            }
            // Relay the heartbeat to the other nodes that the worker's socket is connected to,
            // because it counts for all its connections.
            WorkerCommand::Heartbeat
                if context.notify_siblings(client, |worker| Relayed::Heartbeat { worker })
                    || is_ready => {}
            WorkerCommand::Disconnect => self.retire(context, workers, client),
            _ => self.dismiss(context, workers, client, format),
        }
    }

    /// Sends a worker the DISCONNECT command. Its requests are lost, and it gets no more messages.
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
        if let Some(it) = context.clients.get_mut(&client) {
            it.is_dismissed = true;
            self.forget(client, it.majordomo.take());
        }
        workers.lose(context, client);
    }

    /// Removes the timer of a worker that is no longer ready.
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

/// A worker has shown here or over another connection that it is alive.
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
