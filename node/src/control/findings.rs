//! Collects what a node knows by itself, and exports its findings as a metric.

use std::collections::{BTreeMap, HashMap};
use std::sync::PoisonError;
use std::time::Instant;

use axum::Json;
use zmesh_core::life::RUNNING_JOBS;
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::pubsub::PeerStats;
use zmesh_core::queues::{DropReason, QueueStats, Queues};
use zmesh_core::services::{Failing, Services, WaitingRequest};
use zmesh_core::text;

use super::Shared;
use super::api::list_members;
use super::api::queues::describe;
use super::api::services::name_in;
use crate::driver::{Driver, Losses, Wildcard};
use crate::findings::catalogue::KINDS;
use crate::findings::drops::Counter;
use crate::findings::{
    self, About, Entry, Facts, Finding, Kind, Local, Mute, QueueDrops, Refusal, Signal, Source,
};
use crate::gossip::view::View;
use crate::metrics::{FINDING, FINDING_MUTED, Metrics};
use crate::report::current as report;

/// How many subjects of one finding have a series of their own.
const SUBJECTS: usize = 20;

/// Uncommitted tasks, and requests that have no deadline, are reported after this time. A restart
/// takes far less.
const LATE_AFTER: Time = Time::from_secs(60);

/// What the data thread knows beyond the overview.
pub(super) struct Sources {
    /// All queues, because the overview lists only some.
    queues: Vec<QueueStats>,
    drops: Vec<QueueDrops>,
    counters: Vec<Counter>,
    waiting_pushes: Vec<(String, Time)>,
    waiting_requests: Vec<WaitingRequest>,
    wildcard: Option<Wildcard>,
    refused_queues: Vec<String>,
    expired_groups: Vec<String>,
    early_ends: Vec<(String, u64)>,
    failing: Vec<Failing>,
    denials: Vec<Refusal>,
    losses: HashMap<Instance, Losses>,
    has_peer_with_disk: bool,
    emptied: Vec<String>,
    replaced: Vec<String>,
    outdated: Vec<String>,
    emptied_edges: Vec<String>,
    overflowed_edges: Vec<String>,
    unreturned: Vec<String>,
    is_alone: bool,
    do_jobs_continue: bool,
    needs_replica: bool,
    overdue_news: Vec<Instance>,
    slows_writes: bool,
    drops_tombstones: bool,
    differences: Vec<report::Difference>,
    values_without_rule: Vec<(String, Time)>,
    edges: report::Edges,
    now: Time,
}

impl Sources {
    /// Reads the state on the data thread from which this node's findings are derived.
    pub(super) fn at(driver: &Driver, peers: &[PeerStats]) -> Self {
        let now = driver.now();
        let edges = driver.edges_report(usize::MAX);
        let denials = driver.lasting_denials();
        let losses = driver.losses();
        let wildcard = driver.wildcard();
        let requests = driver.waiting_requests();
        let early_ends = driver.early_ends.borrow();
        driver.read(|core| Self {
            queues: core.queues().list(usize::MAX),
            drops: queue_drops(core.queues(), now),
            counters: super::drops::counters(core),
            waiting_pushes: waiting_pushes(core.queues(), now),
            waiting_requests: late_requests(core.services(), requests),
            refused_queues: core
                .queues()
                .refused()
                .take(SUBJECTS)
                .map(|it| text::of(it))
                .collect(),
            expired_groups: core.router().expired_groups().map(text::of).collect(),
            early_ends: early_ends
                .repeated(now)
                .map(|(queue, count)| (text::of(queue), count))
                .collect(),
            failing: core.services().failing(now),
            denials,
            wildcard,
            losses,
            has_peer_with_disk: peers.iter().any(|it| core.mesh().has_disk(it.instance)),
            emptied: core.absences().emptied().iter().cloned().collect(),
            replaced: core.absences().replaced(),
            outdated: core.absences().outdated(),
            emptied_edges: core.emptied_edges(),
            overflowed_edges: core.overflowed_edges(),
            unreturned: core.absences().unreturned().iter().cloned().collect(),
            do_jobs_continue: core.queues().do_jobs_continue(),
            is_alone: !core.mesh().has_successor(),
            needs_replica: core.mesh().needs_replica(),
            overdue_news: core.overdue_news(now),
            slows_writes: core.slows_writes(),
            drops_tombstones: core.values().tombstones().are_dropping,
            differences: core.rules().differences(now),
            values_without_rule: core.values_without_rule(now),
            edges,
            now,
        })
    }

    /// The load of each link that is up.
    fn links(&self, view: &View, peers: &[PeerStats]) -> Vec<Signal> {
        let names = view.names();
        let links = peers.iter().filter(|peer| peer.up).filter_map(|peer| {
            let name = *names.get(&peer.instance.0)?;
            let losses = self.losses.get(&peer.instance).copied().unwrap_or_default();
            Some(Signal {
                peer: name.into(),
                pending_bytes: peer.pending_bytes as u64,
                lossy_seconds: losses.seconds,
                is_congested: losses.is_congested,
            })
        });
        links.collect()
    }

    /// The findings of this node.
    pub(super) async fn findings(
        mut self,
        shared: &Shared,
        view: &View,
        peers: &[PeerStats],
        overview: &report::Overview,
    ) -> Vec<Finding> {
        let names = view.names();
        // Put the largest queues first, because only some are reported.
        self.queues
            .sort_by_key(|it| std::cmp::Reverse(it.ready + it.dead));

        let links = self.links(view, peers);
        let queues: Vec<_> = self
            .queues
            .into_iter()
            .map(|it| describe(it, &shared.name, &names, self.now))
            .collect();
        let drain = match overview.node.state.as_str() {
            "leaving" => shared.drain.report("leaving").await,
            _ => None,
        };
        // Waiting for jobs is normal in a restart with long jobs, and a timeout loses nothing if
        // the jobs continue.
        let drain = drain.filter(|it| it.waits_for != RUNNING_JOBS || !self.do_jobs_continue);
        let mut refusals = shared.events.refusals().current(Instant::now());
        self.denials
            .retain(|lasting| !refusals.iter().any(|it| it.has_right_of(lasting)));
        refusals.extend(self.denials);

        let reload = shared.refused_reload.lock();
        let local = Local {
            refusals,
            drops: self.drops,
            recent_drops: shared.note_drops(self.counters),
            waiting_pushes: self.waiting_pushes,
            waiting_requests: self.waiting_requests,
            wildcard: self.wildcard,
            refused_queues: self.refused_queues,
            expired_groups: self.expired_groups,
            early_ends: self.early_ends,
            failing: self.failing,
            links,
            drain,
            refused_reload: reload.unwrap_or_else(PoisonError::into_inner).clone(),
            configured: shared.configured().clone(),
            editions: members_by_edition(view),
            has_peer_with_disk: self.has_peer_with_disk,
            emptied: self.emptied,
            replaced: self.replaced,
            outdated: self.outdated,
            emptied_edges: self.emptied_edges,
            overflowed_edges: self.overflowed_edges,
            unreturned: self.unreturned,
            is_alone: self.is_alone,
            needs_replica: self.needs_replica,
            overdue_news: self
                .overdue_news
                .iter()
                .map(|it| name_in(&names, *it))
                .collect(),
            slows_writes: self.slows_writes,
            drops_tombstones: self.drops_tombstones,
            values_without_rule: self.values_without_rule,
        };
        findings::of_node(Facts {
            overview,
            members: &list_members(shared, view),
            differences: &self.differences,
            edges: &self.edges,
            queues: &queues,
            local: &local,
        })
    }
}

/// The ready members, grouped by edition. A starting node may not have announced its edition yet.
fn members_by_edition(view: &View) -> BTreeMap<u8, Vec<String>> {
    let members = view.membership.members.iter().map(|it| &it.member);
    let mut editions = BTreeMap::<u8, Vec<String>>::new();
    for member in members.filter(|it| it.is_live() && it.ready) {
        let names = editions.entry(member.edition()).or_default();
        names.push(member.name.clone());
    }
    for edition in editions.values_mut() {
        edition.sort();
    }
    editions
}

fn queue_drops(queues: &Queues, now: Time) -> Vec<QueueDrops> {
    let of = |why| {
        queues
            .drops(why, now)
            .into_iter()
            .map(move |(queue, count)| QueueDrops {
                queue: text::of(&queue),
                why,
                count,
            })
    };
    of(DropReason::NoRoom)
        .chain(of(DropReason::TooOld))
        .chain(of(DropReason::GroupBehind))
        .collect()
}

fn waiting_pushes(queues: &Queues, now: Time) -> Vec<(String, Time)> {
    let late = queues
        .waiting_pushes(now)
        .filter(|(_, waited)| *waited >= LATE_AFTER)
        .take(SUBJECTS);
    late.map(|(queue, waited)| (text::of(queue), waited))
        .collect()
}

/// The oldest request of each service, if it is late.
fn late_requests(services: &Services, mut all: Vec<WaitingRequest>) -> Vec<WaitingRequest> {
    all.retain(|it| it.age >= LATE_AFTER.max(services.deadline_of(&it.service)));
    all.sort_by(|a, b| a.service.cmp(&b.service).then(b.age.cmp(&a.age)));
    all.dedup_by(|next, first| next.service == first.service);
    all.truncate(SUBJECTS);
    all
}

/// `GET /api/v1/findings`: the catalogue.
pub(super) async fn catalogue() -> Json<BTreeMap<&'static str, Vec<Entry>>> {
    Json([("findings", KINDS.iter().map(|it| it.entry()).collect())].into())
}

/// Exports the findings as a metric. Each kind always has a series without a subject, so that 0
/// differs from no data.
pub(super) fn copy_metric(metrics: &Metrics, found: &[Finding], shows_client_names: bool) {
    metrics.clear(&FINDING);
    for kind in KINDS.iter().filter(|it| it.source == Source::Node) {
        let is_named = kind.about.is_label() && (shows_client_names || !kind.about.is_chosen());
        let mut counts = BTreeMap::from([("", 0.0)]);
        for finding in found.iter().filter(|it| it.name == kind.name && !it.muted) {
            let is_named = is_named && counts.len() <= SUBJECTS;
            let subject = if is_named { &finding.subject } else { "" };
            *counts.entry(subject).or_default() += 1.0;
        }
        for (subject, count) in counts {
            metrics.set(&FINDING, &[kind.name, kind.level.name(), subject], count);
        }
    }
}

/// Exports the muted findings. Each entry of `mute` always has a series, because some alerts are
/// computed in PromQL alone.
pub(super) fn copy_muted(shared: &Shared, found: &[Finding], shows_client_names: bool) {
    let is_named = |kind: &Kind| {
        let is_public = kind.about.is_label() && !kind.about.is_chosen();
        kind.about != About::Node
            && (shows_client_names || is_public || kind.source == Source::Mesh)
    };
    let configured = shared.configured();
    let mut counts = BTreeMap::new();
    for Mute { kind, subject } in Mute::all(&configured.mutes) {
        let subject = match subject {
            None => "*",
            Some(node) if kind.about == About::Node && node != shared.name => continue,
            Some(subject) if is_named(kind) => subject,
            Some(_) => "",
        };
        counts.insert([kind.name, subject], 0.0);
    }

    for kind in KINDS {
        for finding in found.iter().filter(|it| it.muted && it.name == kind.name) {
            let subject = if is_named(kind) { &finding.subject } else { "" };
            *counts.entry([kind.name, subject]).or_default() += 1.0;
        }
    }

    shared.metrics.clear(&FINDING_MUTED);
    for (labels, count) in counts {
        shared.metrics.set(&FINDING_MUTED, &labels, count);
    }
}
