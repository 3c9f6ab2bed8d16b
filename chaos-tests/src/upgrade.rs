//! Upgrades a mesh node by node under load, and checks that its subscribers miss nothing.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Result, bail};
use clap::Args;
use zmesh_node::report;

use crate::live::language::Language;
use crate::live::load::{CLIENT_PORT, Loader, Publish};
use crate::live::mesh::{new_cluster, settle, wait_subscribed};
use crate::live::named::{Received, Subscriber};
use crate::live::network::Network;
use crate::live::options::{Options, program, zmesh};
use crate::live::{Node, wait};

/// Nodes of the mesh. Each has a publisher, and a subscriber that is also connected to the next.
const NODES: usize = 3;

/// Topics of each publisher, and the size of a message in bytes.
const TOPICS: u16 = 4;
const SIZE: usize = 100;

/// `upgrade`
#[derive(Clone, Debug, Args)]
pub struct UpgradeArgs {
    /// The older program. `packaging/build-older` builds one
    #[arg(long, value_name = "PROGRAM")]
    pub from: PathBuf,
    /// Messages per second of all publishers together
    #[arg(long, default_value_t = 20_000)]
    pub rate: u32,
}

/// A mesh with its clients. Its network is dropped last, because everything runs in it.
struct Site {
    publishers: Vec<Loader>,
    subscribers: Vec<Subscriber>,
    nodes: Vec<Node>,
    network: Network,
}

/// Upgrades each node of a mesh to the program that was built with this one, and prints what the
/// subscribers received.
///
/// # Errors
/// If a subscriber misses a message.
pub fn run(args: &UpgradeArgs) -> Result<()> {
    let mut site = Site::start(&args.from);
    let began = Instant::now();
    site.publish(args.rate);
    site.flow(args.rate);
    for node in 0..NODES {
        let start = Instant::now();
        site.upgrade(node);
        let (name, seconds) = (
            &site.nodes[node].options.name,
            start.elapsed().as_secs_f32(),
        );
        println!("{name} upgraded in {seconds:.1} s");
    }
    site.flow(args.rate);
    let sent = site.finish();
    let seconds = began.elapsed().as_secs_f32();
    println!("{sent} messages published in {seconds:.0} s");
    let mut lost = 0;
    for subscriber in &site.subscribers {
        let Received { messages, again } = subscriber.received();
        let missing = sent - messages;
        println!(
            "{}: {missing} lost, {again} received twice",
            subscriber.name
        );
        lost += missing;
    }
    if lost > 0 {
        bail!("{lost} messages were lost");
    }
    Ok(())
}

impl Site {
    fn start(program: &Path) -> Self {
        let network = Network::new(NODES);
        let cluster = new_cluster();
        let options = |host: usize| {
            let mut options = Options::new(&format!("n{}", host + 1), &cluster);
            for seed in (0..NODES).filter(|seed| *seed != host) {
                let address = &network.host(seed).address;
                options = options.seed(&format!("{address}:{}", CLIENT_PORT + 1));
            }
            options.program = Some(program.into());
            options.on(network.host(host), [0, 1, 2].map(|it| CLIENT_PORT + it))
        };
        let mut nodes: Vec<Node> = (0..NODES).map(|it| Node::spawn(options(it))).collect();
        nodes.iter_mut().for_each(Node::wait_ready);
        settle(&nodes.iter().collect::<Vec<_>>());
        let subscribers = (0..NODES).map(|host| {
            let endpoints = [host, (host + 1) % NODES].map(|it| nodes[it].endpoint());
            let namespace = &network.host(host).namespace;
            Subscriber::start(format!("subscriber{}", host + 1), namespace, endpoints)
        });
        Self {
            publishers: Vec::new(),
            subscribers: subscribers.collect(),
            nodes,
            network,
        }
    }

    /// Starts the publishers when all subscriptions are known to all nodes.
    fn publish(&mut self, rate: u32) {
        wait::until_true("all subscribers at two nodes", || {
            self.nodes.iter().all(|node| node.clients().len() == 2)
        });
        wait_subscribed(&self.nodes.iter().collect::<Vec<_>>());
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

    /// Upgrades a node as docs/operations.md says: the service manager ends it with SIGTERM and
    /// starts the new program. The next node is upgraded when `zmesh members` shows all as alive.
    fn upgrade(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        node.signal("TERM");
        assert_eq!(node.wait_end(), Some(0), "{} drains", node.options.name);
        node.options.program = Some(program());
        node.restart();
        wait::until_true("all nodes to be alive", || self.are_alive(number));
    }

    /// Whether `zmesh members` at this node lists all members as alive.
    fn are_alive(&self, number: usize) -> bool {
        let node = &self.nodes[number];
        let mut command = zmesh();
        command.args(["members", "--json", "--node", &node.client]);
        let output = node.options.inside(|| command.output());
        let output = output.expect("the program can be started").stdout;
        let members = serde_json::from_slice::<report::Members>(&output);
        members.is_ok_and(|it| {
            it.members.len() == NODES && it.members.iter().all(|it| it.state == "alive")
        })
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
