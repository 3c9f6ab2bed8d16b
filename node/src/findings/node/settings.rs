//! The findings about the settings of a node and its certificate.

use std::time::Duration;

use crate::findings::catalogue::*;
use crate::findings::words::{counted, duration, some_of};
use crate::findings::{Facts, Finding};
use crate::report::current::Difference;

/// How long before its expiry a certificate is reported. Automatic renewals happen earlier than
/// this.
pub(crate) const CERTIFICATE_NOTICE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The findings about differing or incomplete rules, refused reloads and the TLS certificate.
pub(super) fn findings(facts: Facts) -> Vec<Finding> {
    let name = facts.name();
    let editions = differing_editions(facts);
    // The same rules have different effects in two editions, so differing editions explain
    // differences between queue rules.
    let is_explained = |it: &&Difference| editions.is_some() && it.queue.is_some();
    let mut found: Vec<_> = facts
        .differences
        .iter()
        .filter(|it| !is_explained(it))
        .map(difference_finding)
        .collect();
    found.extend(editions);

    let incomplete = facts.local.configured.incomplete_rules.iter();
    found.extend(incomplete.map(|it| RULE_INCOMPLETE.found(&it.subject, &it.text)));
    for (prefix, left) in &facts.local.values_without_rule {
        let left = duration(left.as_secs_f64());
        let text =
            format!("no member has a keep rule for {prefix:?}, so its values are erased in {left}");
        found.push(RULE_REMOVED.found(prefix, text));
    }

    let unused = facts.local.configured.rules_without_key.iter();
    found.extend(unused.map(|rule| without_key(facts, rule)));
    if let Some(why) = &facts.local.refused_reload {
        let why = Vec::from_iter(why.split_whitespace()).join(" ");
        let text = format!("{name} has refused its new settings: {why}");
        found.push(RELOAD_REFUSED.found(name, text));
    }

    let certificate = format!("the TLS certificate of {name}");
    match facts.overview.certificate_valid_seconds {
        Some(0) => found.push(CERTIFICATE_EXPIRED.found(name, certificate + " has expired")),
        Some(left) if left < CERTIFICATE_NOTICE.as_secs() => {
            let hours = counted(left.div_ceil(3600), "hour");
            let text = format!("{certificate} expires within {hours}");
            found.push(CERTIFICATE_EXPIRING.found(name, text));
        }
        _ => {}
    }

    found
}

fn differing_editions(facts: Facts) -> Option<Finding> {
    let side = |(edition, names): (&u8, &Vec<String>)| format!("{edition} at {}", some_of(names));
    let sides: Vec<_> = facts.local.editions.iter().rev().map(side).collect();
    let text = format!("edition differs: {}", sides.join("; "));
    (sides.len() > 1).then(|| EDITIONS_DIFFER.found("edition", text))
}

fn without_key(facts: Facts, rule: &str) -> Finding {
    let (missing, step) = if facts.local.configured.has_clients_folder {
        (
            format!("no file {rule}.key in its folder of clients"),
            "add that file, or correct the name, and reload".into(),
        )
    } else {
        (
            "no setting `clients`".into(),
            format!("set `clients` to a folder with {rule}.key and the keys of all other programs"),
        )
    };
    let node = facts.name();
    let text = format!("the [[client]] rule {rule} restricts no key, because {node} has {missing}");
    let remedy =
        format!("{step}; if only tokens use it, set `mute = [\"rule_without_key:{rule}\"]`");
    RULE_WITHOUT_KEY.found(rule, text).advise(remedy)
}

/// The finding for a differing setting. A rule that only an absent member had gets a milder
/// finding, because it also lingers for a while after a rolling update has removed it.
fn difference_finding(difference: &Difference) -> Finding {
    let subject = match difference.prefix.as_ref().or(difference.queue.as_ref()) {
        Some(name) => format!("{} of {name}", difference.setting),
        None => difference.setting.clone(),
    };
    match (&difference.applies, difference.ends_in_seconds) {
        (_, Some(_)) => RULE_ENDING.found(&subject, &difference.text),
        (Some(_), None) if difference.setting == "keep-for" => {
            SETTINGS_DIFFER.found(&subject, &difference.text).advise(
                "give all nodes the same `keep-for`, and reload them. Once all have the shorter \
                 time, older values are erased at once",
            )
        }
        (Some(_), None) => SETTINGS_DIFFER.found(&subject, &difference.text).advise(
            "give all nodes the same [[topic]] rules, and reload them: a rule ends an hour after \
             the last node that has it is gone",
        ),
        (None, None) => SETTINGS_DIFFER.found(&subject, &difference.text),
    }
}
