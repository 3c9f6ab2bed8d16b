//! A mesh of real processes.

use std::cell::Cell;

use zmesh_node::report;

use super::options::Options;
use super::process::Node;
use super::wait;
use crate::seed::seed;

/// The nodes of a cluster.
pub struct Mesh {
    /// The nodes, in the order of their start.
    pub nodes: Vec<Node>,
    /// The name of the cluster, which no other test uses.
    pub cluster: String,
}

/// A cluster name that no other test uses. It determines the owners, so it depends only on the
/// seed, on the test, and on how many names the test has taken.
///
/// # Panics
/// On a thread without a name.
pub fn new_cluster() -> String {
    thread_local!(static COUNT: Cell<u32> = const { Cell::new(0) });
    let thread = std::thread::current();
    let test = thread.name().expect("a test's thread has the test's name");
    let hash = blake3::hash(test.as_bytes()).to_hex();
    let count = COUNT.replace(COUNT.get() + 1);
    format!("test-{}-{}-{count}", &hash[..12], seed())
}

impl Mesh {
    /// Starts nodes `n1`, `n2` and so on, with the first one as the only seed, and waits until they
    /// have the same view.
    pub fn start(count: usize) -> Self {
        Self::start_with(count, &[])
    }

    /// Starts nodes with additional flags.
    pub fn start_with(count: usize, flags: &[&str]) -> Self {
        Self::start_each(count, |_, options| options.flags(flags))
    }

    /// Starts nodes whose options this function changes. It also gets the index of the node.
    pub fn start_each(count: usize, change: impl Fn(usize, Options) -> Options) -> Self {
        let mut mesh = Self {
            nodes: Vec::new(),
            cluster: new_cluster(),
        };
        for number in 0..count {
            let options = change(number, mesh.options_with(mesh.nodes.first()));
            mesh.nodes.push(Node::spawn(options));
            // The others need its address.
            mesh.nodes[0].wait_ready();
        }
        mesh.nodes.iter_mut().for_each(Node::wait_ready);
        mesh.settle();
        mesh
    }

    /// The options of the next node of this mesh, with the previous one as its seed.
    pub fn next_options(&self) -> Options {
        self.options_with(self.nodes.last())
    }

    fn options_with(&self, seed: Option<&Node>) -> Options {
        let options = Options::new(&format!("n{}", self.nodes.len() + 1), &self.cluster);
        match seed {
            Some(seed) => options.seed(&seed.gossip),
            None => options,
        }
    }

    /// Waits until all nodes know exactly these members, and all links are up.
    pub fn settle(&self) {
        let all: Vec<&Node> = self.nodes.iter().collect();
        settle(&all);
    }

    /// A topic that this node owns. The function tries `start0`, `start1` and so on.
    ///
    /// # Panics
    /// If there is none among a thousand names.
    pub fn topic_owned_by(&self, node: usize, start: &str) -> String {
        let name = &self.nodes[node].options.name;
        let topics = (0..1000).map(|number| format!("{start}{number}"));
        let mut owned = topics.filter(|topic| {
            let path = format!("/api/v1/owner?topic={topic}");
            self.nodes[node]
                .ask::<report::Owner>(&path)
                .is_some_and(|it| it.owner == *name)
        });
        owned
            .next()
            .expect("a node of three owns every third topic")
    }
}

/// Waits until these nodes know exactly each other as members, and all links are up.
pub fn settle(nodes: &[&Node]) {
    agree(nodes);
    wait::until_true("every link to be up", || {
        nodes.iter().all(|node| {
            let links = node.ask::<report::Links>("/api/v1/links");
            links.is_some_and(|links| {
                let up = links.links.iter().filter(|link| link.state == "up").count();
                up + 1 >= nodes.len()
            })
        })
    });
}

/// Waits until these nodes know exactly each other as members.
pub fn agree(nodes: &[&Node]) {
    wait::until_true(&format!("one view of {} nodes", nodes.len()), || {
        let statuses: Vec<report::Node> = nodes
            .iter()
            .filter_map(|node| node.ask("/api/v1/node"))
            .collect();
        statuses.len() == nodes.len()
            && statuses.iter().all(|status| {
                status.view_size as usize == nodes.len()
                    && status.view_hash == statuses[0].view_hash
                    && status.state == "ready"
            })
    });
}

/// Waits until all nodes know all subscriptions of these nodes' clients.
pub fn wait_subscribed(nodes: &[&Node]) {
    wait::until_true("all subscriptions to be ready", || {
        nodes.iter().all(|node| {
            let held = node.ask::<report::Subscriptions>("/api/v1/subscriptions");
            held.is_some_and(|it| it.subscriptions.iter().all(|it| it.ready))
        })
    });
}
