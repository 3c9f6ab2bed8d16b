//! All parameters of a run that the seed determines in advance.

mod fault;
mod promise;
mod rates;
mod users;

use std::time::Duration;

use zmesh_core::core::{self, Core, Input, Rules};
use zmesh_core::mesh::Instance;
use zmesh_core::pubsub::Limits;
use zmesh_core::settings::{QueueConfig, QueuePolicy, QueueRule};

pub use self::fault::Fault;
use self::fault::draw_faults;
pub use self::rates::BACKLOG_NODES;
use super::Time;
use super::backlog::Backlog;
use super::budgets::BudgetPlan;
use super::clients::FRAMES;
use super::dice::Dice;
use super::disk::DiskPlan;
use super::edges::EdgePlan;
use super::keys::KeyPlan;
use super::library::ApplicationPlan;
use super::network::{HostId, Path};
use super::patterns::acked::AckedPlan;
use super::patterns::groups::GroupPlan;
use super::patterns::requests::RequestPlan;
use super::patterns::state::WritePlan;
use super::patterns::tasks::TaskPlan;
use super::patterns::values::ValuePlan;
use super::rounds::OWNERS;
use super::site::Site;
use super::trial::Defect;
use super::watch::Planted;

/// Default limit of the memory for all subscribers' queues of a node.
const QUEUE_BUDGET: usize = 16 << 20;

/// In a larger mesh, idle links rest.
const SMALL_MESH: usize = 20;

/// In a large mesh, only about so many hosts have clients. Most links are then idle, and the load
/// does not grow with the mesh.
pub(super) const CLIENT_HOSTS: usize = 6;

/// Capacities of a connection, in bytes.
const WINDOWS: [usize; 3] = [32 << 10, 256 << 10, 2 << 20];

/// Prefixes of topics that can have their own queue rule.
const RULED: [&str; 3] = ["a", "a 1", "b."];

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed, which determines all other parameters.
    pub seed: u64,
    /// Nodes at the start.
    pub nodes: usize,
    /// Number of hosts. Joining nodes need free ones.
    pub hosts: usize,
    /// The setting of all nodes.
    pub min_copies: u8,
    /// Whether the harness destroys at most one node's data in each round.
    pub keeps_promise: bool,
    /// Number of rounds, each with faults and the time to repair.
    pub rounds: u32,
    /// Duration of the faults of a round.
    pub trouble: Time,
    /// Kinds of faults, with the mean time between two faults of each kind.
    pub faults: Vec<(Fault, Time)>,
    /// The only kind of fault in the last round. Beside others, it would allow more exceptions.
    pub last_fault: Option<Fault>,
    /// Maximum duration of a fault.
    pub longest_fault: Time,
    /// Number of seeds that each node gets.
    pub seeds: usize,
    /// Whether seeds are host names instead of addresses.
    pub named_seeds: bool,
    /// Minimum latency of a path, and its jitter.
    pub latency: (Time, Time),
    /// Capacity of each direction of a connection, in bytes.
    pub window: usize,
    /// The bytes per second of each path, unless it is that of a data centre.
    pub bandwidth: Option<u64>,
    /// The tasks and values that the mesh gets before the faults.
    pub backlog: Backlog,
    /// Maximum number of publishers for each node.
    pub publishers: usize,
    /// Maximum number of subscribers for each node.
    pub subscribers: usize,
    /// Mean time between two bursts of a publisher.
    pub publish_every: Time,
    /// Maximum number of messages in a burst.
    pub burst: usize,
    /// Share of slow subscribers, from 0 to 1.
    pub slow_subscribers: f64,
    /// Limits of each subscriber's queue.
    pub queue: QueueConfig,
    /// Queue rules for some topics.
    pub queue_rules: Vec<QueueRule>,
    /// Memory limit for all subscribers' queues of a node.
    pub queue_budget: usize,
    /// Maximum number of unacked bytes of one publisher.
    pub connection_budget: usize,
    /// Maximum number of unacked bytes of all publishers of a node.
    pub node_budget: usize,
    /// Parameters of the work queues.
    pub tasks: TaskPlan,
    /// Parameters of the groups.
    pub groups: GroupPlan,
    /// Parameters of acked publishing.
    pub acked: AckedPlan,
    /// Parameters of request/reply.
    pub requests: RequestPlan,
    /// Parameters of topics with kept messages.
    pub values: ValuePlan,
    /// Parameters of acked values.
    pub writes: WritePlan,
    /// The programs that use a library.
    pub applications: Vec<ApplicationPlan>,
    /// Whether queues and groups have the rules of `zmesh init` instead of their own.
    pub has_init_rules: bool,
    /// How the hosts differ.
    pub site: Site,
    /// The disks of the hosts.
    pub disks: DiskPlan,
    /// Tight limits for tasks and values.
    pub budgets: BudgetPlan,
    /// The operator's changes of keys.
    pub keys: KeyPlan,
    /// The hub and its edges, if there are several meshes.
    pub edges: EdgePlan,
    /// The fault of the trial that follows the run.
    pub trial: Option<Defect>,
    /// A planted bug, to test the checks.
    pub planted: Option<Planted>,
    /// Whether the faults, and what becomes of tasks and values, are printed.
    pub is_traced: bool,
    /// Whether messages about queues, last values and requests are printed, too.
    pub traces_links: bool,
    /// Whether cuts drop only full packets, and firewalls only new connections.
    pub has_partial_faults: bool,
}

/// Small meshes are the most common, and the cheapest.
fn draw_nodes(dice: &mut Dice) -> usize {
    let (least, most) = match dice.below(10) {
        0..6 => (2, 5),
        6..9 => (6, 9),
        _ => (10, 16),
    };
    dice.between(least, most) as usize
}

impl Plan {
    /// A random run. Without a given number, it has 2 to 16 nodes. Even seeds stay within the
    /// manual's promise.
    pub fn of_seed(seed: u64, nodes: Option<usize>) -> Self {
        let is_even = seed.is_multiple_of(2) && nodes.is_none_or(|it| it >= OWNERS);
        let drawn = Self::in_memory(seed, nodes).nodes;
        let nodes = drawn.max(if is_even { OWNERS } else { 0 });
        let mut plan = Self::in_memory(seed, Some(nodes));
        if is_even {
            plan.add_acked_data();
        }
        let plan = plan.with_disks().with_bad_nodes().with_shortages();
        let plan = match is_even {
            true => plan.with_promise(),
            false => plan.without_promise(),
        };
        plan.with_rates().with_absences().with_users()
    }

    /// The same run without disks, bad nodes, shortages and a trial.
    fn in_memory(seed: u64, nodes: Option<usize>) -> Self {
        let dice = &mut Dice::new(seed ^ 0x5eed_0f91);
        let nodes = nodes.unwrap_or(draw_nodes(dice));
        let (seconds, ms) = (Duration::from_secs, Duration::from_millis);
        let (faults, small) = (draw_faults(dice), dice.chance(0.3));
        let policy = dice.pick(&QueuePolicy::ALL.map(|(_, policy)| policy));
        let latency = [(0, 1), (1, 2), (5, 20), (30, 50)].map(|(from, to)| (ms(from), ms(to)));
        let connection_budget = dice.pick(&[2000, 30_000, 1 << 22]).unwrap_or(30_000);
        let tasks = match dice.chance(0.4) {
            true => TaskPlan::none(),
            false => TaskPlan::draw(dice),
        };
        Self {
            seed,
            nodes,
            hosts: nodes + 3,
            min_copies: 1,
            keeps_promise: false,
            rounds: 1,
            trouble: dice.time(
                seconds(15),
                seconds(if nodes > SMALL_MESH { 40 } else { 90 }),
            ),
            faults,
            last_fault: None,
            longest_fault: seconds(dice.pick(&[2, 8, 30]).unwrap_or(8)),
            seeds: dice.between(1, 3) as usize,
            named_seeds: dice.chance(0.3),
            latency: dice.pick(&latency).unwrap_or(latency[0]),
            window: dice.pick(&WINDOWS).unwrap_or(WINDOWS[1]),
            bandwidth: None,
            backlog: Backlog::default(),
            publishers: dice.between(1, 2) as usize,
            subscribers: dice.between(1, 3) as usize,
            publish_every: dice.time(ms(20), ms(400)),
            burst: dice.between(1, 12) as usize,
            slow_subscribers: dice.pick(&[0.0, 0.1, 0.4]).unwrap_or(0.0),
            queue: QueueConfig {
                bytes: if small { 2000 } else { 16 << 20 },
                policy: policy.unwrap_or(QueuePolicy::DropNewest),
            },
            queue_rules: Vec::new(),
            queue_budget: QUEUE_BUDGET,
            connection_budget,
            node_budget: connection_budget * 3,
            tasks,
            requests: RequestPlan::draw(dice),
            groups: GroupPlan::none(),
            acked: AckedPlan::none(),
            values: ValuePlan::none(),
            writes: WritePlan::none(),
            applications: Vec::new(),
            has_init_rules: false,
            site: Site::default(),
            disks: DiskPlan::default(),
            budgets: BudgetPlan::default(),
            keys: KeyPlan::draw(&mut Dice::new(seed ^ 0x0bad_cafe)),
            edges: EdgePlan::default(),
            trial: None,
            planted: None,
            is_traced: false,
            traces_links: false,
            has_partial_faults: false,
        }
        .with_groups()
    }

    /// Adds random parameters of groups and acked publishing.
    fn with_groups(mut self) -> Self {
        let dice = &mut Dice::new(self.seed ^ 0x6701_7b5a);
        // With little memory, a queue would need minutes for the messages of all publishers.
        if !self.tasks.is_small && dice.chance(0.5) {
            self.groups = GroupPlan::draw(dice);
        }
        if dice.chance(0.5) {
            self.acked = AckedPlan::draw(dice);
        }
        self.with_limits()
    }

    /// Adds random queue rules, and in some runs very small limits.
    fn with_limits(mut self) -> Self {
        let dice = &mut Dice::new(self.seed ^ 0x11a1_7500);
        let policies = QueuePolicy::ALL.map(|(_, policy)| policy);
        // Rules apply only to subscribers' queues, so runs with groups have none.
        let has_rules = dice.chance(0.3) && self.groups.members == 0;
        for prefix in RULED.iter().filter(|_| has_rules) {
            if let Some(policy) = dice.pick(&policies) {
                self.queue_rules.push(QueueRule {
                    prefix: (*prefix).into(),
                    policy,
                    bytes: dice.chance(0.5).then_some(400),
                });
            }
        }
        if dice.chance(0.1) {
            self.queue_budget = 4000;
        }
        // With small limits, messages of acked publishers would soon be refused.
        if self.acked.publishers == 0 && dice.chance(0.3) {
            (self.connection_budget, self.node_budget) = (300, 900);
        }
        self.with_values()
    }

    /// Adds topics with kept messages, unless subscribers lose many messages.
    fn with_values(mut self) -> Self {
        let dice = &mut Dice::new(self.seed ^ 0x7a1e_5000);
        let has_room = self.queue.bytes > 1 << 20 && self.queue_budget == QUEUE_BUDGET;
        if has_room && dice.chance(0.4) {
            self.values = ValuePlan::draw(dice);
        }
        self.with_state()
    }

    /// Adds acked values, and the circumstances in which values and tasks are most at risk.
    fn with_state(mut self) -> Self {
        let dice = &mut Dice::new(self.seed ^ 0x57a7_e000);
        if dice.chance(0.5) {
            self.writes = WritePlan::draw(dice);
        }
        self.site = Site::draw(dice, self.hosts);
        if dice.chance(0.3) {
            self.tasks.make_backlog();
            self.groups.make_backlog();
        }
        let may_crash = !self.is_orderly();
        for (fault, share, is_possible) in [
            (Fault::DrainDuringJoin, 0.25, true),
            (Fault::PauseThenKill, 0.2, may_crash),
            (Fault::LoseZone, 0.6, may_crash && self.site.zones > 0),
        ] {
            let mean = dice.time(Duration::from_secs(8), Duration::from_secs(40));
            if dice.chance(share) && is_possible {
                self.faults.push((fault, mean));
            }
        }
        self.with_jobs()
    }

    /// Adds acked pushes, long jobs and purges.
    fn with_jobs(mut self) -> Self {
        let dice = &mut Dice::new(self.seed ^ 0x10b5_0000);
        self.tasks.has_jobs = self.tasks.pushers > 0 && dice.chance(0.6);
        self.tasks.draw_control(dice);
        self
    }

    /// Adds disks and their faults to most runs with tasks or values.
    fn with_disks(mut self) -> Self {
        let dice = &mut Dice::new(self.seed ^ 0xd15c_0000);
        if !self.has_state() || dice.chance(0.4) {
            return self;
        }
        self.disks = DiskPlan::draw(dice, self.hosts);
        let may_crash = !self.is_orderly() || dice.chance(0.5);
        for (fault, share) in [
            (Fault::PowerFailure, 0.6),
            (Fault::StopAll, 0.2),
            (Fault::StallDisk, 0.3),
        ] {
            let mean = dice.time(Duration::from_secs(10), Duration::from_secs(50));
            if dice.chance(share) && may_crash {
                self.faults.push((fault, mean));
            }
        }
        self
    }

    /// Adds the trial, nodes with weight 0, and faults that a node survives.
    fn with_bad_nodes(mut self) -> Self {
        let dice = &mut Dice::new(self.seed ^ 0x0bad_40de);
        self.trial = Some(Defect::of_seed(self.seed));
        let share = dice.pick(&[0.0, 0.0, 0.0, 0.0, 0.3, 0.7]).unwrap_or(0.0);
        let hosts = (0..self.hosts as u16).map(HostId);
        self.site.weightless = hosts.filter(|_| dice.chance(share)).collect();
        let may_fail = !self.is_orderly();
        for (fault, share, is_possible) in [
            (Fault::FailDisk, 0.3, !self.disks.hosts.is_empty()),
            (Fault::ClosePort, 0.2, true),
            (Fault::Star, 0.1, true),
            (Fault::Flap, 0.15, true),
            (Fault::NewAddress, 0.15, true),
        ] {
            let mean = dice.time(Duration::from_secs(15), Duration::from_secs(60));
            if dice.chance(share) && is_possible && may_fail {
                self.faults.push((fault, mean));
            }
        }
        self
    }

    /// Adds tight budgets, full disks and wrong clocks.
    fn with_shortages(mut self) -> Self {
        let dice = &mut Dice::new(self.seed ^ 0x5407_7a6e);
        self.budgets = BudgetPlan::draw(dice, &self);
        let (has_disks, may_fail) = (!self.disks.hosts.is_empty(), !self.is_orderly());
        let has_times = self.tasks.has_jobs || self.writes.writers > 0;
        for (fault, share, is_possible) in [
            (Fault::FillDisk, 0.4, may_fail && has_disks),
            (Fault::WrongClock, 0.4, may_fail && has_times),
            (Fault::ChangeBudget, 0.7, self.budgets.kept_size.is_some()),
        ] {
            let mean = dice.time(Duration::from_secs(8), Duration::from_secs(40));
            if dice.chance(share) && is_possible {
                self.faults.push((fault, mean));
            }
        }
        self
    }

    /// Whether the mesh has so many nodes that idle links rest.
    pub fn is_large(&self) -> bool {
        self.nodes > SMALL_MESH
    }

    /// Whether clients connect to the node of this host whenever it starts.
    pub fn has_clients(&self, host: HostId) -> bool {
        !self.is_large() || usize::from(host.0).is_multiple_of(self.nodes / CLIENT_HOSTS)
    }

    /// The longest time that a packet needs on a path without faults.
    pub fn longest_trip(&self) -> Time {
        let path = self.path();
        path.latency + path.jitter
    }

    /// Whether the run has tasks or acked values.
    pub fn has_state(&self) -> bool {
        self.tasks.pushers + self.groups.members + self.writes.writers + self.values.writers > 0
    }

    /// A run without faults and with high limits, for tests that add one thing.
    pub fn calm(seed: u64, nodes: usize) -> Self {
        Self {
            faults: Vec::new(),
            trouble: Duration::from_secs(15),
            slow_subscribers: 0.0,
            publishers: 2,
            subscribers: 3,
            publish_every: Duration::from_millis(50),
            burst: 6,
            queue: QueueConfig {
                bytes: 16 << 20,
                policy: QueuePolicy::DropNewest,
            },
            queue_rules: Vec::new(),
            queue_budget: QUEUE_BUDGET,
            connection_budget: 20_000,
            node_budget: 60_000,
            tasks: TaskPlan::calm(),
            groups: GroupPlan::calm(),
            acked: AckedPlan::calm(),
            values: ValuePlan::calm(),
            writes: WritePlan::calm(),
            site: Site::default(),
            requests: RequestPlan::calm(),
            keys: KeyPlan::none(),
            ..Self::in_memory(seed, Some(nodes))
        }
    }

    /// Whether nodes and clients only join and leave gracefully.
    fn is_orderly(&self) -> bool {
        self.faults.iter().all(|(fault, _)| fault.is_orderly())
    }

    /// The core of a new node.
    pub fn core(&self, me: Instance, host: HostId, now: Time) -> Core {
        let limits = core::Limits {
            router: self.limits(),
            queues: self.budgets.tighten(self.tasks.limits()),
            services: self.requests.limits(),
        };
        zmesh_core::invariants::enable();
        let mut core = Core::new(me, limits, now);
        core.set_explaining(self.is_traced);
        self.edges.configure(&mut core, host);
        self.load_rules(&mut core, host, self.budgets.kept_size, now);
        core
    }

    /// Passes the rules of a host to its core. Without a `kept-size`, all values fit.
    pub fn load_rules(&self, core: &mut Core, host: HostId, kept_size: Option<usize>, now: Time) {
        let mut topics = self.site.topic_rules(host, self.values.keep);
        self.budgets.add_rules(&mut topics);
        self.backlog.add_rule(&mut topics);
        self.add_followed_rules(&mut topics);
        let rules = Rules {
            queue: self.queue,
            queue_budget: self.queue_budget,
            queue_rules: &self.queue_rules,
            topics: &topics,
            kept_size: kept_size.unwrap_or((16 << 20) + 2 * self.backlog.bytes()),
            services: &self.requests.rules(),
            queues: &self.work_queue_rules(),
        };
        core.handle(Input::Rules(rules), now);
    }

    fn limits(&self) -> Limits {
        Limits {
            frames: FRAMES,
            connection_budget: self.connection_budget,
            node_budget: self.node_budget,
            subscriptions: 100,
            queue: self.queue,
            queue_budget: self.queue_budget,
        }
    }

    /// The parameters of every path without faults.
    pub fn path(&self) -> Path {
        let mut path = Path::local();
        path.latency += self.latency.0;
        path.jitter += self.latency.1;
        path.bandwidth = self.bandwidth.unwrap_or(path.bandwidth);
        path
    }
}
