//! The public paths of earlier releases, so that programs written against them still compile. New
//! code does not use them.

#[doc(hidden)]
pub mod core {
    pub use zmesh_core::core::{
        ClientKind, ClientMessages, Core, Input, Limits, Rules, Segment, Turn,
    };
    pub use zmesh_core::output::Output;
    pub use zmesh_core::settings::Right;
}

#[doc(hidden)]
pub mod edge {
    pub mod command {
        pub use zmesh_core::command::{Command, Wrong};
    }

    pub mod request {
        pub use crate::clients::request::Request;
    }

    pub mod sniff {
        pub use crate::clients::sniff::{Protocol, SNIFF_BYTES, SniffError, sniff};
    }
}

#[doc(hidden)]
pub mod forward {
    pub use zmesh_core::mesh::{ClientId, Instance, Peer, Ring, Time, Topology};
    pub use zmesh_core::names::MAX_PREFIX_BYTES;
    pub use zmesh_core::output::{Hop, Output, PublishError, Receipt, Slow};
    pub use zmesh_core::pubsub::{
        ClientStats, DropReason, DropStage, Explained, LAST_CLIENT, LaneStats, Left, Limits,
        PeerStats, Router, Segment, Stats, SubscribeError, TopicStats, message_key,
    };
    pub use zmesh_core::stats::{Amount, Times};
    pub use zmesh_core::wire::pubsub::{
        ClientState, Gap, KnownMember as Named, Message, Pace, Part, Policy, Position,
        Tenure as Claim,
    };
    pub use zmesh_core::wire::values::Page;
    pub use zmesh_core::wire::{BadMessage, Batch, Header};

    pub const DIRECT: u16 = zmesh_core::wire::StreamId::DIRECT.get();

    pub type Queries<'a> = &'a Router;

    pub mod groups {
        pub use zmesh_core::names::groups::{ABSENCE, GROUP, name, parts};
        pub use zmesh_core::output::Grouped;
    }
}

#[doc(hidden)]
pub mod guard {
    pub use crate::auth::{Closed, Guard, Sealing, http_token};
}

#[doc(hidden)]
pub mod kept {
    pub use zmesh_core::output::Output;
    pub use zmesh_core::values::{LastValues as Kept, Stats};
    pub use zmesh_core::wire::PartitionSet;
    pub use zmesh_core::wire::values::{Fetch, Message, Record};
    use zmesh_core::wire::{PartitionId, StreamId};

    pub const KEPT: u16 = StreamId::values(PartitionId::new(0)).get();

    pub mod message {
        pub use zmesh_core::wire::values::{
            Contents, End, Fetch, FinishedIds, Key, LastRecord, Logged, Message, Part,
            Part as State, Receipt, Record, Stamped, StoredEntry, TopicEntries,
            TopicEntries as Values,
        };
    }
}

#[doc(hidden)]
pub mod output {
    pub use zmesh_core::output::{Inner, Output};
}

#[doc(hidden)]
pub mod queues {
    pub use zmesh_core::command::MAX_CREDIT;
    pub use zmesh_core::names::MAX_QUEUE_BYTES;
    pub use zmesh_core::output::Output;
    pub use zmesh_core::queues::{Counts, DeadTask, Limits, QueueStats, Queues, Stats};
    pub use zmesh_core::wire::queues::{Message, TaskId};

    pub mod message {
        pub use zmesh_core::wire::queues::{
            Carried, Change, Entry, FailureKind, FinishedIds, Message, MessageId, NewEntry,
            Outcome, Piece, Pushed, Registration, Relayed, ReportedTask as Named, Standing, TaskId,
        };

        pub type FirstTask = (u128, TaskId);
    }
}

#[doc(hidden)]
pub mod services {
    pub use zmesh_core::command::MAX_CREDIT;
    pub use zmesh_core::names::MAX_SERVICE_BYTES;
    pub use zmesh_core::output::Output;
    pub use zmesh_core::services::{
        AskedStats, Limits, ServiceStats, Services, Stats, Step, WorkerStats,
    };
    pub use zmesh_core::wire::services::{
        Code, Message, Patience, Registration, Relayed, RequestId,
    };
}

#[doc(hidden)]
pub mod text {
    pub use zmesh_core::text::{bytes, of, wildcard_hint};
}

#[doc(hidden)]
pub mod view {
    pub use crate::gossip::view::{Known, Membership, View};
}
