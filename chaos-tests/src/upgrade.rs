//! Upgrades a mesh node by node under load, and checks that no message, task or last value is lost.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::Args;
use tempfile::TempDir;
use zmesh_node::auth::http_token;
use zmesh_node::keys::KeyPair;
use zmesh_node::report;

use crate::live::keys::write_secret;
use crate::live::language::Language;
use crate::live::load::{CLIENT_PORT, Loader, Publish};
use crate::live::mesh::{new_cluster, settle, wait_subscribed};
use crate::live::named::{Received, Subscriber, reached_any};
use crate::live::network::Network;
use crate::live::options::{Options, program, zmesh};
use crate::live::state::State;
use crate::live::{Node, http, wait};
use crate::oracle::Effect;

/// Nodes of the mesh. Each has a publisher, and a subscriber that is also connected to the next.
const NODES: usize = 3;

/// Topics of each publisher, and the size of a message in bytes.
const TOPICS: u16 = 4;
const SIZE: usize = 100;

/// `upgrade`
#[derive(Clone, Debug, Args)]
pub struct UpgradeArgs {
    /// The older program. `packaging/build-older COMMIT` builds one
    #[arg(long, value_name = "PROGRAM")]
    pub from: PathBuf,
    /// Messages per second of all publishers together
    #[arg(long, default_value_t = 20_000)]
    pub rate: u32,
    /// Give the mesh a key, so that its links are encrypted
    #[arg(long)]
    pub key: bool,
    /// Give each node a data folder, and also upgrade a mesh that was killed whole, and go back
    #[arg(long)]
    pub disks: bool,
}

/// A `zmesh` program.
struct Program {
    path: PathBuf,
    version: String,
}

/// What all meshes of a run have in common.
struct Plan {
    from: Program,
    to: Program,
    flags: Vec<String>,
    disks: bool,
}

/// A mesh with its clients. Its network is dropped last, because everything runs in it.
struct Site<'a> {
    plan: &'a Plan,
    publishers: Vec<Loader>,
    subscribers: Vec<Subscriber>,
    nodes: Vec<Node>,
    _data: TempDir,
    network: Network,
}

/// How an older node ends.
#[derive(Clone, Copy, Debug)]
enum Stop {
    /// As docs/operations.md says: the service manager sends SIGTERM.
    Drain,
    /// With `kill -9`.
    Kill,
}

/// Upgrades each node of two meshes to the program that was built with this one, and prints what
/// the clients received. The nodes of the first mesh drain, and those of the second are killed.
///
/// # Errors
/// If a message, a task or a last value is lost, or both programs have the same version.
pub fn run(args: &UpgradeArgs) -> Result<()> {
    let mut plan = Plan::new(&args.from)?;
    let (from, to) = (&plan.from.version, &plan.to.version);
    ensure!(
        from != to,
        "both programs have version {to}: build an older one with `packaging/build-older COMMIT`"
    );
    plan.disks = args.disks;
    let folder = tempfile::tempdir()?;
    if args.key {
        let (file, key) = (folder.path().join("mesh.key_secret"), KeyPair::generate());
        write_secret(&file, &key);
        http::use_password(&http_token(&key));
        plan.flags.push(format!("--key={}", file.display()));
        plan.flags.push("--plain-clients=allow".into());
    }
    plan.run(args.rate)
}

/// Like [`run`], but restarts the nodes with the same program.
///
/// # Errors
/// If a message, a task or a last value is lost.
pub fn restart(rate: u32) -> Result<()> {
    Plan::new(&program())?.run(rate)
}

impl Program {
    fn at(path: &Path) -> Result<Self> {
        let output = Command::new(path).arg("--version").output();
        let output = output.with_context(|| format!("cannot run {}", path.display()))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let version = text
            .strip_prefix("zmesh ")
            .and_then(|it| it.split_whitespace().next());
        let version = version.with_context(|| format!("{} is not zmesh", path.display()))?;
        Ok(Self {
            path: path.into(),
            version: version.into(),
        })
    }
}

impl Plan {
    fn new(from: &Path) -> Result<Self> {
        Ok(Self {
            from: Program::at(from)?,
            to: Program::at(&program())?,
            flags: State::flags(),
            disks: false,
        })
    }

    fn run(&self, rate: u32) -> Result<()> {
        let mut complaints = drain_each(self, rate);
        // A killed node loses its publishers' messages, so these meshes have only tasks and values.
        complaints.extend(Site::start(self).upgrade_each(Stop::Kill));
        if self.disks {
            complaints.extend(Site::start(self).upgrade_all());
            complaints.extend(Site::start(self).go_back());
        }
        ensure!(complaints.is_empty(), "{}", complaints.join("\n"));
        Ok(())
    }

    /// Asserts that a node runs this program, and uses its disk. Replicas would hide a node that
    /// has set the older program's file aside.
    fn assert_runs(&self, node: &Node, program: &Program) {
        let name = &node.options.name;
        let overview: report::Overview =
            wait::until("an overview", || node.ask("/api/v1/overview"));
        assert_eq!(overview.node.version, program.version, "version of {name}");
        let set_aside = overview.disk.map(|it| it.set_aside_files);
        assert_eq!(
            set_aside,
            self.disks.then_some(0),
            "files that {name} has set aside"
        );
    }
}

/// Upgrades a mesh that also has publishers and subscribers. Returns the violations.
fn drain_each(plan: &Plan, rate: u32) -> Vec<String> {
    let mut site = Site::start(plan);
    site.subscribe();
    let began = Instant::now();
    site.publish(rate);
    site.flow(rate);
    let mut complaints = site.upgrade_each(Stop::Drain);
    site.flow(rate);
    let sent = site.finish();
    let seconds = began.elapsed().as_secs_f32();
    println!("{sent} messages published in {seconds:.0} s");

    let cut_off = site.cut_off();
    println!("{cut_off} lost with the connections of their publishers");
    for subscriber in &site.subscribers {
        let Received { messages, again } = subscriber.received();
        let (name, missing) = (&subscriber.name, sent - messages);
        println!("{name}: {missing} lost, {again} received twice");
        if missing > cut_off {
            complaints.push(format!("{name} has missed {missing} messages"));
        }
    }
    complaints
}

impl<'a> Site<'a> {
    fn start(plan: &'a Plan) -> Self {
        let data = tempfile::tempdir().expect("a temporary folder can be created");
        let network = Network::new(NODES);
        let cluster = new_cluster();
        let options = |host: usize| {
            let mut options = Options::new(&format!("n{}", host + 1), &cluster);
            for seed in (0..NODES).filter(|seed| *seed != host) {
                let address = &network.host(seed).address;
                options = options.seed(&format!("{address}:{}", CLIENT_PORT + 1));
            }
            options.program = Some(plan.from.path.clone());
            options.flags = plan.flags.clone();
            if plan.disks {
                let folder = data.path().join(&options.name);
                options
                    .flags
                    .push(format!("--data-dir={}", folder.display()));
            }
            options.on(network.host(host), [0, 1, 2].map(|it| CLIENT_PORT + it))
        };
        let mut nodes: Vec<Node> = (0..NODES).map(|it| Node::spawn(options(it))).collect();
        nodes.iter_mut().for_each(Node::wait_ready);
        settle(&nodes.iter().collect::<Vec<_>>());
        nodes.iter().for_each(|it| plan.assert_runs(it, &plan.from));
        Self {
            plan,
            publishers: Vec::new(),
            subscribers: Vec::new(),
            nodes,
            _data: data,
            network,
        }
    }

    fn subscribe(&mut self) {
        for host in 0..NODES {
            let endpoints = [host, (host + 1) % NODES].map(|it| self.nodes[it].endpoint());
            let namespace = &self.network.host(host).namespace;
            let name = format!("subscriber{}", host + 1);
            let subscriber = Subscriber::start(name, namespace, endpoints);
            self.subscribers.push(subscriber);
        }
    }

    /// Starts the publishers when all subscriptions are known to all nodes.
    fn publish(&mut self, rate: u32) {
        wait::until_true("all subscribers at two nodes", || {
            self.nodes.iter().all(|node| node.clients().len() == 2)
        });
        wait_subscribed(&self.all());
        for host in 0..NODES {
            let publish = Publish {
                host,
                language: Language::C,
                rate: rate / NODES as u32,
                topics: TOPICS,
                size: SIZE,
            };
            let publisher = publish.start(self.network.host(host), host as u16 + 1, None);
            self.publishers.push(publisher);
        }
        for publisher in &mut self.publishers {
            publisher.wait_lines("asked", 1);
        }
        self.publishers.iter_mut().for_each(Loader::go);
    }

    /// Waits until each subscriber has received this many more messages.
    fn flow(&self, messages: u32) {
        for subscriber in &self.subscribers {
            let target = subscriber.received().messages + u64::from(messages);
            let what = format!("{target} messages at {}", subscriber.name);
            wait::until_true(&what, || subscriber.received().messages >= target);
        }
    }

    /// Upgrades all nodes while tasks wait and values change, and checks these after each node.
    /// Returns the violations.
    fn upgrade_each(&mut self, stop: Stop) -> Vec<String> {
        let mut state = State::start(&self.network, &self.nodes[0]);
        state.check("before the upgrade", &self.all());
        for number in 0..NODES {
            // So the clients use an older node at first, and an upgraded one in the end.
            state.move_to(&self.nodes[(number + 1) % NODES]);
            state.flow();
            state.note_fault(match stop {
                Stop::Drain => Effect::Drain,
                Stop::Kill => Effect::Crash,
            });
            let start = Instant::now();
            self.upgrade(number, stop);
            let seconds = start.elapsed().as_secs_f32();
            let name = &self.nodes[number].options.name;
            let (from, to) = (&self.plan.from.version, &self.plan.to.version);
            println!("{stop:?}: {name} went from {from} to {to} in {seconds:.1} s");
            state.flow();
            state.check(&format!("after the upgrade of {name}"), &self.all());
        }
        self.finish_state(state, &format!("{stop:?}"))
    }

    /// Kills all nodes before it starts the new program. So every task and value must come from the
    /// disks that the older program has written. Returns the violations.
    fn upgrade_all(&mut self) -> Vec<String> {
        let mut state = State::start(&self.network, &self.nodes[0]);
        state.flow();
        state.check("before the upgrade", &self.all());
        state.note_fault(Effect::Outage);
        self.nodes.iter_mut().for_each(Node::kill);
        self.start_all(&self.plan.to);
        state.move_to(&self.nodes[0]);
        state.check("after the upgrade", &self.all());
        state.flow();
        state.check("after new writes", &self.all());
        self.finish_state(state, "Kill all")
    }

    /// Upgrades all nodes, and goes back to the older program. That must refuse the folder of a
    /// node that has crashed, and find everything after an orderly stop. Returns the violations.
    fn go_back(&mut self) -> Vec<String> {
        self.nodes.iter_mut().for_each(Node::kill);
        self.start_all(&self.plan.to);
        let mut state = State::start(&self.network, &self.nodes[0]);
        state.flow();
        state.check("before the crash", &self.all());
        state.note_fault(Effect::Outage);
        self.nodes.iter_mut().for_each(Node::kill);
        for node in &mut self.nodes {
            node.options.program = Some(self.plan.from.path.clone());
            node.spawn_again();
            assert_eq!(node.wait_end(), Some(2), "{} is refused", node.options.name);
            node.logged("use the version that has written it");
        }

        self.start_all(&self.plan.to);
        state.move_to(&self.nodes[0]);
        state.flow();
        state.check("before going back", &self.all());
        state.note_fault(Effect::Outage);
        self.nodes.iter().for_each(|it| it.signal("TERM"));
        for node in &mut self.nodes {
            assert_eq!(node.wait_end(), Some(0), "{} stops", node.options.name);
        }

        self.start_all(&self.plan.from);
        state.move_to(&self.nodes[0]);
        state.check("after going back", &self.all());
        state.flow();
        state.check("after new writes", &self.all());
        self.finish_state(state, "Go back")
    }

    /// Starts all nodes again with this program.
    fn start_all(&mut self, program: &Program) {
        for node in &mut self.nodes {
            node.options.program = Some(program.path.clone());
            node.spawn_again();
        }
        for node in &mut self.nodes {
            node.wait_ready();
            self.plan.assert_runs(node, program);
        }
        settle(&self.all());
    }

    /// Finishes all tasks, and prints the totals. Returns the violations.
    fn finish_state(&self, state: State, title: &str) -> Vec<String> {
        let outcome = state.finish(&self.all());
        println!(
            "{title}: {} tasks, {} messages for groups, {} changes and deletions of values",
            outcome.tasks, outcome.group_messages, outcome.writes
        );
        let complaints = outcome.complaints.iter();
        complaints.map(|it| format!("{title}: {it}")).collect()
    }

    fn all(&self) -> Vec<&Node> {
        self.nodes.iter().collect()
    }

    /// Ends a node and starts the new program. Returns when `zmesh members` shows all as alive.
    fn upgrade(&mut self, number: usize, stop: Stop) {
        let node = &mut self.nodes[number];
        match stop {
            Stop::Drain => {
                node.signal("TERM");
                assert_eq!(node.wait_end(), Some(0), "{} drains", node.options.name);
            }
            Stop::Kill => node.kill(),
        }
        node.options.program = Some(self.plan.to.path.clone());
        node.restart();
        self.plan.assert_runs(node, &self.plan.to);
        wait::until_true("all nodes to be alive", || self.are_alive(number));
    }

    /// Whether `zmesh members` at this node lists all members as alive.
    fn are_alive(&self, number: usize) -> bool {
        let node = &self.nodes[number];
        let mut command = zmesh();
        command.args(["members", "--json", "--node", &node.client]);
        command.args(node.options.key_flag());
        let output = node.options.inside(|| command.output());
        let output = output.expect("the program can be started").stdout;
        let members = serde_json::from_slice::<report::Members>(&output);
        members.is_ok_and(|it| {
            it.members.len() == NODES && it.members.iter().all(|it| it.state == "alive")
        })
    }

    /// The number of losses that docs/operations.md allows. A plain socket can lose the message
    /// that it is sending when its node stops. Each node stops once, and nobody gets that message.
    fn cut_off(&self) -> u64 {
        let mut count = 0;
        for (number, publisher) in (1..).zip(&self.publishers) {
            let lost = publisher.number("sent") - reached_any(&self.subscribers, number);
            count += u64::from(lost == 1);
        }
        count
    }

    /// Ends the publishers, and waits until all their messages have arrived. Returns their number.
    fn finish(&mut self) -> u64 {
        self.publishers.iter_mut().for_each(Loader::end);
        let sent = self.publishers.iter_mut().map(|publisher| {
            publisher.wait_lines("sent", 1);
            publisher.number("sent")
        });
        let sent = sent.sum();
        // If it does not come true, the caller counts what is missing.
        wait::comes_true(|| {
            let mut all = self.subscribers.iter();
            all.all(|it| it.received().messages == sent)
        });
        sent
    }
}
