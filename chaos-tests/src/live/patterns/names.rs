//! The names of the load, chosen so that every node owns some of each kind.

use crate::live::{Node, wait};
use zmesh_node::report::Owner;

/// The flags that the nodes need for this load.
pub const FLAGS: [&str; 2] = ["--topic=t.ordered.=topic", "--topic=t.value.=keep=1"];

/// The prefix of all topics, except those of groups.
pub(super) const TOPICS: &str = "t.";
pub(super) const VALUES: &str = "t.value.";
pub(super) const PLAIN: &str = "t.plain";
pub(super) const ACKED: &str = "t.acked";

/// Names that one node owns at the start.
pub(super) struct Names {
    pub(super) ordered: String,
    pub(super) queue: String,
    /// The name of a group, and its topic.
    pub(super) group: String,
    /// A topic for each writer, so that its values only rise.
    pub(super) values: Vec<String>,
    /// A service for each worker, so that requests cannot stay at their own node.
    pub(super) services: Vec<String>,
}

impl Names {
    pub(super) fn find(owner: &Node, hosts: usize) -> Self {
        let for_each_host = |prefix: &str| {
            let name = |host| owned_by(owner, &format!("{prefix}n{host}."));
            (1..=hosts).map(name).collect()
        };
        Self {
            ordered: owned_by(owner, "t.ordered."),
            queue: owned_by(owner, "queue."),
            group: owned_by(owner, "$group.shared.").replace("$group.", ""),
            values: for_each_host(VALUES),
            services: for_each_host("service."),
        }
    }
}

/// A name with this prefix that the node owns.
///
/// # Panics
/// If it owns none among a thousand.
pub fn owned_by(node: &Node, prefix: &str) -> String {
    let owner = &node.options.name;
    let mut names = (0..1000).map(|number| format!("{prefix}{number:03}@{owner}"));
    let found = names.find(|name| {
        let name: String = form_urlencoded::byte_serialize(name.as_bytes()).collect();
        let ask = || node.ask::<Owner>(&format!("/api/v1/owner?topic={name}"));
        wait::until("the owner", ask).owner == *owner
    });
    found.unwrap_or_else(|| panic!("{owner} owns no name that begins with {prefix:?}"))
}
