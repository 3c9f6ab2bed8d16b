//! The clients of a trial. They begin operations of every pattern, and time them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_core::core::Input;
use zmesh_partition::Partition;

use crate::oracle::Kind;
use crate::sim::Time;
use crate::sim::network::HostId;
use crate::sim::patterns::Socket;
use crate::sim::process::ProcessId;
use crate::sim::watch::ClientAt;
use crate::sim::world::World;

/// The name of the group, and the prefix of its topics.
pub const GROUP: &str = "probes";

/// The prefix of values that are written once, before the fault.
const STORED: &str = "v.stored";

/// With this many names of each kind, most nodes own some.
const NAMES: usize = 12;

/// After any change of the ring, also in a healthy mesh, the new owner of a queue waits for the
/// workers before it delivers. A node that has just started waits longer, for former owners.
const NEW_OWNER: Time = Time::from_millis(700);
const NEW_NODE: Time = Time::from_millis(2200);

/// While partitions move to a new node, a read of values can miss their owner, and asks again.
const MOVING: Time = Time::from_millis(700);

/// What a client does, and what it then waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// A message is acked, and reaches the subscribers at all healthy nodes.
    Publish,
    /// The same on a topic with one order.
    Ordered,
    /// The same on a topic with `keep`.
    Value,
    /// A message is acked, and reaches a member of a group.
    Group,
    /// A task is acked, and reaches a worker.
    Push,
    /// A request gets its reply.
    Request,
    /// A new subscriber gets `$zmesh.ready`.
    Ready,
    /// A new subscriber gets all stored values.
    FirstValues,
    /// A get returns all stored values, and ends.
    Get,
    /// A new node becomes ready.
    Join,
}

use Operation::{FirstValues, Get, Group, Join, Ordered, Publish, Push, Ready, Request, Value};

impl Operation {
    /// All of them. Only the last one needs no client.
    pub const ALL: [Self; 10] = [
        Publish,
        Ordered,
        Value,
        Group,
        Push,
        Request,
        Ready,
        FirstValues,
        Get,
        Join,
    ];

    /// Those in which a member without clients and partitions takes no part.
    pub(super) const OF_OWNERS: [Self; 6] = [Publish, Ordered, Value, Group, Push, Request];
}

/// Something that an operation waits for.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Awaited {
    Answer,
    Subscriber(ProcessId),
    Worker,
    Stored(Bytes),
}

#[derive(Debug)]
struct Probe {
    operation: Operation,
    name: String,
    client: ClientAt,
    since: Time,
    awaited: BTreeSet<Awaited>,
    error: Option<Vec<Bytes>>,
    is_judged: bool,
}

/// The clients that stay connected to one node.
#[derive(Clone, Copy)]
struct Residents {
    subscriber: ClientAt,
    server: ClientAt,
    worker: ClientAt,
    member: ClientAt,
}

/// Invariant: an operation is judged only if its kind was judged during its whole time.
pub(super) struct Probes {
    healthy: Vec<ProcessId>,
    residents: Vec<Residents>,
    /// Open operations by their ids, which are also the bodies of their messages.
    open: BTreeMap<Bytes, Probe>,
    joiner: Option<(ProcessId, Time)>,
    judged: &'static [Operation],
    ran_at: Time,
    /// The hash of the last ring, and when its owners deliver tasks.
    ring: u64,
    delivers_at: Time,
    /// When the values have moved to the new node.
    moved_at: Time,
}

impl Probes {
    /// Connects subscribers and workers, also to the bad node, and stores values.
    pub(super) fn connect(
        world: &mut World,
        healthy: &[ProcessId],
        bad: Option<ProcessId>,
    ) -> Self {
        let nodes = healthy.iter().copied().chain(bad);
        let residents = Vec::from_iter(nodes.map(|at| Residents {
            subscriber: world.connect_subscriber(at, &["a", "b", "v.live"]),
            server: world.connect(at, Socket::Dealer),
            worker: world.connect(at, Socket::Dealer),
            member: world.connect(at, Socket::Dealer),
        }));
        let writer = world.connect(healthy[0], Socket::Dealer);
        for number in 0..NAMES {
            let (name, topic) = (format!("work{number}"), format!("{STORED}{number}"));
            let at_bad = residents.get(healthy.len()).filter(|_| number % 2 == 0);
            for it in at_bad
                .into_iter()
                .chain([&residents[number % healthy.len()]])
            {
                world.send(it.server, &["$zmesh.serve", &name, "100"]);
                world.send(it.worker, &["$zmesh.work", &name, "100"]);
            }
            world.send(writer, &["$zmesh.publish", &topic, &topic, "value"]);
        }
        for it in &residents {
            world.send(it.member, &["$zmesh.subscribe", GROUP, GROUP, "100"]);
        }
        world.run(Time::from_secs(5));
        Self {
            healthy: healthy.to_vec(),
            residents,
            open: BTreeMap::new(),
            joiner: None,
            judged: &[],
            ran_at: Time::ZERO,
            ring: 0,
            delivers_at: Time::ZERO,
            moved_at: Time::ZERO,
        }
    }

    pub(super) fn judge_only(&mut self, judged: &'static [Operation]) {
        self.judged = judged;
        for probe in self.open.values_mut() {
            probe.is_judged &= judged.contains(&probe.operation);
        }
    }

    /// Writes a value that the node of a host owns. It may own none of the usual names.
    pub(super) fn write_to(&self, world: &mut World, host: HostId) -> Option<()> {
        let mesh = world.processes[&world.process_at(host)?]
            .data
            .as_ref()?
            .core
            .mesh();
        let is_owned =
            |it: &String| mesh.owner_of(Partition::of_topic(it.as_bytes())) == Some(mesh.me());
        let topic = (0..1000).map(|it| format!("v.own{it}")).find(is_owned)?;
        let writer = world.connect(self.healthy[0], Socket::Dealer);
        world.send(writer, &["$zmesh.publish", &topic, &topic, "value"]);
        Some(())
    }

    /// Starts a node on the last host.
    pub(super) fn join(&mut self, world: &mut World) {
        let id = world.start(HostId(world.plan.hosts as u16 - 1), false);
        self.joiner = Some((id, world.now));
    }

    /// Lets all clients read, judges the operations that are over, and begins another one.
    pub(super) fn run(&mut self, world: &mut World) {
        if std::mem::replace(&mut self.ran_at, world.now) == world.now {
            return;
        }
        for residents in self.residents.clone() {
            self.serve(residents, world);
        }
        let ring = world.processes[&self.healthy[0]]
            .gossiper
            .machine
            .view_hash();
        if std::mem::replace(&mut self.ring, ring) != ring {
            self.delivers_at = self.delivers_at.max(world.now + NEW_OWNER);
        }
        self.open.retain(|_, probe| {
            let earliest = match probe.operation {
                FirstValues | Get => self.moved_at,
                _ if probe.awaited.iter().eq([&Awaited::Worker]) => self.delivers_at,
                _ => Time::ZERO,
            };
            probe.continues(world, earliest)
        });
        if let Some((id, since)) = self.joiner {
            let is_ready = world.ready().contains(&id);
            if is_ready || world.now > since + usual_time(world, Join) {
                (self.joiner, self.delivers_at) = (None, world.now + NEW_NODE);
                self.moved_at = world.now + MOVING;
                judge(world, Join, (!is_ready).then(|| format!("{id:?}")));
            }
        }
        self.begin(world);
    }

    fn serve(&mut self, it: Residents, world: &mut World) {
        let mut arrived = |parts: &[Bytes], what| {
            if let Some(probe) = parts.last().and_then(|id| self.open.get_mut(id)) {
                probe.awaited.remove(&what);
            }
        };
        for parts in world.receive(it.subscriber) {
            arrived(&parts, Awaited::Subscriber(it.subscriber.0));
        }
        for client in [it.server, it.worker, it.member] {
            for parts in world.receive(client) {
                if parts[0].starts_with(b"$zmesh.") {
                    continue;
                }
                arrived(&parts, Awaited::Worker);
                match client == it.server {
                    true => world.send(client, &parts),
                    false => world.send(client, &[b"$zmesh.done", &parts[0][..]]),
                }
            }
        }
    }

    fn begin(&mut self, world: &mut World) {
        let operation = Operation::ALL[world.dice.below(Operation::ALL.len() - 1)];
        let at = self.healthy[world.dice.below(self.healthy.len())];
        let (id, number) = (world.fresh().to_string(), world.dice.below(NAMES));
        let (verb, name) = match operation {
            Publish => ("$zmesh.publish", format!("a{number}")),
            Ordered => ("$zmesh.publish", format!("b{number}")),
            Value => ("$zmesh.publish", format!("v.live{number}")),
            Group => ("$zmesh.publish", format!("{GROUP}{number}")),
            Push => ("$zmesh.push", format!("work{number}")),
            Request => ("$zmesh.request", format!("work{number}")),
            Ready => ("$zmesh.ready", format!("new{id}.")),
            FirstValues | Get | Join => ("$zmesh.get", STORED.into()),
        };
        let client = match operation {
            Ready | FirstValues => world.connect_subscriber(at, &["$zmesh.ready", &name]),
            _ => world.connect(at, Socket::Dealer),
        };
        match operation {
            Ready | FirstValues => {}
            Get => world.send(client, &[verb, &name]),
            _ => world.send(client, &[verb, &id, &name, &id]),
        }
        let stored = (0..NAMES).map(|it| Awaited::Stored(format!("{STORED}{it}").into()));
        let subscribers = self.healthy.iter().map(|it| Awaited::Subscriber(*it));
        let mut awaited = BTreeSet::from([Awaited::Answer]);
        match operation {
            Publish | Ordered | Value => awaited.extend(subscribers),
            Group | Push | Request => awaited.extend([Awaited::Worker]),
            FirstValues | Get => awaited.extend(stored),
            Ready | Join => {}
        }
        let probe = Probe {
            operation,
            name,
            client,
            since: world.now,
            awaited,
            error: None,
            is_judged: self.judged.contains(&operation),
        };
        self.open.insert(id.into(), probe);
    }
}

impl Probe {
    /// Reads the answers. Returns whether the operation is still open. Its time does not run before
    /// `earliest`.
    fn continues(&mut self, world: &mut World, earliest: Time) -> bool {
        for parts in world.receive(self.client) {
            let arrived = match &parts[0][..] {
                b"$zmesh.error" => {
                    self.error = Some(parts);
                    continue;
                }
                b"$zmesh.ready" if parts[1] != self.name => continue,
                b"$zmesh.value" => Awaited::Stored(parts[1].clone()),
                verb if verb.starts_with(b"$zmesh.") => Awaited::Answer,
                _ => Awaited::Stored(parts[0].clone()),
            };
            self.awaited.remove(&arrived);
        }
        let is_late = world.now > self.since.max(earliest) + usual_time(world, self.operation);
        let has_failed = self.error.is_some() || is_late && !self.awaited.is_empty();
        if !has_failed && !self.awaited.is_empty() {
            return true;
        }
        if self.is_judged {
            judge(
                world,
                self.operation,
                has_failed.then(|| format!("{self:?}")),
            );
        }
        let closed = Input::ClientClosed(self.client.1);
        world.with_data(self.client.0, |data, now, _| data.core.handle(closed, now));
        false
    }
}

/// The limit for an operation. It allows for a hand-off and for relays, but for no timeout.
fn usual_time(world: &World, operation: Operation) -> Time {
    let time = Time::from_millis(500) + world.plan.longest_trip() * 20 + world.plan.disks.sync * 4;
    if operation == Join { time * 2 } else { time }
}

fn judge(world: &mut World, operation: Operation, failure: Option<String>) {
    *world.watch.counts.judged.entry(operation).or_default() += 1;
    if let Some(text) = failure {
        let text = format!("{operation:?} has failed or is late: {text}");
        world.watch.report(Kind::Harmed, text);
    }
}
