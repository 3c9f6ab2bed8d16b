//! Unchanged ZeroMQ programs, while the nodes of their hosts restart.
//!
//! A PULL socket and a durable subscriber must get everything, and in order. A REQ socket must go
//! on. The mesh has the settings of `zmesh init`, and each socket has the buffers of libzmq.

mod libzmq;
mod programs;

use bytes::Bytes;
use zmesh_core::core::ClientKind;

use self::programs::{Consumer, Requester, Server};
use super::Time;
use super::data::DRAIN_TIMEOUT;
use super::network::HostId;
use super::patterns::Socket;
use super::plan::Plan;
use super::process::ProcessId;
use super::swarm::Outcome;
use super::tables::Tables;
use super::watch::ClientAt;
use super::world::World;
use crate::oracle::Kind;

/// The process of all plain programs.
const PROCESS: ProcessId = ProcessId(8999);

/// The prefixes of the durable subscriber.
const PREFIXES: [&str; 3] = ["raised", "cleared", "noted"];

/// The name of the queue, the group and the service.
const NAME: &str = "plain";

const RESTARTS: usize = 4;

/// After this time in a whole mesh, a program counts as hung.
const PATIENCE: Time = Time::from_secs(30);

/// The plain programs of a run.
#[derive(Default)]
pub struct Programs {
    consumers: Vec<Consumer>,
    requesters: Vec<Requester>,
    servers: Vec<Server>,
}

/// A pusher and a publisher, which send the same numbers through one node while that is ready.
struct Producer {
    host: HostId,
    clients: Option<(ClientAt, ClientAt)>,
    sent: u64,
}

/// The plan of such a run, for the seed and size of another one.
pub fn plan_of(drawn: &Plan) -> Plan {
    let mut plan = Plan::calm(drawn.seed, drawn.nodes.clamp(3, 5)).with_init();
    (plan.is_traced, plan.traces_links) = (drawn.is_traced, drawn.traces_links);
    plan.disks.damage = 0.0;
    plan
}

/// Restarts one or two nodes at a time. In every third run, the consumers' nodes are then killed.
pub fn run(drawn: Plan, tables: &mut Tables) -> Outcome {
    let mut world = World::new(plan_of(&drawn), std::mem::take(tables));
    if world.start_mesh() {
        world.play_restarts();
    }
    world.outcome(Time::ZERO, tables)
}

/// Restarts the node of a REQ socket whose requests take this long.
pub fn run_slow_calls(drawn: Plan, work: Time, tables: &mut Tables) -> Outcome {
    let mut world = World::new(plan_of(&drawn), std::mem::take(tables));
    if world.start_mesh() {
        world.play_slow_calls(work);
    }
    world.outcome(Time::ZERO, tables)
}

/// What the endpoint for this type of socket makes of it.
pub(super) fn kind(socket_type: &[u8]) -> ClientKind {
    let name = Bytes::from(NAME);
    match socket_type {
        b"PULL" => ClientKind::Puller(name),
        b"SUB" => ClientKind::Member(name),
        b"REP" => ClientKind::ReconnectingRep {
            service: name,
            has_ids: true,
        },
        _ => ClientKind::Requester {
            service: name,
            errors: false,
        },
    }
}

impl World {
    pub(super) fn run_plain_programs(&mut self) {
        let mut all = std::mem::take(&mut self.plain);
        let (outside, _) = &mut self.outside();
        all.consumers.iter_mut().for_each(|it| it.run(outside));
        all.requesters.iter_mut().for_each(|it| it.run(outside));
        all.servers.iter_mut().for_each(|it| it.run(outside));
        self.plain = all;
    }

    fn play_restarts(&mut self) {
        let [own, other, source] = [(); 3].map(|()| self.random_host());
        let dice = &mut self.dice;
        self.plain = Programs {
            consumers: ["PULL", "SUB"]
                .map(|it| Consumer::new(it, own, dice))
                .into(),
            requesters: (0..3).map(|_| Requester::new(own, dice)).collect(),
            servers: (0..2).map(|_| Server::new(other, dice)).collect(),
        };
        self.run(Time::from_secs(2));

        let producer = &mut Producer {
            host: source,
            clients: None,
            sent: 0,
        };
        for _ in 0..RESTARTS {
            let hosts = [own, other, self.random_host()];
            let hosts = [(); 2].map(|()| hosts[self.dice.below(hosts.len())]);
            self.restart_together(hosts, producer);
            self.check_requesters(producer);
        }
        for number in self.plain.consumers.iter().filter_map(|it| it.overtaken) {
            let text = format!("{number} came after a later one");
            self.watch.report(Kind::TaskOrder, text);
        }

        if self.plan.seed.is_multiple_of(3) && own != source {
            self.node_of(own).into_iter().for_each(|it| self.kill(it));
            self.produce(producer, Time::from_secs(2), |_| false);
            self.start(own, false);
        }
        self.check_consumers(producer.sent);
    }

    fn play_slow_calls(&mut self, work: Time) {
        let (own, other) = (HostId(0), HostId(1));
        let mut server = Server::new(other, &mut self.dice);
        server.work = work;
        self.plain.servers.push(server);
        let requester = Requester::new(own, &mut self.dice);
        self.plain.requesters.push(requester);

        let producer = &mut Producer {
            host: other,
            clients: None,
            sent: 0,
        };
        for _ in 0..RESTARTS {
            let time = self.dice.time(Time::from_secs(2), work);
            self.run(time);
            self.restart_together([own; 2], producer);
            self.check_requesters(producer);
        }
    }

    fn random_host(&mut self) -> HostId {
        HostId(self.dice.below(self.plan.nodes) as u16)
    }

    fn node_of(&self, host: HostId) -> Option<ProcessId> {
        self.processes
            .values()
            .find(|it| it.host == host)
            .map(|it| it.id)
    }

    /// Drains these nodes a moment apart, and starts each again soon after its exit.
    fn restart_together(&mut self, hosts: [HostId; 2], producer: &mut Producer) {
        for host in hosts {
            let time = self.dice.time(Time::ZERO, Time::from_millis(1500));
            self.produce(producer, time, |_| false);
            self.node_of(host).and_then(|it| self.drain(it));
        }
        let is_whole = self.produce(producer, 3 * DRAIN_TIMEOUT, |world| {
            for host in hosts {
                if world.node_of(host).is_none() && world.dice.chance(0.05) {
                    world.start(host, false);
                }
            }
            world.ready().len() == world.plan.nodes && world.is_one_mesh().is_none()
        });
        if !is_whole {
            let why = self.is_one_mesh().unwrap_or_default();
            self.watch.report(Kind::NotConverged, why);
        }
        self.end_round();
    }

    fn check_requesters(&mut self, producer: &mut Producer) {
        let since = self.now;
        let go_on = |it: &mut Self| it.plain.requesters.iter().all(|it| it.answered_at > since);
        self.produce(producer, PATIENCE, go_on);
        for hung in self
            .plain
            .requesters
            .extract_if(.., |it| it.answered_at <= since)
        {
            let text = format!("a REQ socket hangs since {:?}", hung.answered_at);
            self.watch.report(Kind::Overdue, text);
        }
        self.watch.counts.requests = self.plain.requesters.iter().map(|it| it.replies).sum();
    }

    fn check_consumers(&mut self, sent: u64) {
        self.plain
            .consumers
            .iter_mut()
            .for_each(|it| it.work = Time::ZERO);
        let has_all = |it: &Consumer| it.got.len() as u64 == sent;
        self.run_until(3 * PATIENCE, |it| it.plain.consumers.iter().all(has_all));
        for consumer in &self.plain.consumers {
            self.watch.counts.tasks += consumer.got.len() as u64;
            if let Some(first) = (0..sent).find(|it| !consumer.got.contains(it)) {
                let text = format!("{} of {sent} arrived, but not {first}", consumer.got.len());
                self.watch.report(Kind::TaskLost, text);
            }
        }
    }

    /// Like [`World::run_until`], while the producer sends.
    fn produce(
        &mut self,
        producer: &mut Producer,
        limit: Time,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> bool {
        self.run_until(limit, |world| {
            producer.send(world);
            is_done(world)
        })
    }
}

impl Producer {
    fn send(&mut self, world: &mut World) {
        let Some(node) = world
            .node_of(self.host)
            .filter(|it| world.ready().contains(it))
        else {
            self.clients = None;
            return;
        };
        let connect = || {
            (
                world.connect(node, Socket::Push),
                world.connect(node, Socket::Pub),
            )
        };
        let (pusher, publisher) = *self.clients.get_or_insert_with(connect);
        for _ in 0..world.dice.between(0, 6) {
            let (number, prefix) = (self.sent.to_be_bytes(), world.dice.below(PREFIXES.len()));
            world.send(pusher, &[NAME.as_bytes(), &number]);
            world.send(publisher, &[PREFIXES[prefix].as_bytes(), &number]);
            self.sent += 1;
        }
    }
}
