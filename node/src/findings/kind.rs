//! The definition of a finding.

use std::time::Duration;

use serde::Serialize;

use super::words::printable;
use super::{Finding, Level};

/// One entry of the catalogue.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// The finding's name in JSON and in the metric.
    pub name: &'static str,
    /// How serious the finding is.
    pub level: Level,
    /// The part of `zmesh check` that the finding belongs to.
    pub check: &'static str,
    /// What kind of thing the subject is.
    pub about: About,
    /// Who can detect the finding.
    pub source: Source,
    /// What is wrong, without the details of one case.
    pub title: &'static str,
    /// What to do, unless a case has better advice.
    pub remedy: &'static str,
    /// The alert, whose name is also the title of its section in the runbook.
    pub alert: Alert,
}

/// The subject of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum About {
    /// The reporting node.
    Node,
    /// The other end of a link of the reporting node.
    Peer,
    /// Why the reporting node refuses clients, or has dropped data.
    Reason,
    /// An endpoint of the reporting node.
    Endpoint,
    /// A member, no matter which node reports the finding.
    Member,
    /// A work queue or a group.
    Queue,
    /// A service.
    Service,
    /// The edge that the node belongs to.
    Edge,
    /// The whole mesh, or one of its settings.
    Mesh,
}

/// Who can detect a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    /// A single node detects the finding and exports it in the metric. Its alert is generated.
    Node,
    /// Detecting the finding takes several nodes, or two snapshots. Its alert is written by hand in
    /// PromQL.
    Mesh,
}

/// An alert of Prometheus.
#[derive(Clone, Copy, Debug)]
pub struct Alert {
    /// The alert's name. Related findings share an alert.
    pub name: &'static str,
    /// How urgent the alert is.
    pub severity: Severity,
    /// How long the finding must last before the alert fires.
    pub after: Duration,
    /// How long the alert keeps firing after the finding has ended.
    pub outlasts: Duration,
    /// For findings that come and go: gaps up to this long do not end the alert.
    pub bridges: Duration,
    /// What follows `unless` in PromQL, for cases that another alert covers.
    pub unless: Option<&'static str>,
    /// The value of the alert's label `reason`, if it differs from the subject.
    pub reason: Option<&'static str>,
}

/// How urgent an alert is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Somebody must act now.
    Page,
    /// The alert can wait for working hours.
    Ticket,
}

/// A kind in `GET /api/v1/findings`.
#[derive(Debug, Serialize)]
pub struct Entry {
    name: &'static str,
    level: Level,
    title: &'static str,
    remedy: &'static str,
    alert: &'static str,
    source: Source,
}

impl Kind {
    pub(super) const fn new(name: &'static str, level: Level, check: &'static str) -> Self {
        Self {
            name,
            level,
            check,
            about: About::Node,
            source: Source::Node,
            title: "",
            remedy: "",
            alert: Alert::new("", Severity::Ticket, 0),
        }
    }

    pub(super) const fn about(mut self, about: About) -> Self {
        self.about = about;
        self
    }

    pub(super) const fn says(mut self, title: &'static str, remedy: &'static str) -> Self {
        self.title = title;
        self.remedy = remedy;
        self
    }

    pub(super) const fn pages(mut self, alert: &'static str, after_seconds: u64) -> Self {
        self.alert = Alert::new(alert, Severity::Page, after_seconds);
        self
    }

    pub(super) const fn ticket(mut self, alert: &'static str, after_seconds: u64) -> Self {
        self.alert = Alert::new(alert, Severity::Ticket, after_seconds);
        self
    }

    pub(super) const fn outlasts(mut self, seconds: u64) -> Self {
        self.alert.outlasts = Duration::from_secs(seconds);
        self
    }

    pub(super) const fn bridges(mut self, seconds: u64) -> Self {
        self.alert.bridges = Duration::from_secs(seconds);
        self
    }

    pub(super) const fn unless(mut self, expression: &'static str) -> Self {
        self.alert.unless = Some(expression);
        self
    }

    pub(super) const fn reason(mut self, reason: &'static str) -> Self {
        self.alert.reason = Some(reason);
        self
    }

    /// Marks a finding that no single node can detect. Its alert is written by hand.
    pub(super) const fn in_promql(mut self, alert: &'static str) -> Self {
        self.source = Source::Mesh;
        self.ticket(alert, 0)
    }

    /// Creates one case of this finding. [`super::of_node`] and [`super::of_mesh`] fill in the
    /// reporting node.
    pub fn found(&self, subject: &str, text: impl AsRef<str>) -> Finding {
        Finding {
            name: self.name.into(),
            level: self.level,
            status: self.level.status().into(),
            check: self.check.into(),
            node: String::new(),
            subject: subject.into(),
            about: self.about.name().into(),
            text: printable(text.as_ref()),
            remedy: self.remedy.into(),
            runbook: self.alert.anchor(),
            muted: false,
            client: None,
        }
    }

    /// Its entry in the list of all findings.
    pub fn entry(&self) -> Entry {
        Entry {
            name: self.name,
            level: self.level,
            title: self.title,
            remedy: self.remedy,
            alert: self.alert.name,
            source: self.source,
        }
    }
}

impl Finding {
    /// Records which client the finding concerns, so that an answer about the mesh can name the
    /// client's program.
    pub(super) fn concerning(self, node: &str, client: u64) -> Self {
        let client = Some((node.into(), client));
        Self { client, ..self }
    }

    /// Replaces the general remedy.
    pub(super) fn advise(self, remedy: impl AsRef<str>) -> Self {
        let remedy = printable(remedy.as_ref());
        Self { remedy, ..self }
    }
}

impl About {
    /// Whether the same subject, reported by two nodes, counts as two findings.
    pub fn is_of_one_node(self) -> bool {
        matches!(
            self,
            Self::Node | Self::Peer | Self::Reason | Self::Endpoint
        )
    }

    /// Whether the subject may be used as the value of a metric label.
    pub(crate) fn is_label(self) -> bool {
        !matches!(self, Self::Node | Self::Endpoint | Self::Mesh)
    }

    /// Whether clients choose the subject.
    pub(crate) fn is_chosen(self) -> bool {
        matches!(self, Self::Queue | Self::Service)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Node | Self::Peer | Self::Member => "node",
            Self::Queue => "queue",
            Self::Service => "service",
            Self::Reason => "reason",
            Self::Endpoint | Self::Edge | Self::Mesh => "other",
        }
    }
}

impl Alert {
    const fn new(name: &'static str, severity: Severity, after_seconds: u64) -> Self {
        Self {
            name,
            severity,
            after: Duration::from_secs(after_seconds),
            outlasts: Duration::ZERO,
            bridges: Duration::ZERO,
            unless: None,
            reason: None,
        }
    }

    /// The anchor of its section in the runbook.
    pub fn anchor(&self) -> String {
        self.name.to_lowercase()
    }
}
