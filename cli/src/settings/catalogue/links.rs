//! Settings for the links between nodes.

use zmesh_node::settings::LinkCompression;

use super::security::name_of;
use super::{LIMITS, Setting, text};

pub(super) const COMPRESSION: Setting = Setting {
    name: "link-compression",
    value_name: "CHOICE",
    help: "Compress the traffic to other nodes: auto, on or off",
    details: "With `auto`, the node compresses only while the network is the bottleneck.",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        let choice = given.choice(&LinkCompression::ALL);
        choice.map(|it| s.node.link_compression = it)
    },
    show: |s| text(name_of(&LinkCompression::ALL, s.node.link_compression)),
};
