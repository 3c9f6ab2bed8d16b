//! The nodes that a command may use, and the one that it does use.

use std::sync::OnceLock;

use crate::access::AccessArgs;
use crate::address::Address;
use crate::http;
use crate::stderr;

/// The node to which a command connects.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Target {
    /// Client address of any node. Of several, with commas or repeated, the first ready one is used
    #[arg(
        id = "node",
        long = "node",
        env = "ZMESH_NODE",
        hide_env_values = true,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        default_value = "127.0.0.1:5555"
    )]
    nodes: Vec<Address>,
    #[arg(skip)]
    current: OnceLock<usize>,
    /// Read before the command runs: see [`crate::access::load_keys`].
    #[command(flatten)]
    _access: AccessArgs,
}

impl Target {
    pub(crate) fn has_several(&self) -> bool {
        self.nodes.len() > 1
    }

    /// The node in use. If none is ready at first, it is the first one that answers at all.
    pub(crate) fn node(&self) -> &Address {
        &self.nodes[self.current_index()]
    }

    /// All nodes with commas between them, beginning with the one in use.
    pub(crate) fn list(&self) -> String {
        let mut nodes: Vec<_> = self.nodes.iter().map(Address::to_string).collect();
        nodes.rotate_left(self.current_index());
        nodes.join(",")
    }

    fn current_index(&self) -> usize {
        if !self.has_several() {
            return 0;
        }
        *self.current.get_or_init(|| {
            self.nodes
                .iter()
                .position(http::is_ready)
                .unwrap_or_else(|| {
                    stderr::print(&format!("none of the {} nodes is ready", self.nodes.len()));
                    self.nodes.iter().position(Address::is_there).unwrap_or(0)
                })
        })
    }
}
