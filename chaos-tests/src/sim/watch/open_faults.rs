//! Known faults of the nodes. The checks recognize and count them, so that new ones stand out.

use clap::ValueEnum;

/// A violation that a better design avoids. A test requires that a script still shows it, so a fix
/// must remove the entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum OpenFault {
    /// A subscriber ends with a value or a deletion that no node has.
    SubscriberKeepsLostValue,
}
