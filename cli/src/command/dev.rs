//! `zmesh dev`: a whole mesh on this machine, each node a process of its own.

mod child;
mod demo;
mod flags;

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use child::{Child, Event};
pub(crate) use child::{Ready, node_command};
use flags::{Flags, quoted};
use zmesh_node::report::current::Node;

use crate::exit::Outcome;
use crate::http::Answer;
use crate::output::Align::*;
use crate::output::{Printing, Table};
use crate::settings::given::Given;
use crate::{http, signals, stderr};

/// Timeout until the nodes have found each other.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval at which the state of the nodes is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time after which nodes that have not ended are killed. It is longer than their drain timeout.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Distance between the client ports of two nodes; each node uses three ports.
const PORT_STEP: u16 = 10;

const EXAMPLES: &str = "\
Examples:
  zmesh dev                      three nodes, clients connect to port 5555, 5565 or 5575
  zmesh dev --demo               with made-up traffic to look at in the console
  zmesh dev --edges 2            with two edges, at port 5585 and 5595
  zmesh dev --nodes 5 --port 0   five nodes on free ports
  zmesh dev --config zmesh.toml  all nodes with the rules and limits in this file
  zmesh dev --key mesh.key_secret
                                 an encrypted mesh: `zmesh key mesh` makes the key

Ctrl-C ends all of them.";

/// `zmesh dev`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DevArgs {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=64))]
    nodes: u16,
    /// Number of edges, each a node with an uplink to the others
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(0..=64))]
    edges: u16,
    /// Client port of the first node. Each next node uses ports 10 higher. 0: free ports
    #[arg(long, default_value_t = 5555)]
    port: u16,
    /// TOML file with settings for all nodes. Its name, addresses, seeds, data-dir, log and
    /// drain-timeout are ignored, and only the first node has its endpoints and tunnels
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Store tasks and last values in this folder, with a subfolder for each node
    #[arg(long, value_name = "FOLDER", value_parser = |it: &str| Given::Text(it.into()).path())]
    data_dir: Option<PathBuf>,
    /// Run sample clients: stock quotes with last values, a service and a work queue
    #[arg(long)]
    demo: bool,
    /// Secret key of the mesh: connections are encrypted, and clients need its public key
    #[arg(long, value_name = "FILE")]
    key: Option<String>,
    /// Log level of the nodes: off, error, warn, info, debug or trace
    #[arg(long, value_name = "LEVEL", default_value = "warn")]
    log: String,
}

/// Runs a local mesh until a signal stops it. Its nodes are stopped after an error, too.
pub(crate) fn run(args: &DevArgs) -> Result<Outcome> {
    stderr::start();
    let flags = Flags::new(args)?;
    let ports = client_ports(args)?;
    let (events, inbox) = channel();
    let on_signal = events.clone();
    // If the mesh has already ended, there is no receiver, and nothing to stop.
    signals::on_stop(move || drop(on_signal.send(Event::Stop)))?;
    let mut mesh = Mesh {
        children: Vec::new(),
        flags,
        inbox,
    };
    let done = mesh.run(args, &ports, &events);
    mesh.stop();
    done.map(|()| Outcome::Done)
}

/// The client port of each node. Fails if one of the ports is in use.
fn client_ports(args: &DevArgs) -> Result<Vec<u16>> {
    let nodes = args.nodes + args.edges;
    if args.port == 0 {
        return Ok(vec![0; usize::from(nodes)]);
    }

    let last = u32::from(args.port) + u32::from(PORT_STEP) * u32::from(nodes - 1) + 2;
    ensure!(
        last <= u32::from(u16::MAX),
        "{} nodes from port {} on would need port {last}: give a lower --port",
        nodes,
        args.port
    );

    let ports: Vec<u16> = (0..nodes).map(|i| args.port + PORT_STEP * i).collect();
    for port in ports.iter().flat_map(|port| *port..=*port + 2) {
        if let Err(error) = TcpListener::bind(("127.0.0.1", port)) {
            bail!(
                "port {port} cannot be used ({error}): is another mesh running? \
                 Give other ports with --port N, or --port 0 for free ones"
            );
        }
    }

    Ok(ports)
}

/// The gossip address of the first node, if that node has stored data and a known port. Such a node
/// waits for its former members before it is ready, so the others must not wait for it.
fn seed_of_restart(args: &DevArgs) -> Option<String> {
    let has_data = args.data_dir.as_ref()?.join(child::FIRST_NODE).exists();
    (has_data && args.port != 0).then(|| format!("127.0.0.1:{}", args.port + 1))
}

/// The flag that commands need to connect to the mesh, quoted for the shell; empty if the mesh has
/// no key.
fn key_flag(args: &DevArgs) -> String {
    let key = args.key.as_deref();
    key.map_or(String::new(), |file| format!(" --key {}", quoted(file)))
}

fn all_ready(children: &[Child]) -> bool {
    children.iter().all(|child| child.ready.is_some())
}

/// Whether every node knows all others as members: a node reports ready as soon as it knows a seed.
fn all_agree(children: &[Child]) -> bool {
    let view = |child: &Child| -> Option<Node> {
        let address = child.ready.as_ref()?.client.parse().ok()?;
        match http::get(&address, "node", &[]) {
            Ok(Answer::Body(body)) => serde_json::from_str(&body).ok(),
            _ => None,
        }
    };
    let knows_all = |node: Node| node.view_size as usize == children.len();
    children
        .iter()
        .all(|child| view(child).is_some_and(knows_all))
}

/// Whether each edge is online, or has logged why not.
fn have_dialed(children: &[Child]) -> bool {
    let uplink = |child: &Child| {
        let address = child.ready.as_ref()?.client.parse().ok()?;
        let Answer::Body(body) = http::get(&address, "edges", &[]).ok()? else {
            return None;
        };
        serde_json::from_str::<zmesh_node::report::Edges>(&body)
            .ok()?
            .uplink
    };
    children
        .iter()
        .filter_map(uplink)
        .all(|it| it.hub_node.is_some() || it.last_error.is_some())
}

/// The nodes and their events.
struct Mesh {
    children: Vec<Child>,
    flags: Flags,
    inbox: Receiver<Event>,
}

impl Mesh {
    /// Starts the nodes, and watches them until a signal stops the mesh.
    fn run(&mut self, args: &DevArgs, ports: &[u16], events: &Sender<Event>) -> Result<()> {
        // The first node starts without seeds; its gossip address is the seed of the others.
        let mut seed = seed_of_restart(args);
        self.children
            .push(Child::start(0, ports[0], None, &self.flags, events)?);

        if seed.is_none() {
            if !self.wait_until(all_ready)? {
                return Ok(());
            }
            seed = self.children[0].ready.as_ref().map(|it| it.gossip.clone());
        }

        for (number, port) in ports.iter().enumerate().take(args.nodes.into()).skip(1) {
            let child = Child::start(number, *port, seed.as_deref(), &self.flags, events)?;
            self.children.push(child);
        }

        if !self.wait_until(all_ready)? || !self.wait_until(all_agree)? {
            return Ok(());
        }
        self.flags.set_hub(
            self.children.iter().filter_map(|it| it.ready.as_ref()),
            args,
        );
        for (number, port) in ports.iter().enumerate().skip(args.nodes.into()) {
            self.children
                .push(Child::start(number, *port, None, &self.flags, events)?);
        }

        if self.wait_until(all_ready)? && self.wait_until(have_dialed)? {
            self.watch(args, events)?;
        }
        Ok(())
    }

    /// Waits until the nodes meet a condition; false if a signal stopped the mesh first.
    fn wait_until(&mut self, condition: fn(&[Child]) -> bool) -> Result<bool> {
        let deadline = Instant::now() + READY_TIMEOUT;
        while !condition(&self.children) {
            match self.inbox.recv_timeout(POLL_INTERVAL) {
                Ok(Event::Ready(number, ready)) => self.children[number].ready = Some(ready),
                Ok(Event::Ended(number)) => bail!(
                    "{} before the mesh was ready: its last lines above say why",
                    self.children[number].how_it_ended()
                ),
                Ok(Event::Stop) => return Ok(false),
                Ok(Event::NotPrinted(error)) => return Err(error),
                Err(_) if Instant::now() < deadline => {}
                Err(_) => bail!(
                    "the nodes did not find each other in {} s: see what they log with --log debug",
                    READY_TIMEOUT.as_secs()
                ),
            }
        }
        Ok(true)
    }

    fn all_ended(&self) -> bool {
        self.children.iter().all(|child| child.ended)
    }

    /// Prints the addresses of the nodes, then reports nodes that end, until a signal stops the
    /// mesh.
    fn watch(&mut self, args: &DevArgs, events: &Sender<Event>) -> Result<()> {
        let ready: Vec<Ready> = self
            .children
            .iter()
            .filter_map(|child| child.ready.clone())
            .collect();
        let demo = if args.demo {
            Some(demo::start(&ready[..args.nodes.into()])?)
        } else {
            None
        };
        let events = events.clone();
        let _printing = Printing::start(self.introduction(&ready, args), move |error| {
            drop(events.send(Event::NotPrinted(error)));
        })?;
        loop {
            match self.inbox.recv() {
                Ok(Event::Ended(number)) => {
                    let child = &mut self.children[number];
                    stderr::print(&format!("{}; start it again with:", child.how_it_ended()));
                    let command = self.flags.command_line(&ready[number], &ready);
                    stderr::print(&format!("  {command}"));
                    if let Some(note) = self.flags.endpoints_note() {
                        stderr::print(&note);
                    }
                    ensure!(!self.all_ended(), "all nodes have ended");
                }
                Ok(Event::Ready(..)) => {}
                Ok(Event::NotPrinted(error)) => return Err(error),
                Ok(Event::Stop) | Err(_) => break,
            }
        }

        if let Some(demo) = demo
            && args.data_dir.is_none()
        {
            demo.clear(&ready[..args.nodes.into()]);
        }
        Ok(())
    }

    /// The table of nodes, and commands to try next.
    fn introduction(&self, ready: &[Ready], args: &DevArgs) -> String {
        let columns = [
            ("NODE", Left),
            ("CLIENTS", Left),
            ("GOSSIP", Left),
            ("LINKS", Left),
            ("PID", Right),
        ];

        let mut table = Table::new(&columns);
        for (child, ready) in self.children.iter().zip(ready) {
            table.row([
                ready.name.clone(),
                ready.client.clone(),
                ready.gossip.clone(),
                ready.link.clone(),
                child.pid().to_string(),
            ]);
        }

        let program = quoted(&child::program());
        let first = ready.first().map_or("", |ready| ready.client.as_str());
        let last = ready.last().map_or("", |ready| ready.client.as_str());
        let key = key_flag(args);
        let publish = if args.demo {
            "(made-up quotes of STOCK.… are published: see the console)".into()
        } else {
            format!("{program} pub --node {first}{key} STOCK.AAPL 187.32")
        };
        let ready = match ready.len() {
            1 => "1 node is".into(),
            several => format!("{several} nodes are"),
        };
        let note = self.flags.endpoints_note();
        let note = note.map_or(String::new(), |note| format!("{note}\n\n"));
        format!(
            "{ready} ready. A ZeroMQ socket connects to any of the client addresses.\n\n\
             {table}\n\nconsole: http://{first}/\n\n{note}next steps, in another terminal:\n\
             \x20 {program} sub --node {last}{key} STOCK.\n\
             \x20 {publish}\n\
             \x20 {program} members --node {first}{key}\n\nCtrl-C ends them all."
        )
    }

    /// Stops all nodes, and kills those that do not end in time.
    fn stop(&mut self) {
        for child in &mut self.children {
            child.ask_to_end();
        }

        let deadline = Instant::now() + STOP_TIMEOUT;
        while !self.all_ended() {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.inbox.recv_timeout(left) {
                Ok(Event::Ended(number)) => self.children[number].reap(),
                Ok(_) => {}
                Err(_) => break,
            }
        }

        for child in self.children.iter_mut().filter(|child| !child.ended) {
            stderr::print(&format!("{} did not end in time and is killed", child.name));
            child.kill();
        }

        let deadline = Instant::now() + stderr::TIMEOUT;
        for child in &self.children {
            child.wait_for_log(deadline);
        }
    }
}
