//! Every public item of the first release at its path there, also in hidden modules.

#[allow(unused_imports, reason = "it only has to compile")]
const _: () = {
    {
        use zmesh_node::{
            Config, Fatal, Node, Reload, ReloadHandle, StartError, StopHandle, start,
        };
    }
    {
        use zmesh_node::config::{
            ANY_CLIENT, ClientRule, Config, ConfigError, Limits, MAX_DEADLINE, MAX_KEEP, MAX_RULES,
            MAX_TASK_TIME, PlainClients, QueueConfig, QueuePolicy, QueueRule, Right, Security,
            ServiceRule, TopicOrder, TopicRule, WorkQueueRule,
        };
    }
    {
        use zmesh_node::core::{
            ClientKind, ClientMessages, Core, Input, Limits, Output, Right, Rules, Segment, Turn,
        };
    }
    {
        use zmesh_node::drain::{Act, Facts, Steps, StopHandle};
    }
    {
        use zmesh_node::edge::command::{Command, Wrong};
    }
    {
        use zmesh_node::edge::request::Request;
    }
    {
        use zmesh_node::edge::sniff::{Protocol, SNIFF_BYTES, SniffError, sniff};
    }
    {
        use zmesh_node::forward::{
            Amount, BadMessage, Batch, Claim, ClientId, ClientState, ClientStats, DIRECT,
            DropReason, DropStage, Explained, Header, Hop, Instance, LAST_CLIENT, LaneStats, Left,
            Limits, MAX_PREFIX_BYTES, Message, Named, Output, Page, Part, Peer, PeerStats,
            Position, PublishError, Queries, Receipt, Ring, Router, Segment, Slow, Stats,
            SubscribeError, Time, Times, TopicStats, Topology, message_key,
        };
    }
    {
        use zmesh_node::forward::groups::{ABSENCE, GROUP, Grouped, name, parts};
    }
    {
        use zmesh_node::guard::{Closed, Guard, Sealing, http_token};
    }
    {
        use zmesh_node::kept::{Fetch, KEPT, Kept, Message, Output, PartitionSet, Record, Stats};
    }
    {
        use zmesh_node::kept::message::{
            End, Fetch, LastRecord, Logged, Message, Record, State, Values,
        };
    }
    {
        use zmesh_node::keys::{KeyError, KeyPair, PublicKey, public_key};
    }
    {
        use zmesh_node::link::timing::{
            FIRST_PAUSE, JOIN_TIMEOUT, LAST_PAUSE, OPEN_TIMEOUT, PING_EVERY, REPLY_DELAY, SILENCE,
        };
    }
    {
        use zmesh_node::link::wire::{
            Body, Carried, Frame, Head, Hello, MARGIN_BYTES, More, OLDEST, PROTOCOL, WireError,
            decode, decode_head, encode, encode_carried, encode_head,
        };
    }
    {
        use zmesh_node::metrics::{Kind, METRICS, Metric};
    }
    {
        use zmesh_node::output::{Inner, Output};
    }
    {
        use zmesh_node::queues::{
            Counts, DeadTask, Limits, MAX_CREDIT, MAX_QUEUE_BYTES, Message, Output, QueueStats,
            Queues, Stats, TaskId,
        };
    }
    {
        use zmesh_node::queues::message::{
            Carried, Change, FailureKind, FirstTask, Message, Named, Outcome, Pushed, Registration,
            Relayed, Standing, TaskId,
        };
    }
    {
        use zmesh_node::report::{
            Amount, Asked, Connection, Connections, DeadTask, DeadTasks, Drain, DrainClient,
            DrainNode, Event, Events, Explain, ExplainNode, Hop, Kept, LastDrop, Latency, Link,
            Links, Member, Members, Mesh, MeshNode, Node, Overview, Owner, Queue, QueuePart,
            Queues, Reach, ReachAttempt, RequestStep, RequestTrace, Requests, Retried, Ring,
            RingShare, Service, Services, Subscription, Subscriptions, Tasks, Topic, Topics, Trace,
            Value, Values, Worker, WorkerTotals,
        };
    }
    {
        use zmesh_node::services::{
            AskedStats, Code, Limits, MAX_CREDIT, MAX_SERVICE_BYTES, Message, Output, Patience,
            Registration, Relayed, RequestId, ServiceStats, Services, Stats, Step, WorkerStats,
        };
    }
    {
        use zmesh_node::text::{bytes, of};
    }
    {
        use zmesh_node::view::{Known, Membership, View};
    }
    {
        use zmesh_node::zmtp::address::Address;
    }
    {
        use zmesh_node::zmtp::curve::{CurveError, MECHANISM};
    }
    {
        use zmesh_node::zmtp::curve::cipher::{Cipher, OVERHEAD_BYTES};
    }
    {
        use zmesh_node::zmtp::curve::client::{Greeted, hello, ready};
    }
    {
        use zmesh_node::zmtp::curve::server::{Authenticated, Welcomed, ready, welcome};
    }
    {
        use zmesh_node::zmtp::excess::Excess;
    }
    {
        use zmesh_node::zmtp::frames::{
            FrameError, FrameLimits, Item, Span, WIDEST, command_parts, frames, item_at,
            last_frame, message, put_command, put_command_body, put_header,
        };
    }
    {
        use zmesh_node::zmtp::greeting::{
            GREETING_BYTES, GreetingError, MAX_READY_BYTES, Mechanism, QUEUE, SIGNATURE_BYTES,
            TOPIC, answers_pings, check_greeting, check_signature, error, error_reason, greeting,
            limits, property, ready, ready_to_send, socket_type,
        };
    }
    {
        use zmesh_node::zmtp::handshake::{HandshakeError, Keys, Policy, Remote, accept, connect};
    }
    {
        use zmesh_node::zmtp::heartbeat::{Pulse, ping, pong};
    }
    {
        use zmesh_node::zmtp::intake::{Arena, Intake, MOST_INNER, Read, Scanned};
    }
    {
        use zmesh_node::zmtp::parts::Parts;
    }
    {
        use zmesh_node::zmtp::tunnel::carry;
    }
};
