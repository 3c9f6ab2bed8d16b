//! Situations that random faults rarely reach, step by step.

use std::time::Duration;

use bytes::Bytes;
use chaos_tests::sim::data::{Data, Phase};
use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::network::{Firewall, HostId};
use chaos_tests::sim::patterns::Socket;
use chaos_tests::sim::plan::Plan;
use chaos_tests::sim::process::ProcessId;
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::watch::{ClientAt, Planted};
use chaos_tests::sim::world::World;
use zmesh_partition::Partition;

use super::{first_seed, little_traffic};

/// With this many queues or topics, each node owns some.
pub(super) const NAMES: usize = 30;

/// The process on the first host.
pub(super) const FIRST: ProcessId = ProcessId(1);

pub(super) struct Mesh(pub(super) World);

impl Mesh {
    /// Nodes of which the first ones have disks.
    pub(super) fn start(nodes: usize, disks: usize) -> Self {
        let mut mesh = Self::start_with(nodes, |plan| plan.disks = DiskPlan::everywhere(disks));
        for id in mesh.0.ids() {
            mesh.0.open_programs(id);
        }
        mesh.run(1.0);
        mesh
    }

    /// Nodes without any clients.
    pub(super) fn start_with(nodes: usize, change: impl FnOnce(&mut Plan)) -> Self {
        let mut plan = Plan::calm(first_seed(), nodes);
        little_traffic(&mut plan);
        plan.seeds = nodes;
        plan.latency = (Duration::from_millis(1), Duration::from_millis(1));
        change(&mut plan);
        let mut mesh = Self(World::new(plan, Tables::default()));
        assert!(mesh.0.start_mesh());
        mesh.run(5.0);
        mesh
    }

    pub(super) fn run(&mut self, seconds: f64) {
        self.0.run(Duration::from_secs_f64(seconds));
    }

    pub(super) fn node(&self, id: ProcessId) -> &Data {
        self.0.processes[&id].data.as_ref().unwrap()
    }

    fn connect(&mut self, at: ProcessId, socket: Socket) -> ClientAt {
        self.0.connect(at, socket)
    }

    fn send(&mut self, client: ClientAt, frames: &[&[u8]]) {
        self.0.send(client, frames);
    }

    fn receive(&mut self, client: ClientAt) -> Vec<Vec<Bytes>> {
        assert!(self.0.processes.contains_key(&client.0));
        self.0.receive(client)
    }

    /// Sends a command from a new client, and waits for half a second.
    pub(super) fn command(&mut self, at: ProcessId, frames: &[&[u8]]) -> ClientAt {
        let client = self.connect(at, Socket::Dealer);
        self.send(client, frames);
        self.run(0.5);
        client
    }

    /// Pushes or publishes to all names. Equal bodies have equal ids.
    pub(super) fn send_without_acks(&mut self, at: ProcessId, verb: &str, body: &str) -> ClientAt {
        let client = self.connect(at, Socket::Dealer);
        for name in names() {
            let id = format!("{name} {body}");
            self.send(client, &[verb, &id, &name, body].map(str::as_bytes));
        }
        client
    }

    /// Does that at the first node, and awaits the acks.
    pub(super) fn send_to_all(&mut self, verb: &str, body: &str) {
        let client = self.send_without_acks(FIRST, verb, body);
        self.run(3.0);
        let acks = self
            .receive(client)
            .into_iter()
            .filter(|it| it[0] == format!("{verb}ed"));
        assert_eq!(acks.count(), NAMES);
    }

    /// The owner of a name, and its replica.
    pub(super) fn holders(&self, name: &str) -> [ProcessId; 2] {
        let partition = Partition::of_topic(name.as_bytes());
        let process = |it: Option<_>| self.0.watch.process_of(it.unwrap()).unwrap();
        let owner = process(self.node(FIRST).core.mesh().owner_of(partition));
        [
            owner,
            process(self.node(owner).core.mesh().replica_of(partition)),
        ]
    }

    /// Starts more nodes without disks, so that the first node parks some of its copies.
    fn grow(&mut self) {
        for host in self.0.free_hosts() {
            self.0.start(host, false);
        }
        self.run(15.0);
        assert!(names().any(|it| !self.holders(&it).contains(&FIRST)));
    }

    pub(super) fn kill_all_but_first(&mut self) {
        self.0
            .ids()
            .into_iter()
            .skip(1)
            .for_each(|it| self.0.kill(it));
        self.run(20.0);
    }

    /// A worker for all names.
    fn worker(&mut self, at: ProcessId) -> ClientAt {
        let worker = self.connect(at, Socket::Dealer);
        for name in names() {
            self.send(worker, &[b"$zmesh.work", name.as_bytes(), b"10"]);
        }
        worker
    }

    pub(super) fn waiting_tasks(&self) -> usize {
        let nodes = self.0.ids().into_iter();
        nodes
            .map(|it| self.node(it).core.queues().stats().ready)
            .sum()
    }

    /// A new worker that has a task of a queue, and the id of that task.
    fn busy_worker(&mut self, at: ProcessId, queue: &[u8]) -> (ClientAt, Bytes) {
        self.command(FIRST, &[b"$zmesh.push", queue, queue, b"job"]);
        let worker = self.command(at, &[b"$zmesh.work", queue, b"1"]);
        let task = self.receive(worker).remove(0);
        assert_eq!(task[1], "job");
        (worker, task[0].clone())
    }
}

/// Names of queues, or of topics with `keep`.
fn names() -> impl Iterator<Item = String> {
    (0..NAMES).map(|it| format!("v.{it}"))
}

#[test]
fn a_parked_value_stays_if_its_successor_is_lost() {
    let mut mesh = Mesh::start(2, 1);
    mesh.send_to_all("$zmesh.publish", "old");
    mesh.grow();
    mesh.send_to_all("$zmesh.publish", "new");
    // A node asks every ten minutes which of its parked topics have ended.
    mesh.run(610.0);
    mesh.kill_all_but_first();
    assert_eq!(mesh.node(FIRST).core.values().stats().topics, NAMES);
}

#[test]
fn a_parked_value_ends_with_its_deletion() {
    let mut mesh = Mesh::start_with(2, |plan| plan.disks = DiskPlan::everywhere(1));
    mesh.send_to_all("$zmesh.publish", "old");
    mesh.grow();
    mesh.send_to_all("$zmesh.publish", "");
    assert!(mesh.node(FIRST).core.values().stats().topics > 0);
    // A node asks every ten minutes which of its parked topics have ended.
    mesh.run(610.0);
    assert_eq!(mesh.node(FIRST).core.values().stats().topics, 0);
}

#[test]
fn a_parked_task_keeps_its_id() {
    let mut mesh = Mesh::start(2, 1);
    mesh.send_to_all("$zmesh.push", "task");
    mesh.grow();
    mesh.kill_all_but_first();
    assert_eq!(mesh.waiting_tasks(), NAMES);
    mesh.send_to_all("$zmesh.push", "task");
    assert_eq!(mesh.waiting_tasks(), NAMES);
}

#[test]
fn draining_nodes_keep_on_their_disks_what_only_one_other_disk_has() {
    let mut mesh = Mesh::start(3, 3);
    mesh.send_to_all("$zmesh.push", "task");
    mesh.0.leave(ProcessId(2));
    mesh.0.leave(ProcessId(3));
    mesh.run(20.0);
    assert_eq!((mesh.0.ids(), mesh.waiting_tasks()), (vec![FIRST], NAMES));
    mesh.0.kill(FIRST);
    mesh.0.start(HostId(1), false);
    mesh.0.start(HostId(2), false);
    mesh.run(30.0);
    assert_eq!(mesh.waiting_tasks(), NAMES);
}

#[test]
fn a_job_stays_with_a_worker_whose_first_report_comes_through_another_node() {
    for is_at_owner in [false, true] {
        let mut mesh = Mesh::start(4, 0);
        let (holders, mut others) = (mesh.holders("jobs"), mesh.0.ids());
        others.retain(|it| !holders.contains(it));
        let lost = if is_at_owner { holders[0] } else { others[0] };
        let (_, id) = mesh.busy_worker(lost, b"jobs");
        let idle = mesh.command(holders[1], &[b"$zmesh.work", b"jobs", b"1"]);
        mesh.0.lose_host(lost);
        mesh.command(others[1], &[b"$zmesh.working", &id]);
        // Its node cannot repeat the report to a new owner.
        mesh.0.kill(others[1]);
        mesh.run(10.0);
        assert_eq!(mesh.0.is_one_mesh(), None, "the loss is noticed");
        assert_eq!(mesh.receive(idle).len(), 0, "at the owner: {is_at_owner}");
        mesh.run(40.0);
        assert_eq!(
            mesh.receive(idle).len(),
            1,
            "without further reports, it moves"
        );
    }
}

#[test]
fn a_task_that_is_resent_to_a_new_owner_stays_with_its_worker() {
    // The resend wins the race against the hand-off in about a third of the runs.
    for run in 0..10 {
        let mut mesh = Mesh::start_with(3, |plan| plan.seed += run);
        let [pusher, workers @ ..] = [(); 3].map(|()| mesh.connect(FIRST, Socket::Dealer));
        for (name, worker) in names().flat_map(|name| workers.map(|it| (name.clone(), it))) {
            mesh.send(worker, &[b"$zmesh.work", name.as_bytes(), b"100"]);
        }
        for to in [0, 3] {
            mesh.0.net.path(HostId(1), HostId(to)).latency = Duration::from_millis(100);
        }
        mesh.run(1.0);
        mesh.0.start(HostId(3), false);
        let mut received = 0;
        for round in 0..200 {
            for name in names().filter(|_| round < 100) {
                let id = format!("{name} {round}");
                mesh.send(pusher, &["$zmesh.push", &id, &name, &id].map(str::as_bytes));
            }
            mesh.run(0.02);
            received += workers.iter().flat_map(|it| mesh.receive(*it)).count();
        }
        assert_eq!((mesh.0.ready().len(), received), (4, 100 * NAMES), "{run}");
    }
}

#[test]
fn no_task_overtakes_one_that_is_held_after_a_pause() {
    let mut mesh = Mesh::start(2, 0);
    let [owner, other] = mesh.holders("jobs");
    let worker = mesh.command(other, &[b"$zmesh.work", b"jobs", b"2"]);
    // Both tasks then arrive before the answer to the owner's barrier.
    for (from, to) in [(0, 1), (1, 0)] {
        mesh.0.net.path(HostId(from), HostId(to)).latency = Duration::from_millis(200);
    }
    mesh.0.stall(owner, Duration::from_millis(1500));
    mesh.run(1.4);
    mesh.command(other, &[b"$zmesh.push", b"id", b"jobs", b"first"]);
    let pusher = mesh.connect(other, Socket::Push);
    mesh.send(pusher, &[b"jobs", b"second"]);
    mesh.run(4.0);
    let bodies = Vec::from_iter(mesh.receive(worker).into_iter().map(|it| it[1].clone()));
    assert_eq!(bodies, ["first", "second"]);
}

#[test]
fn a_node_passes_on_no_task_that_was_finished_during_its_pause() {
    let mut mesh = Mesh::start(3, 0);
    let (holders, mut others) = (mesh.holders("jobs"), mesh.0.ids());
    others.retain(|it| !holders.contains(it));
    let (owner, paused) = (holders[0], others[0]);
    let worker = mesh.command(paused, &[b"$zmesh.work", b"jobs", b"2"]);
    mesh.0.stall(paused, Duration::from_secs(8));
    mesh.command(owner, &[b"$zmesh.push", b"1", b"jobs", b"first"]);
    let other = mesh.command(owner, &[b"$zmesh.work", b"jobs", b"1"]);
    mesh.run(5.0);
    let task = mesh.receive(other).remove(0);
    mesh.send(other, &[b"$zmesh.done", &task[0]]);
    mesh.send(other, &[b"$zmesh.unwork", b"jobs"]);
    mesh.command(owner, &[b"$zmesh.push", b"2", b"jobs", b"second"]);
    mesh.run(8.0);
    let bodies = Vec::from_iter(mesh.receive(worker).into_iter().map(|it| it[1].clone()));
    assert_eq!(bodies, ["second"]);
}

#[test]
fn a_later_drain_does_not_prolong_an_earlier_one() {
    let mut mesh = Mesh::start_with(4, |plan| plan.budgets.task_bytes = Some(3000));
    let [early, middle, late] = [2, 3, 4].map(ProcessId);
    let staying = (0..1000)
        .map(|it| it.to_string())
        .filter(|it| mesh.holders(it)[0] == FIRST);
    let queues = Vec::from_iter(staying.take(2));
    // The last tasks wait at their nodes, because their owner has used up even its reserve.
    for (node, queue) in [early, late].into_iter().zip(&queues) {
        let pusher = mesh.connect(node, Socket::Push);
        for _ in 0..2 {
            mesh.send(pusher, &[queue.as_bytes(), &[0; 10_000]]);
            mesh.run(0.1);
        }
    }
    for node in [early, middle, late] {
        mesh.0.leave(node);
        mesh.run(3.0);
    }
    assert!(mesh.node(middle).awaits(mesh.node(early)));
    let worker = mesh.command(FIRST, &[b"$zmesh.work", queues[0].as_bytes(), b"10"]);
    for task in mesh.receive(worker) {
        mesh.send(worker, &[b"$zmesh.done", &task[0]]);
    }
    mesh.run(5.0);
    assert_eq!(mesh.0.in_phase(Phase::Leaving), [early, late]);
}

#[test]
fn a_stale_disk_delivers_no_task_that_was_finished_meanwhile() {
    let mut mesh = Mesh::start(3, 3);
    mesh.send_to_all("$zmesh.push", "task");
    assert!(mesh.node(ProcessId(3)).core.queues().stats().ready > 0);
    mesh.0.kill(ProcessId(3));
    let worker = mesh.connect(FIRST, Socket::Dealer);
    names().for_each(|it| mesh.send(worker, &[b"$zmesh.work", it.as_bytes(), b"100"]));
    mesh.run(10.0);
    let tasks = mesh.receive(worker);
    assert_eq!(tasks.len(), NAMES);
    tasks
        .iter()
        .for_each(|it| mesh.send(worker, &[b"$zmesh.done", &it[0]]));
    mesh.run(1.0);
    // It owns its queues again before the others can ack their hand-off.
    for id in mesh.0.ids() {
        mesh.0.with_data(id, |data, now, _| {
            data.disk.as_mut().unwrap().stalled_until = now + Duration::from_secs(8);
        });
    }
    for (from, to) in [(0, 2), (1, 2), (2, 0), (2, 1)] {
        mesh.0.net.path(HostId(from), HostId(to)).latency = Duration::from_millis(150);
    }
    mesh.0.start(HostId(2), false);
    mesh.run(6.0);
    assert_eq!(mesh.0.ready().len(), 3);
    mesh.run(15.0);
    assert_eq!(mesh.receive(worker).len(), 0);
}

#[test]
fn a_drain_does_not_wait_for_the_session_with_a_dead_node() {
    let mut mesh = Mesh::start(4, 0);
    mesh.0.connect_subscriber(ProcessId(4), &["x"]);
    mesh.run(1.0);
    mesh.0.lose_host(ProcessId(4));
    mesh.command(
        FIRST,
        &["$zmesh.publish", "id", "x", "body"].map(str::as_bytes),
    );
    mesh.0.leave(FIRST);
    mesh.run(15.0);
    assert!(!mesh.0.ids().contains(&FIRST));
}

#[test]
fn a_queue_that_arrives_before_its_ring_is_not_awaited() {
    let mut mesh = Mesh::start(3, 0);
    mesh.send_to_all("$zmesh.push", "task");
    for id in [FIRST, ProcessId(2)] {
        (mesh.0).with_data(id, |data, _, _| data.view_lag = Duration::from_millis(100));
    }
    // It stays alive after its hand-off.
    mesh.0.watch.planted = Some(Planted::StuckDrain);
    mesh.0.leave(ProcessId(3));
    mesh.run(1.0);
    let worker = mesh.worker(FIRST);
    mesh.run(0.3);
    assert_eq!(mesh.receive(worker).len(), NAMES);
}

#[test]
fn workers_behind_a_closed_port_get_tasks_only_when_it_is_open_again() {
    let (mut mesh, host) = (Mesh::start(3, 0), HostId(2));
    let world = &mut mesh.0;
    (world.net).close_port(host, Firewall::Drop, world.now, &mut world.agenda);
    mesh.run(12.0);
    mesh.send_to_all("$zmesh.push", "task");
    let worker = mesh.worker(ProcessId(3));
    mesh.run(0.1);
    assert_eq!(mesh.waiting_tasks(), NAMES);
    mesh.0.net.open_port(host);
    mesh.run(15.0);
    assert!(mesh.receive(worker).len() >= NAMES);
}

#[test]
fn a_task_behind_a_long_backlog_does_not_time_out() {
    let mut mesh = Mesh::start_with(2, |plan| {
        (plan.window, plan.tasks.time) = (32 << 10, Duration::from_secs(1));
    });
    let [owner, replica] = mesh.holders("orders");
    let pusher = mesh.command(owner, &[b"$zmesh.push", b"first", b"orders", b"job"]);
    let [from, to] = [owner, replica].map(|it| mesh.0.processes[&it].host);
    mesh.0.net.path(from, to).bandwidth = 200_000;
    for id in (0..6000_u32).map(u32::to_be_bytes) {
        mesh.send(
            pusher,
            &[b"$zmesh.push-later", &id, b"orders", b"60000", &[0; 200]],
        );
    }
    let far = mesh.command(replica, &[b"$zmesh.work", b"orders", b"1"]);
    let near = mesh.command(owner, &[b"$zmesh.work", b"orders", b"1"]);
    mesh.run(3.0);
    assert_eq!([far, near].map(|it| mesh.receive(it).len()), [0, 0]);
}

#[test]
fn a_long_job_holds_up_only_the_drain_of_its_own_node() {
    let mut mesh = Mesh::start(4, 0);
    let (busy, idle) = (ProcessId(2), ProcessId(3));
    let (worker, id) = mesh.busy_worker(busy, b"jobs");
    for node in [busy, idle] {
        mesh.0.leave(node);
        mesh.run(5.0);
    }
    let run = |mesh: &Mesh| [busy, idle].map(|it| mesh.0.ids().contains(&it));
    assert_eq!(run(&mesh), [true, false]);
    mesh.send(worker, &[b"$zmesh.done", &id]);
    mesh.run(5.0);
    assert_eq!((run(&mesh), mesh.waiting_tasks()), ([false; 2], 0));
}

#[test]
fn a_network_partition_does_not_use_the_only_attempt_of_a_running_job() {
    for (at, alone) in (0..3).flat_map(|at| [0, 1, 2].map(|alone| (at, HostId(alone)))) {
        let mut mesh = Mesh::start_with(3, |plan| {
            (plan.tasks.attempts, plan.tasks.time) = (1, Duration::from_secs(2));
        });
        let (worker, id) = mesh.busy_worker(ProcessId(at + 1), b"orders");
        for (is_open, seconds) in [(true, 2), (false, 40), (true, 25)] {
            for other in (0..3).map(HostId).filter(|it| *it != alone) {
                mesh.0.net.path(alone, other).open = is_open;
                mesh.0.net.path(other, alone).open = is_open;
            }
            for _ in 0..seconds {
                mesh.send(worker, &[b"$zmesh.working", &id]);
                mesh.run(1.0);
                for node in mesh.0.ids() {
                    let dead = mesh.node(node).core.queues().stats().dead;
                    assert_eq!(dead, 0, "{node:?} {worker:?} {alone:?} {is_open}");
                }
            }
        }
    }
}
