//! Describes the tables of endpoints, tunnels and clients.

use zmesh_node::settings::{ClientRule, ENDPOINT_CREDIT, IPC_MODE};

use super::{Key, NONE, Table, code, key};
use crate::settings::named::Named;
use crate::settings::{endpoints, tunnels};

pub(super) fn table(name: &str) -> Option<Table> {
    Some(match name {
        endpoints::NAME => endpoint_table(),
        tunnels::NAME => tunnel_table(),
        ClientRule::NAME => client_table(),
        _ => return None,
    })
}

fn endpoint_table() -> Table {
    let mut keys = vec![
        key(
            "bind",
            "",
            "Address that the node binds: `tcp://HOST:PORT` or `ipc://PATH`. Windows has no \
             `ipc://`.",
        ),
        key(
            "connect",
            "",
            "Instead of `bind`: the address that the program binds, and the node connects to.",
        ),
        key(
            "socket",
            NONE,
            "Type of the program's socket. Required with `connect`. Without `socket`, the endpoint \
             works like the client port.",
        ),
        key(
            "failover",
            code(false),
            "For `connect`, when several nodes have an endpoint for the same address: with `true`, \
             only one of these nodes is connected at a time.",
        ),
        mode(),
    ];
    keys.extend(endpoint_patterns());
    keys.extend(endpoint_security());
    Table {
        title: "Endpoints",
        in_file: &[
            "connect = \"tcp://127.0.0.1:28332\"",
            "socket = \"PUB\"",
            "prefixes = [\"hashblock\", \"hashtx\"]",
        ],
        in_flag: "connect=tcp://127.0.0.1:28332,socket=PUB,prefix=hashblock,prefix=hashtx",
        flag_details: "One flag can define several endpoints: each `bind=` or `connect=` begins a \
                       new endpoint. If a topic or other value contains a comma, the flag cannot \
                       express it, so define that endpoint in the settings file. If you pass \
                       `--endpoint=` without a value, the node ignores all endpoints in the \
                       settings file.",
        accepted: endpoints::KEYS.into(),
        keys,
    }
}

/// The keys that depend on the socket type.
fn endpoint_patterns() -> [Key; 7] {
    [
        key(
            "topic",
            NONE,
            "For PUB and XPUB: the node adds this topic to each message, as the first frame. For \
             SUB and XSUB: the node passes on only this topic, and removes the topic frame.",
        ),
        key(
            "prefixes",
            "all topics",
            "For PUB, XPUB, SUB and XSUB: only messages that begin with one of these prefixes \
             cross the endpoint. The list cannot be empty.",
        ),
        key(
            "group",
            NONE,
            "For SUB and XSUB: the node joins this group for the program, which makes the program \
             a [durable subscriber](from-plain-zeromq.md#durable-subscribers).",
        ),
        key(
            "service",
            "",
            "Required for REQ, DEALER, REP and ROUTER: the service that the program calls or \
             serves.",
        ),
        key("queue", "", "Required for PUSH and PULL: the work queue."),
        key(
            "credit",
            code(ENDPOINT_CREDIT),
            "For ROUTER: how many requests the program gets at a time.",
        ),
        key(
            "errors",
            code(false),
            "For REQ and DEALER: with `true`, requests have the deadline of their service, and the \
             program receives errors.",
        ),
    ]
}

/// The keys of an endpoint for encryption, login and permissions.
fn endpoint_security() -> [Key; 5] {
    [
        key(
            "server-key",
            NONE,
            "For `connect`: the program's public CURVE key, as 40 characters or as a file.",
        ),
        key(
            "key",
            "the mesh's key for `bind`, else a random key",
            "File with the node's secret key for this endpoint. With `connect`, you must also set \
             `server-key`.",
        ),
        key(
            "username",
            NONE,
            "For `connect`: the user name for a PLAIN server.",
        ),
        key(
            "password-file",
            NONE,
            "File whose first line is the password of `username`.",
        ),
        key(
            "client",
            NONE,
            "Name of the `[[client]]` rule that applies to the program. The rule needs no key file \
             in the folder `clients`.",
        ),
    ]
}

fn mode() -> Key {
    key(
        "mode",
        code(format!("\"{IPC_MODE:o}\"")),
        "For `bind` with `ipc://`: the permissions of the socket file, always in octal.",
    )
}

fn tunnel_table() -> Table {
    let keys = vec![
        key(
            "name",
            "required",
            "Name of the tunnel, the same at both ends.",
        ),
        key(
            "connect",
            "",
            "At the server's node: the address that the server binds, with `tcp://` or `ipc://`. \
             The node connects once for each client.",
        ),
        key(
            "bind",
            "",
            "At a client's node, instead of `connect`: the address that clients connect to. If \
             this node runs on the server's host, choose another address than the server's. Unless \
             this is a loopback address, `plain-clients` decides who may connect.",
        ),
        mode(),
    ];
    Table {
        title: "Tunnels",
        in_file: &["name = \"locust\"", "bind = \"tcp://127.0.0.1:6001\""],
        in_flag: "name=locust,bind=tcp://127.0.0.1:6001",
        flag_details: "",
        accepted: tunnels::KEYS.into(),
        keys,
    }
}

fn client_table() -> Table {
    let right = |name, meaning| key(name, "see `unlisted-rights`", meaning);
    let keys = vec![
        key(
            "name",
            "",
            "Name of the client, whose key is `NAME.key` in the folder `clients`. `*` stands for \
             all clients without another rule.",
        ),
        key(
            "prefix",
            "",
            "Instead of `name`: all clients in the folder `clients` whose names begin with this \
             prefix. In the permissions below, `{name}` stands for the client's name. A separator \
             such as `.` must follow it, as in `SALE.{name}.`.",
        ),
        right(
            "publish",
            "Prefixes of the topics that the client may publish.",
        ),
        right(
            "subscribe",
            "Prefixes of the topics that the client may receive, also in groups and with \
             `$zmesh.get`.",
        ),
        right(
            "request",
            "Prefixes of the services that the client may call.",
        ),
        right(
            "serve",
            "Prefixes of the services that the client may serve.",
        ),
        right(
            "push",
            "Prefixes of the work queues in which the client may push and cancel tasks.",
        ),
        right(
            "work",
            "Prefixes of the work queues whose tasks the client may receive.",
        ),
        key(
            "idempotency-scope",
            "none",
            "A name such as `web`. Clients with the same scope share their [idempotency \
             keys](publish-subscribe.md#idempotency-keys), although their names differ.",
        ),
    ];
    Table {
        title: "Clients",
        in_file: &[
            "name = \"trader\"",
            "publish = [\"ORDER.\"]",
            "subscribe = [\"STOCK.\"]",
        ],
        in_flag: "trader:publish=ORDER.:subscribe=STOCK.",
        flag_details: "Separate several prefixes with spaces, as in \
                       `--client 'trader:publish=ORDER. QUOTE.'`. Separate several rules with \
                       commas.",
        accepted: [ClientRule::SUBJECTS, ClientRule::KEYS].concat(),
        keys,
    }
}
