//! The setting that mutes findings.

use zmesh_node::findings::catalogue::KINDS;
use zmesh_node::findings::{Mute, MuteError};

use super::{Given, LOGGING, Refusal, Setting, Shown};
use crate::settings::most_similar;

/// Each entry has a series in the metrics.
const MAX_MUTES: usize = 200;

pub(super) const MUTE: Setting = Setting {
    name: "mute",
    value_name: "FINDING[:SUBJECT]",
    help: "Finding (a detected problem) that alerts and `zmesh check` should ignore; repeatable",
    details: "See [Mute a finding](monitoring.md#mute-a-finding). Give all nodes the same list.",
    heading: LOGGING,
    repeated: true,
    apply: |s, given| read(given).map(|mutes| s.node.mutes = mutes),
    show: |s| Some(Shown::List(s.node.mutes.clone())),
};

fn read(given: &Given) -> Result<Vec<String>, Refusal> {
    let entries = match given {
        // In a list, a subject can contain commas.
        Given::List(all) => Some(all.clone()),
        _ => given.split_list(),
    };
    let entries = entries.filter(|it| it.len() <= MAX_MUTES).ok_or_else(|| {
        format!("must be a list of at most {MAX_MUTES} texts, such as [\"queue_paused:reports\"]")
    })?;
    for entry in &entries {
        Mute::parse(entry).map_err(|error| match &error {
            MuteError::Unknown(name) => {
                let of_alert = KINDS.iter().find(|it| it.alert.name == name);
                let similar = || most_similar(name, KINDS.iter().map(|it| it.name));
                let best = of_alert.map(|it| it.name).or_else(similar);
                format!("{error}; the nearest is {}", best.unwrap_or_default())
            }
            _ => error.to_string(),
        })?;
    }

    Ok(entries)
}

#[cfg(test)]
mod tests {
    use crate::settings::Settings;

    #[test]
    fn a_wrong_entry_is_refused_with_its_remedy() {
        for (value, remedy) in [
            ("['queue_pased:a']", "the nearest is queue_paused"),
            ("['ZmeshDiskFails']", "the nearest is disk_failing"),
            ("['queue_paused:']", "only queue_paused for all"),
            ("['queue_paused:a.*']", "exact subject"),
            ("['tasks_died:a']", "write only tasks_died"),
            ("['views_differ']", "cannot be muted"),
            ("true", "must be a list"),
        ] {
            let error = Settings::of_file(&format!("mute = {value}"), "n").unwrap_err();
            assert!(error.to_string().contains(remedy), "{error}");
        }
    }
}
