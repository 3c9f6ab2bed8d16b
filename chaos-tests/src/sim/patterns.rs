//! Clients of all patterns except publish/subscribe, and the interface between them and their node.

pub mod acked;
pub(super) mod followers;
pub mod groups;
pub mod job_control;
pub mod jobs;
mod last_words;
pub mod others;
mod purges;
pub mod requests;
pub mod state;
pub mod tasks;
pub mod values;

use bytes::Bytes;
use zmesh_core::core::{ClientKind, ClientMessages, Core, Input, Segment};
use zmesh_core::mesh::ClientId;
use zmesh_node::zmtp::frames::{Span, frames, put_header};

use self::groups::{Member, SHARES};
use self::others::Puller;
use self::requests::SERVICES;
use self::tasks::{Pusher, QUEUES, Worker};
use super::Time;
use super::clients::spans;
use super::data::Data;
use super::outside::Outside;
use super::process::ProcessId;
use super::watch::ClientAt;
use super::world::World;

/// The socket type of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Socket {
    /// Only sends.
    Push,
    /// Sends and receives.
    Dealer,
    /// Sends a request, then waits for the reply.
    Req,
    /// Replies to requests, on the port of this service.
    Rep(usize),
    /// Only receives, on the port of this queue.
    Pull(usize),
    /// Publishes.
    Pub,
    /// Subscribes.
    Sub,
}

impl Socket {
    /// The kind of client, as the core knows it.
    pub fn kind(self) -> ClientKind {
        let name = |name: &'static str| Bytes::from_static(name.as_bytes());
        match self {
            Self::Push => ClientKind::Pusher,
            Self::Dealer => ClientKind::Dealer,
            Self::Req => ClientKind::Req,
            Self::Rep(service) => ClientKind::Rep(name(SERVICES[service])),
            Self::Pull(queue) => ClientKind::Puller(name(QUEUES[queue])),
            Self::Pub => ClientKind::Publisher,
            Self::Sub => ClientKind::Subscriber,
        }
    }
}

/// A client program. Times are on the clock of its node.
pub trait Program {
    /// The type of its socket.
    fn socket(&self) -> Socket;

    /// Called after it has connected.
    fn begin(&mut self, node: &mut Node<'_, '_>);

    /// The time of its next action.
    fn deadline(&self) -> Option<Time>;

    /// Notes that it can read, or write again.
    fn wake(&mut self, now: Time);

    /// Does everything that is due.
    fn run(&mut self, node: &mut Node<'_, '_>);

    /// Lets it start nothing new by itself, and complete its work immediately.
    fn wind_down(&mut self, now: Time);

    /// Lets it send some requests or messages of each kind, after the mesh has recovered.
    fn send_final_round(&mut self, node: &mut Node<'_, '_>);

    /// Whether it connects to another node when its connection ends.
    fn outlives_connection(&self) -> bool {
        false
    }

    /// Whether it writes values. A node that has never met one with their rule keeps none.
    fn needs_rules(&self) -> bool {
        false
    }

    /// Whether it disconnects now, to connect to another node.
    fn switches_node(&self) -> bool {
        false
    }
}

/// A node, as one of its clients uses it.
pub struct Node<'a, 'b> {
    /// The process of the node.
    pub process: ProcessId,
    /// The id of the client.
    pub client: ClientId,
    /// The core of the node.
    pub core: &'a mut Core,
    /// The time on the clock of the process.
    pub now: Time,
    /// Network, randomness and checks.
    pub outside: &'a mut Outside<'b>,
}

impl Node<'_, '_> {
    /// The client with its node.
    pub fn at(&self) -> ClientAt {
        (self.process, self.client)
    }

    /// Reads all messages for the client, and reports those that `take` finds invalid.
    pub fn take_all(&mut self, mut take: impl FnMut(&[Bytes], &mut Self) -> Option<()>) {
        for message in self.receive() {
            if take(&message, self).is_none() {
                (self.outside.watch).refused(self.process, &format!("{message:?}"));
            }
        }
    }

    /// Sends a message of these frames.
    pub fn send(&mut self, parts: &[&[u8]]) {
        self.send_as(b"", parts);
    }

    /// Sends a message, from a socket with this routing id.
    pub fn send_as(&mut self, identity: &[u8], parts: &[&[u8]]) {
        let chunk = message(parts);
        let messages = ClientMessages {
            identity,
            chunk: &chunk,
            spans: &spans(&chunk),
        };
        let input = Input::ClientSent(self.client, messages);
        self.core.handle(input, self.now);
    }

    /// Reads all messages for the client, as frames.
    pub fn receive(&mut self) -> Vec<Vec<Bytes>> {
        // A large body is a segment of its own.
        let mut bytes = Vec::new();
        while let Some(segment) = self.core.take_segment(self.client, self.now) {
            if let Segment::Tasks(tasks) = &segment {
                let written = Input::TasksWritten(self.client, tasks.len());
                self.core.handle(written, self.now);
            }
            bytes.extend_from_slice(segment.bytes());
        }
        split_messages(&bytes.into())
    }
}

/// The names of all work queues, including those of groups.
pub fn queue_names() -> impl Iterator<Item = Bytes> {
    let pushed = QUEUES
        .iter()
        .chain([&super::backlog::QUEUE])
        .map(|name| Bytes::from_static(name.as_bytes()));
    pushed.chain(SHARES.iter().map(groups::Share::queue))
}

/// Encodes a message of these frames.
pub fn message(parts: &[&[u8]]) -> Bytes {
    let mut bytes = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        put_header(&mut bytes, index + 1 < parts.len(), part.len());
        bytes.extend_from_slice(part);
    }
    bytes.into()
}

/// The frames of all messages in a buffer.
pub(super) fn split_messages(chunk: &Bytes) -> Vec<Vec<Bytes>> {
    let bodies = |span: &Span| frames(chunk, span.range()).map(|(_, body)| chunk.slice(body));
    spans(chunk)
        .iter()
        .map(|span| bodies(span).collect())
        .collect()
}

impl Data {
    /// Connects a client.
    pub fn open_program(
        &mut self,
        mut program: Box<dyn Program>,
        now: Time,
        outside: &mut Outside<'_>,
    ) {
        let client = self.open_client(program.socket().kind(), now);
        program.begin(&mut self.seen_by(client, now, outside));
        self.programs.insert(client, program);
    }

    /// Disconnects a client.
    pub fn close_program(&mut self, client: ClientId, now: Time, outside: &mut Outside<'_>) {
        let Some(program) = self.programs.remove(&client) else {
            return;
        };
        outside.watch.closed((self.process, client));
        self.core.handle(Input::ClientClosed(client), now);
        if program.outlives_connection() {
            self.reconnecting.push(program);
        }
    }

    /// Calls a function for each client.
    pub fn each_program(
        &mut self,
        now: Time,
        outside: &mut Outside<'_>,
        mut what: impl FnMut(&mut dyn Program, &mut Node<'_, '_>),
    ) {
        let mut programs = std::mem::take(&mut self.programs);
        for (client, program) in &mut programs {
            what(&mut **program, &mut self.seen_by(*client, now, outside));
        }
        self.programs = programs;
    }

    /// The node, as this client uses it.
    pub fn seen_by<'a, 'b>(
        &'a mut self,
        client: ClientId,
        now: Time,
        outside: &'a mut Outside<'b>,
    ) -> Node<'a, 'b> {
        Node {
            process: self.process,
            client,
            core: &mut self.core,
            now,
            outside,
        }
    }

    /// Disconnects clients that only send, because the node drains.
    pub fn close_senders(&mut self, now: Time, outside: &mut Outside<'_>) {
        for client in Vec::from_iter(self.publishers.keys().copied()) {
            self.close_client(client, now, outside);
        }
        let senders = self.programs.iter();
        let sends = |socket| matches!(socket, Socket::Push | Socket::Pub);
        let senders = senders.filter(|(_, program)| sends(program.socket()));
        for client in senders.map(|(client, _)| *client).collect::<Vec<_>>() {
            self.close_program(client, now, outside);
        }
    }

    /// Disconnects clients that wait for nothing, near the end of the drain.
    pub fn close_idle(&mut self, now: Time, outside: &mut Outside<'_>) {
        // A client reads all waiting messages before its connection ends.
        let through = |program: &dyn Program| program.deadline().is_none_or(|at| at > now);
        let programs = self.programs.iter();
        let clients = programs.filter(|(_, program)| through(&***program));
        for client in clients.map(|(client, _)| *client).collect::<Vec<_>>() {
            if self.core.is_idle(client) {
                self.close_program(client, now, outside);
            }
        }
    }
}

impl World {
    /// Connects clients of all patterns of this run to a node.
    pub fn open_patterns(&mut self, at: ProcessId) {
        let plan = self.plan.tasks.clone();
        for _ in 0..self.dice.between(0, plan.pushers as u64) {
            self.open_program(at, Box::new(Pusher::new(&plan)));
        }
        for _ in 0..self.dice.between(0, plan.workers as u64) {
            self.open_program(at, Box::new(Worker::new(&plan)));
        }
        if plan.workers > 0 && self.dice.chance(0.2) {
            let puller = Puller::new(&mut self.dice);
            self.open_program(at, Box::new(puller));
        }
        self.open_members(at);
        self.open_requests(at);
        self.open_values(at);
        self.open_state_readers(at);
        self.open_filler(at);
    }

    /// Disconnects a client, or connects some.
    pub fn churn_patterns(&mut self, at: ProcessId) {
        let data = self.processes.get(&at).and_then(|it| it.data.as_ref());
        let clients = data.map(|data| data.programs.keys().copied().collect::<Vec<_>>());
        let clients = clients.unwrap_or_default();
        match self.dice.pick(&clients) {
            Some(client) if clients.len() > 3 || self.dice.chance(0.5) => {
                self.with_data(at, |data, now, it| data.close_program(client, now, it));
            }
            _ => self.open_patterns(at),
        }
    }

    pub(super) fn open_program(&mut self, at: ProcessId, mut program: Box<dyn Program>) {
        if self.quiet {
            program.wind_down(Time::ZERO);
        }
        self.with_data(at, |data, now, outside| {
            data.open_program(program, now, outside)
        });
    }

    /// Records the dead letters, as an operator lists them.
    pub fn list_dead_letters(&mut self) {
        for data in self.processes.values().filter_map(|it| it.data.as_ref()) {
            for queue in queue_names() {
                for letter in data.core.queues().dead_tasks(&queue, usize::MAX) {
                    if let Some(task) = self.watch.stored_task(&queue, &letter.body) {
                        self.watch.history.tasks[task as usize].is_dead = true;
                    }
                }
            }
        }
    }

    /// The state of all work queues, as text.
    pub fn describe_tasks(&self) -> String {
        let mut text = String::new();
        let name = |instance| self.watch.process_of(instance);
        for (id, process) in &self.processes {
            let Some(data) = &process.data else { continue };
            let queues = data.core.queues();
            let uncommitted = queues.uncommitted().len();
            text += &format!(
                "\n  {} {id:?} has pushed {uncommitted} uncommitted tasks",
                process.name
            );
            for it in queues.list(usize::MAX) {
                let replica = it.replica.map(|(node, complete)| (name(node), complete));
                let queue = String::from_utf8_lossy(&it.name);
                text += &format!(
                    "; owns {queue} with {} ready, {} in flight, {} uncommitted, \
                     replica {replica:?}",
                    it.ready, it.given, it.uncommitted
                );
            }
        }
        text
    }

    /// Connects clients that complete all remaining work.
    pub fn open_finishers(&mut self, at: ProcessId) {
        self.open_pauser(at);
        if self.plan.tasks.pushers > 0 {
            let worker = Worker::of_all(&self.plan.tasks);
            self.open_program(at, Box::new(worker));
        }
        if self.plan.requests.requesters > 0 {
            let worker = requests::Worker::of_all(&self.plan.requests);
            self.open_program(at, Box::new(worker));
        }
        if self.plan.groups.members > 0 {
            for member in Member::of_all(&self.plan.groups) {
                self.open_program(at, Box::new(member));
            }
        }
        if self.plan.values.writers > 0 {
            self.open_reader(at);
        }
    }

    /// Connects members of groups to a node.
    fn open_members(&mut self, at: ProcessId) {
        let plan = self.plan.groups.clone();
        if plan.members > 0 {
            for _ in 0..self.dice.between(0, plan.members as u64) {
                self.open_program(at, Box::new(Member::new(&plan)));
            }
        }
    }
}
