//! The JSON types that the data and disk threads fill in. `zmesh-node` has all others.

mod disk;
mod edges;
mod endpoints;
mod events;

pub use self::disk::Disk;
pub use self::edges::{Edge, EdgeBacklog, EdgeWait, Edges, Uplink};
pub use self::endpoints::{Endpoint, Endpoints};
pub use self::events::{Event, EventKind};
