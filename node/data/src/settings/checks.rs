//! Checks for settings, and the notation of addresses.

use super::{ConfigError, MAX_RULES};

/// Checks a list of rules, each given as its name and its problem, if any. Names must be unique.
pub(super) fn check_table(
    setting: &'static str,
    rules: Vec<(&String, Option<String>)>,
) -> Result<(), ConfigError> {
    let refuse = |problem| Err(ConfigError { setting, problem });
    if rules.len() > MAX_RULES {
        return refuse(format!("at most {MAX_RULES} rules"));
    }
    if let Some(problem) = rules.iter().find_map(|(_, problem)| problem.clone()) {
        return refuse(problem);
    }

    for (index, (key, _)) in rules.iter().enumerate() {
        if rules[..index].iter().any(|(other, _)| other == key) {
            return refuse(format!("{key:?}: there are two rules for this"));
        }
    }
    Ok(())
}

pub(super) const NAME_RULE: &str = "1 to 64 bytes, without spaces or control characters";

pub(super) fn require(
    setting: &'static str,
    holds: bool,
    allowed: &str,
) -> Result<(), ConfigError> {
    if holds {
        return Ok(());
    }
    Err(ConfigError {
        setting,
        problem: format!("out of range; allowed is {allowed}"),
    })
}

pub(super) fn is_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && !name.contains(|c: char| c.is_whitespace() || c.is_control())
}

pub(super) fn is_host_and_port(text: &str) -> bool {
    let split = text.rsplit_once(':');
    split.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|p| p > 0))
}

/// Whether this host is valid in a gossip record, with any port.
pub(super) fn is_advertisable(host: &str) -> bool {
    let address = format!("{}:{}", bracketed(host), u16::MAX);
    zmesh_gossip::Config::local()
        .check_seeds(&[address])
        .is_ok()
}

/// Puts an IPv6 address in brackets, for use before a port.
pub(crate) fn bracketed(host: &str) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]")
    } else {
        host.into()
    }
}
