//! The findings about settings, passwords and certificates.

use crate::findings::Level::{Critical, Minor, Warning};
use crate::findings::{About, Kind};

pub const SETTINGS_DIFFER: Kind = Kind::new("settings_differ", Warning, "settings")
    .about(About::Mesh)
    .says(
        "The rules of the nodes differ",
        "give all nodes the same settings, and reload them",
    )
    .ticket("ZmeshConfigDrift", 600);
pub const EDITIONS_DIFFER: Kind = Kind::new("editions_differ", Minor, "settings")
    .about(About::Mesh)
    .says(
        "The settings of the nodes have different editions",
        "give all nodes the same `edition`, and reload them",
    )
    .ticket("ZmeshOldEdition", 3600);
pub const RULE_INCOMPLETE: Kind = Kind::new("rule_incomplete", Minor, "settings")
    .about(About::Mesh)
    .says(
        "A rule drops settings of a wider rule",
        "set `edition = 2` at all nodes, so that it inherits them, or copy them into the rule",
    )
    .ticket("ZmeshOldEdition", 3600);
pub const RULE_ENDING: Kind = Kind::new("rule_ending", Minor, "settings")
    .about(About::Mesh)
    .says(
        "A rule that only an absent member had is about to end",
        "if the rule should stay, add it to the other nodes before then, and reload them",
    )
    .ticket("ZmeshRuleEnding", 900);
pub const RULE_REMOVED: Kind = Kind::new("rule_removed", Critical, "settings")
    .about(About::Mesh)
    .says(
        "Last values have lost their rule, and are erased within an hour",
        "to keep them, add the rule again at all nodes, and reload them",
    )
    .pages("ZmeshRuleRemoved", 60);
pub const RULE_WITHOUT_KEY: Kind = Kind::new("rule_without_key", Warning, "settings")
    .about(About::Mesh)
    .says(
        "No key file has the name of a client rule",
        "put the key into the folder of the setting `clients`, or mute this for a rule of tokens",
    )
    .ticket("ZmeshRuleWithoutKey", 600);
pub const RELOAD_REFUSED: Kind = Kind::new("reload_refused", Warning, "settings")
    .says(
        "A node has refused its new settings",
        "correct them and reload again, before a restart fails with them",
    )
    .ticket("ZmeshReloadRefused", 60);
pub const SCRAPE_PASSWORD: Kind = Kind::new("scrape_password", Minor, "settings")
    .says(
        "Prometheus has a wrong password, and gets no series of queues and services",
        "give it the one from `zmesh key --read-only-password`",
    )
    .ticket("ZmeshScrapePassword", 60);
pub const CERTIFICATE_EXPIRING: Kind = Kind::new("certificate_expiring", Warning, "certificates")
    .says(
        "A TLS certificate expires within a week",
        "renew tls-cert and tls-key, and send SIGHUP",
    )
    .ticket("ZmeshCertificateExpiring", 0);
pub const CERTIFICATE_EXPIRED: Kind = Kind::new("certificate_expired", Critical, "certificates")
    .says(
        "A TLS certificate has expired",
        "renew tls-cert and tls-key, and send SIGHUP",
    )
    .pages("ZmeshCertificateExpired", 0);
