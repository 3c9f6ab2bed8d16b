//! Settings for the links between nodes.

/// When a node compresses what it sends to other nodes. It always accepts compressed data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkCompression {
    /// While the network limits a link.
    #[default]
    Auto,
    /// Always, unless the data does not shrink.
    On,
    /// Never.
    Off,
}

impl LinkCompression {
    /// Every choice with its name in configuration files.
    pub const ALL: [(&'static str, Self); 3] =
        [("auto", Self::Auto), ("on", Self::On), ("off", Self::Off)];
}
