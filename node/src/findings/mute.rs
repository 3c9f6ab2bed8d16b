//! The entries of the setting `mute`: findings that the operator knows and accepts.

use super::catalogue::{self, *};
use super::mesh::worst_form;
use super::{About, Finding, Kind, Level};

/// These findings mean that some nodes were not checked, so muting them could hide other findings.
const NEVER_MUTED: [Kind; 6] = [
    NODE_SILENT,
    NODE_NOT_READY,
    VIEWS_DIFFER,
    MEMBERS_TOO_FEW,
    MEMBERS_TOO_MANY,
    UPLINK_MISSING,
];

/// The name of a group's queue is the longest subject.
const MAX_SUBJECT_BYTES: usize = 1024;

/// One entry: `FINDING` or `FINDING:SUBJECT`.
#[derive(Clone, Copy, Debug)]
pub struct Mute<'a> {
    pub(crate) kind: &'static Kind,
    /// `None` stands for all subjects.
    pub(crate) subject: Option<&'a str>,
}

/// An invalid entry.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum MuteError {
    /// The catalogue lacks this name.
    #[error(
        "no finding is called {0:?}: write FINDING:SUBJECT, with a name of `zmesh check --list`"
    )]
    Unknown(String),
    /// The finding is about the check itself.
    #[error("{0} cannot be muted, because it can hide other findings: repair its cause")]
    Essential(&'static str),
    /// The finding has a single case for the whole mesh.
    #[error("{0} has no subjects: write only {0}")]
    NoSubjects(&'static str),
    /// The subject can match nothing.
    #[error("write the exact subject of `zmesh check --json`, or only {0} for all subjects")]
    Subject(&'static str),
}

impl<'a> Mute<'a> {
    /// Checks an entry against the catalogue.
    pub fn parse(entry: &'a str) -> Result<Self, MuteError> {
        let (name, subject) = match entry.split_once(':') {
            Some((name, subject)) => (name.trim(), Some(subject.trim_start())),
            None => (entry.trim(), None),
        };
        let unknown = || MuteError::Unknown(name.chars().take(80).collect());
        let kind = catalogue::named(name).ok_or_else(unknown)?;
        if NEVER_MUTED.iter().any(|it| it.name == name) {
            return Err(MuteError::Essential(kind.name));
        }

        // Settings, rules, the reasons of drops and absent edges are subjects, too.
        let has_subjects = kind.about != About::Mesh
            || ["settings", "drops"].contains(&kind.check)
            || kind.name == EDGE_AWAY.name;
        match subject {
            Some(_) if !has_subjects => Err(MuteError::NoSubjects(kind.name)),
            Some(it) if it.is_empty() || it.ends_with('*') || it.len() > MAX_SUBJECT_BYTES => {
                Err(MuteError::Subject(kind.name))
            }
            _ => Ok(Self { kind, subject }),
        }
    }

    /// Skips the entries that only a later version knows.
    pub(crate) fn all(entries: &'a [String]) -> impl Iterator<Item = Self> {
        entries.iter().filter_map(|it| Self::parse(it).ok())
    }

    /// Whether this entry mutes a finding. It also mutes the milder forms, because another node
    /// could report such a form in place of the muted finding.
    fn covers(&self, finding: &Finding) -> bool {
        let name = match self.kind.name {
            name if name == DISK_FAILING.name => MEMBER_DISK_FAILING.name,
            name => name,
        };
        self.subject.is_none_or(|it| it == finding.subject)
            && (finding.name == name || worst_form(&finding.name) == name)
    }
}

/// Marks the muted findings. Their level also becomes minor, because older commands understand only
/// the level.
pub(super) fn apply(entries: &[String], findings: &mut [Finding]) {
    for mute in Mute::all(entries) {
        for finding in findings.iter_mut().filter(|it| mute.covers(it)) {
            finding.muted = true;
            finding.level = Level::Minor;
            finding.status = Level::Minor.status().into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_mutes_only_its_finding_and_subject() {
        let muted = |entry: &str| {
            let mut found = [
                SERVICE_DOWN.found("a:b", ""),
                SERVICE_DOWN.found("a:bc", ""),
                SERVICE_UNKNOWN.found("a:b", ""),
                QUEUE_PAUSED.found("a:b", ""),
            ];
            apply(&[entry.into()], &mut found);
            found.map(|it| u8::from(it.muted))
        };
        assert_eq!(muted("service_down:a:b"), [1, 0, 1, 0]);
        assert_eq!(muted("service_down"), [1, 1, 1, 0]);
        assert_eq!(muted("service_unknown"), [0, 0, 1, 0]);
    }
}
