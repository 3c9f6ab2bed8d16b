//! Measures what idle members and changes of members cost, in meshes of several sizes.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use clap::Args;
use tempfile::TempDir;
use zmesh_node::auth::http_token;
use zmesh_node::keys::KeyPair;

use crate::live::keys::write_secret;
use crate::live::mesh::{new_cluster, settle};
use crate::live::namespace::Namespace;
use crate::live::{Node, Options, http};

/// Each measurement lasts at least this long, so that it includes the gossip about a change,
/// and one ping of each resting link.
const WINDOW: Duration = Duration::from_secs(10);

const KEY_FILE: &str = "mesh.key_secret";

/// The arguments of `chaos-tests growth`.
#[derive(Debug, Args)]
pub struct GrowthArgs {
    /// Sizes of the meshes
    #[arg(long, value_delimiter = ',', default_value = "3,10,30")]
    members: Vec<usize>,
}

/// Prints the table of docs/design/performance.md.
///
/// # Errors
/// If the counters of Linux cannot be read, or a drain fails.
pub fn run(args: &GrowthArgs) -> Result<()> {
    ensure!(
        args.members.iter().all(|it| *it >= 2),
        "--members must be 2 or more"
    );
    println!("| members | idle node: processor | traffic | memory | join | drain | death |");
    println!("|---|---|---|---|---|---|---|");

    // All meshes have one key, because a process has one password for HTTP.
    let key = KeyPair::generate();
    http::use_password(&http_token(&key));
    for members in &args.members {
        println!("| {members} | {} |", measure(*members, &key)?.join(" | "));
    }
    Ok(())
}

/// Nodes in a network namespace, whose loopback device carries nothing else.
struct Measured {
    nodes: Vec<Node>,
    namespace: Arc<Namespace>,
    cluster: String,
    started: usize,
    /// It has the key, and the data folders.
    folder: TempDir,
}

/// The traffic during an action and after it.
struct Window {
    bytes: f64,
    seconds: f64,
    action: Duration,
}

fn measure(members: usize, key: &KeyPair) -> Result<[String; 6]> {
    let mut mesh = Measured::start(members - 1, key)?;
    mesh.window(|_| {})?;
    let smaller = mesh.window(|_| {})?;
    let join = mesh.window(Measured::add)?;
    settle(&Vec::from_iter(&mesh.nodes));
    let before = mesh.processor_seconds()?;
    let idle = mesh.window(|_| {})?;
    let busy = mesh.processor_seconds()? - before;
    let memory = mesh.nodes.iter().map(Node::memory).sum::<u64>() / members as u64;
    let (mut last, mut code) = (mesh.nodes.remove(members - 1), None);
    let drain = mesh.window(|_| {
        last.signal("TERM");
        code = last.wait_end();
    })?;
    ensure!(code == Some(0), "the drain has failed: {}", last.log());
    mesh.window(Measured::add)?;
    let death = mesh.window(|it| it.nodes.remove(members - 1).kill())?;
    settle(&Vec::from_iter(&mesh.nodes));
    let node_seconds = idle.seconds * members as f64;
    Ok([
        format!("{:.1} % of a core", 100.0 * busy / node_seconds),
        format!("{:.1} kB/s", idle.bytes / node_seconds / 1000.0),
        format!("{} MiB", memory >> 20),
        format!("{}, {:.2} s", join.beyond(&idle), join.action.as_secs_f64()),
        format!(
            "{}, {:.2} s",
            drain.beyond(&smaller),
            drain.action.as_secs_f64()
        ),
        death.beyond(&smaller),
    ])
}

impl Measured {
    fn start(members: usize, key: &KeyPair) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        write_secret(&folder.path().join(KEY_FILE), key);

        let namespace = Arc::new(Namespace::new());
        namespace.run("ip", &["link", "set", "lo", "up"], "");
        let mut mesh = Self {
            nodes: Vec::new(),
            namespace,
            cluster: new_cluster(),
            started: 0,
            folder,
        };
        (0..members).for_each(|_| mesh.add());
        settle(&Vec::from_iter(&mesh.nodes));
        Ok(mesh)
    }

    fn add(&mut self) {
        self.started += 1;
        let mut options = Options::new(&format!("n{}", self.started), &self.cluster);
        options.namespace = Some(Arc::clone(&self.namespace));
        options
            .seeds
            .extend(self.nodes.first().map(|it| it.gossip.clone()));
        let folder = self.folder.path();
        let key = format!("--key={}", folder.join(KEY_FILE).display());
        let data = format!("--data-dir={}", folder.join(&options.name).display());
        let flags = [&key, &data, "--topic=STATE.=keep=1"];
        self.nodes.push(Node::start(options.flags(&flags)));
    }

    /// Questions to the nodes would be counted, so this waits for a time and not for a condition.
    fn window(&mut self, action: impl FnOnce(&mut Self)) -> Result<Window> {
        let (before, start) = (self.bytes()?, Instant::now());
        action(self);
        let action = start.elapsed();
        // Links ping every second, so only whole seconds can be compared.
        thread::sleep(WINDOW + Duration::from_secs(action.as_secs()) - action);
        let (bytes, seconds) = (self.bytes()? - before, start.elapsed().as_secs_f64());
        Ok(Window {
            bytes,
            seconds,
            action,
        })
    }

    fn bytes(&self) -> Result<f64> {
        let devices = fs::read_to_string(format!("/proc/{}/net/dev", self.namespace.holder()))?;
        first_number(devices.split_once("lo:").context("no loopback device")?.1)
    }

    fn processor_seconds(&self) -> Result<f64> {
        let mut nanoseconds = 0.0;
        for node in &self.nodes {
            for thread in fs::read_dir(format!("/proc/{}/task", node.pid()))? {
                // A thread may have ended meanwhile.
                if let Ok(times) = fs::read_to_string(thread?.path().join("schedstat")) {
                    nanoseconds += first_number(&times)?;
                }
            }
        }
        Ok(nanoseconds / 1e9)
    }
}

impl Window {
    /// Its bytes without those of an idle mesh.
    fn beyond(&self, idle: &Self) -> String {
        let bytes = self.bytes - idle.bytes / idle.seconds * self.seconds;
        format!("{:.2} MB", bytes / 1e6)
    }
}

fn first_number(text: &str) -> Result<f64> {
    Ok(text
        .split_whitespace()
        .next()
        .context("no counter")?
        .parse()?)
}
