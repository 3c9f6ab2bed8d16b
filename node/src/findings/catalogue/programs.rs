//! The findings about clients, messages and services.

use crate::findings::Level::{Critical, Minor, Warning};
use crate::findings::{About, Kind};

/// Suppresses milder alerts for a service that is down, which another node may have reported. This
/// lasts five minutes longer, because the failures of an outage stay in the rate for a while, and
/// have already paged.
const DOWN: &str = "on (job, cluster, subject) (zmesh_finding{finding=\"service_down\"} > 0 or \
    last_over_time(ALERTS{alertname=\"ZmeshServiceDown\", alertstate=\"firing\"}[5m]))";

/// The drops that raise no ZmeshDataDropped. Dropped messages, slow subscribers and evictions have
/// their own alerts. Gaps are routine for followers that have been away, and messages without a
/// receiver are routine for some publishers.
const ALERTED_ELSEWHERE: &str = "on (job, cluster, node, subject) zmesh_finding{\
    finding=\"data_dropped\", subject!~\"values_refused|feed_trimmed|edge_forbidden\"}";

pub const MAX_CONNECTIONS: Kind = Kind::new("max_connections", Warning, "node")
    .says(
        "A node has all the clients that it may have",
        "raise max-connections, or disconnect some",
    )
    .ticket("ZmeshMaxConnections", 60);
pub const CLIENTS_REFUSED: Kind = Kind::new("clients_refused", Warning, "node")
    .about(About::Reason)
    .says(
        "A node refuses clients",
        "`zmesh check` names an address and the remedy for this reason",
    )
    .ticket("ZmeshClientsRefused", 60);
pub const WRONG_SERVER_KEY: Kind = Kind::new("wrong_server_key", Warning, "node")
    .says(
        "Clients have a wrong public key of the mesh",
        "give them the file mesh.key, or add their key to `key` again",
    )
    .ticket("ZmeshWrongServerKey", 30);
pub const CLIENTS_DENIED: Kind = Kind::new("clients_denied", Minor, "node")
    .about(About::Reason)
    .says(
        "Clients lack a permission",
        "extend their [[client]] rule or their token, or correct the program",
    )
    .ticket("ZmeshClientsDenied", 120)
    .bridges(60);
pub const SUBSCRIBER_DUPLICATE: Kind = Kind::new("subscriber_duplicate", Warning, "node")
    .says(
        "Subscribers with one name disconnect each other",
        "give each program a name of its own, and connect its socket to each node once",
    )
    .ticket("ZmeshSubscriberDuplicate", 60);
pub const SUBSCRIBER_WILDCARD: Kind = Kind::new("subscriber_wildcard", Minor, "node")
    .says(
        "A subscriber uses a wildcard, which zmesh does not have",
        "subscribe to the prefix without the wildcard",
    )
    .ticket("ZmeshSubscriberWildcard", 300);
pub const SUBSCRIBER_SLOW: Kind = Kind::new("subscriber_slow", Warning, "slow")
    .says(
        "Subscribers do not keep up",
        "check whether the program is stuck; `zmesh connections` lists its buffer",
    )
    .ticket("ZmeshSlowConsumer", 15);
pub const PUBLISHERS_THROTTLED: Kind = Kind::new("publishers_throttled", Minor, "throttled")
    .says(
        "Publishers have to wait",
        "look for a slow link, or for a slow subscriber with the policy `block`",
    )
    .ticket("ZmeshPublishersThrottled", 300);
pub const MESSAGES_LOST: Kind = Kind::new("messages_lost", Critical, "drops")
    .about(About::Mesh)
    .says(
        "Messages were lost between nodes",
        "look for a dead node or a link that is down",
    )
    .in_promql("ZmeshDrops");
pub const MESSAGES_DROPPED: Kind = Kind::new("messages_dropped", Warning, "drops")
    .about(About::Mesh)
    .says("Messages were dropped", "the runbook explains each reason")
    .in_promql("ZmeshDrops");
pub const DATA_DROPPED: Kind = Kind::new("data_dropped", Minor, "drops")
    .about(About::Reason)
    .says(
        "A node has dropped data in the last ten minutes",
        "`zmesh check` says what and when, and the runbook explains each reason",
    )
    .ticket("ZmeshDataDropped", 0)
    .unless(ALERTED_ELSEWHERE);
pub const SERVICE_DOWN: Kind = Kind::new("service_down", Critical, "workers")
    .about(About::Service)
    .says(
        "All requests of a service fail",
        "start its workers, or repair them; `zmesh services` lists them",
    )
    .pages("ZmeshServiceDown", 60);
pub const SERVICE_UNKNOWN: Kind = Kind::new("service_unknown", Minor, "requests")
    .about(About::Service)
    .says(
        "Requests name a service without workers, perhaps by mistake",
        "start its workers, or correct the name",
    )
    .ticket("ZmeshServiceUnknown", 300)
    .bridges(60)
    .unless(DOWN);
pub const REQUEST_STUCK: Kind = Kind::new("request_stuck", Warning, "workers")
    .about(About::Service)
    .says(
        "A request at an endpoint has had no reply for a minute",
        "restart a worker that hangs, and then the caller; add workers, or raise `deadline`",
    )
    .ticket("ZmeshWorkStuck", 60)
    .unless(DOWN);
pub const REQUESTS_FAIL: Kind = Kind::new("requests_fail", Minor, "requests")
    .about(About::Service)
    .says(
        "Some requests of a service fail",
        "read the logs of its workers, start more, or raise its deadline",
    )
    .ticket("ZmeshRequestsFail", 120)
    .bridges(60)
    .unless(DOWN);
pub const ENDPOINT_DOWN: Kind = Kind::new("endpoint_down", Warning, "endpoints")
    .about(About::Endpoint)
    .says(
        "An endpoint is down",
        "`zmesh check` names its address and its last error",
    )
    .ticket("ZmeshEndpointDown", 300);
