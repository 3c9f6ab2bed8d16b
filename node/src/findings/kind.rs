//! The definition of a finding.

use std::time::Duration;

use serde::Serialize;

use super::words::printable;
use super::{Finding, Level};

/// One entry of the catalogue.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// Its name in JSON and in the metric.
    pub name: &'static str,
    /// How bad it is.
    pub level: Level,
    /// The part of `zmesh check` that it belongs to.
    pub check: &'static str,
    /// What its subject is.
    pub about: About,
    /// Who can know it.
    pub source: Source,
    /// What is wrong, without the details of one case.
    pub title: &'static str,
    /// What to do, unless a case has better advice.
    pub remedy: &'static str,
    /// Its alert, whose name is also that of its section in the runbook.
    pub alert: Alert,
}

/// The subject of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum About {
    /// The node that reports it.
    Node,
    /// The other end of one of that node's links.
    Peer,
    /// Why that node refuses clients, or has dropped data.
    Reason,
    /// An endpoint of that node.
    Endpoint,
    /// A member, whichever node reports it.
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

/// Who can know a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    /// A node, by itself. It is in the metric, and its alert is generated.
    Node,
    /// Only somebody who asks several nodes, or asks twice. Its alert is written in PromQL.
    Mesh,
}

/// An alert of Prometheus.
#[derive(Clone, Copy, Debug)]
pub struct Alert {
    /// Its name. Related findings share one.
    pub name: &'static str,
    /// How urgent it is.
    pub severity: Severity,
    /// How long the finding must last.
    pub after: Duration,
    /// How long it goes on firing after the finding has ended.
    pub outlasts: Duration,
    /// Gaps up to this long do not end it, for findings that come and go.
    pub bridges: Duration,
    /// What follows `unless` in PromQL, for cases that another alert covers.
    pub unless: Option<&'static str>,
    /// The value of its label `reason`, if that is not the subject.
    pub reason: Option<&'static str>,
}

/// How urgent an alert is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// It needs somebody now.
    Page,
    /// It can wait for working hours.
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

    /// No node can know it by itself. This alert is written by hand.
    pub(super) const fn in_promql(mut self, alert: &'static str) -> Self {
        self.source = Source::Mesh;
        self.ticket(alert, 0)
    }

    /// One case of it. [`super::of_node`] and [`super::of_mesh`] add the node that reports it.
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
    /// Notes the client that it concerns, so that an answer about the mesh can name its program.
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
    /// Whether the same subject at two nodes makes two findings.
    pub fn is_of_one_node(self) -> bool {
        matches!(
            self,
            Self::Node | Self::Peer | Self::Reason | Self::Endpoint
        )
    }

    /// Whether the subject may be the value of a label.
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
