//! Settings for keys, clients and passwords.

use std::path::Path;

use zmesh_node::settings::{ClientRule, PlainClients};

use super::{Setting, Shown, tables, text};
use crate::settings::named::{self, Named};

const SECURITY: &str = "Security";

/// The values of the setting, and whether nodes without the key may join.
const NODES: [(&str, bool); 2] = [("refuse", false), ("allow", true)];

/// The values of the setting, and whether a rule denies the rights that it does not list.
const UNLISTED: [(&str, bool); 2] = [("allow", false), ("deny", true)];

pub(super) const KEY: Setting = Setting {
    name: "key",
    value_name: "FILE",
    help: "Secret key of the mesh, from `zmesh key`: encrypts all but HTTP; repeatable",
    details: "The node uses the first key, but accepts connections with any key in the list. See \
              [security](security.md).",
    heading: SECURITY,
    repeated: true,
    apply: |s, given| given.files().map(|files| s.key_files.keys = files),
    show: |s| {
        Some(Shown::List(
            s.key_files.keys.iter().map(|it| path(it)).collect(),
        ))
    },
};

pub(super) const CLIENTS: Setting = Setting {
    name: "clients",
    value_name: "FOLDER",
    help: "Public keys of accepted clients (default: all that have the mesh's public key)",
    details: "The file `NAME.key` has the key of the client NAME.",
    heading: SECURITY,
    repeated: false,
    apply: |s, given| given.path().map(|it| s.key_files.clients = Some(it)),
    show: |s| {
        s.key_files
            .clients
            .as_deref()
            .and_then(|it| text(&path(it)))
    },
};

pub(super) const CLIENT: Setting = Setting {
    name: ClientRule::NAME,
    value_name: "NAME:RIGHT=PREFIXES…",
    help: "Permissions of a client: publish, subscribe, request, serve, push, work; repeatable",
    details: "A `[[client]]` rule limits what a client [may do](security.md). For example, \
              `publish` lists the topic prefixes on which the client may publish, and \
              `publish = []` forbids publishing. `publish = [\"$zmesh.all\"]` allows every topic. \
              A client is named after its key file: \
              `trader.key` in the folder `clients` identifies the client `trader`. Only one rule \
              applies to each client. The node first looks for a rule with the client's exact \
              name, then for the rule with the longest prefix of that name, and then for the rule \
              named `*`. If no rule matches, the client may do everything.",
    heading: SECURITY,
    repeated: true,
    apply: |s, given| {
        let written = named::read::<ClientRule>(given)?;
        s.node.security.rules = written.into_iter().map(|it| it.rule).collect();
        Ok(())
    },
    show: |s| tables(named::show(&s.node.security.rules)),
};

pub(super) const UNLISTED_RIGHTS: Setting = Setting {
    name: "unlisted-rights",
    value_name: "CHOICE",
    help: "Whether a client has the permissions that its rule omits: allow or deny",
    details: "For example, if a `[[client]]` rule has no `publish` list, `allow` lets the client \
              publish on every topic, and `deny` on none.",
    heading: SECURITY,
    repeated: false,
    apply: |s, given| given.choice(&UNLISTED).map(|it| s.denies_unlisted = it),
    show: |s| text(name_of(&UNLISTED, s.denies_unlisted)),
};

pub(super) const PLAIN_CLIENTS: Setting = Setting {
    name: "plain-clients",
    value_name: "CHOICE",
    help: "Clients without encryption: refuse (default with a key), loopback or allow",
    details: "With `loopback`, the node accepts such clients only from its own host.",
    heading: SECURITY,
    repeated: false,
    apply: |s, given| {
        let choice = given.choice(&PlainClients::ALL);
        choice.map(|it| s.node.security.plain_clients = Some(it))
    },
    show: |s| {
        let choice = s.node.security.plain_clients;
        choice.and_then(|choice| text(name_of(&PlainClients::ALL, choice)))
    },
};

pub(super) const PLAIN_NODES: Setting = Setting {
    name: "plain-nodes",
    value_name: "CHOICE",
    help: "Nodes without the key: refuse, or allow while a mesh is being secured",
    details: "See [Secure a running mesh](security.md#secure-a-running-mesh).",
    heading: SECURITY,
    repeated: false,
    apply: |s, given| {
        let choice = given.choice(&NODES);
        choice.map(|it| s.node.security.plain_nodes = it)
    },
    show: |s| text(name_of(&NODES, s.node.security.plain_nodes)),
};

pub(super) const HTTP_TOKEN: Setting = Setting {
    name: "http-token",
    value_name: "FILE",
    help: "File with the password of the HTTP API and console (default: made from the key)",
    details: "See [HTTP](security.md#http) for how to print the default password.",
    heading: SECURITY,
    repeated: false,
    apply: |s, given| given.path().map(|it| s.key_files.http_token = Some(it)),
    show: |s| {
        s.key_files
            .http_token
            .as_deref()
            .and_then(|it| text(&path(it)))
    },
};

pub(super) const HTTP_ORIGIN: Setting = Setting {
    name: "http-origin",
    value_name: "ORIGIN",
    help: "Web site whose pages may use this node, such as https://example.org; repeatable",
    details: "",
    heading: SECURITY,
    repeated: true,
    apply: |s, given| given.origins().map(|it| s.node.security.http_origins = it),
    show: |s| Some(Shown::List(s.node.security.http_origins.clone())),
};

pub(super) const TLS_CERT: Setting = Setting {
    name: "tls-cert",
    value_name: "FILE",
    help: "Certificate chain for HTTPS and WSS on the client port, as PEM",
    details: "",
    heading: SECURITY,
    repeated: false,
    apply: |s, given| given.path().map(|it| s.key_files.tls_cert = Some(it)),
    show: |s| text(&path(s.key_files.tls_cert.as_deref()?)),
};

pub(super) const TLS_KEY: Setting = Setting {
    name: "tls-key",
    value_name: "FILE",
    help: "Private key of the certificate in tls-cert, as PEM",
    details: "",
    heading: SECURITY,
    repeated: false,
    apply: |s, given| given.path().map(|it| s.key_files.tls_key = Some(it)),
    show: |s| text(&path(s.key_files.tls_key.as_deref()?)),
};

fn path(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

pub(super) fn name_of<T: PartialEq>(all: &[(&'static str, T)], value: T) -> &'static str {
    let found = all.iter().find(|(_, it)| *it == value);
    found.map_or("", |(name, _)| name)
}
