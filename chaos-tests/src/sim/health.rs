//! Shows the checks which nodes can really reach each other.

use std::collections::BTreeMap;

use zmesh_core::mesh::Instance;

use super::Time;
use super::data::Phase;
use super::process::{Process, ProcessId};
use super::watch::{Reach, Sight};
use super::world::World;

/// Time between two looks. Each fault and each end of a process causes another one.
const INTERVAL: Time = Time::from_millis(200);

impl World {
    /// Looks at the mesh, if this is due.
    pub(super) fn observe_regularly(&mut self) {
        if self.now >= self.watch.health.observed_at() + INTERVAL {
            self.observe();
        }
    }

    /// Looks at the mesh. Only the checks of tasks and values need this.
    pub(super) fn observe(&mut self) {
        if !self.plan.has_state() {
            return;
        }
        let ids = self.ids().into_iter();
        let sights: BTreeMap<_, _> = ids.filter_map(|id| Some((id, self.sight(id)?))).collect();
        self.watch.observe_disks(&sights);
        for alone in self.watch.health.observe(&sights, self.now) {
            self.watch.trace(|| format!("{alone:?} is alone"));
            for (id, process) in &self.processes {
                if let Some(data) = &process.data {
                    self.watch.note_uncommitted(*id, data.core.queues());
                }
            }
        }
        self.watch.confirm_finished();
    }

    fn sight(&mut self, id: ProcessId) -> Option<Sight> {
        let process = self.processes.get(&id)?;
        let data = process.data.as_ref()?;
        let members = data.view.membership.members.iter().map(|it| &it.member);
        let others = members.filter(|it| it.is_live() && it.nonce != data.me.0);
        let others = others.filter_map(|it| self.watch.process_of(Instance(it.nonce)));
        let normal = self.plan.path();
        let mut is_impaired = is_slow(process, self.now);
        let mut reachable = Vec::new();
        for other in self.processes.values().filter(|it| it.id != id) {
            let is_normal = [(process, other), (other, process)].iter().all(|(a, b)| {
                let path = self.net.path(a.host, b.host);
                path.open && path.loss == normal.loss && path.latency == normal.latency
            });
            is_impaired |= !is_normal;
            if is_normal && hears(process, other, self.now) && hears(other, process, self.now) {
                reachable.push(other.id);
            }
        }
        let reach = |other| match (reachable.contains(&other), self.processes.get(&other)) {
            (true, _) => Reach::Works,
            (false, Some(_)) => Reach::Fails,
            (false, None) => Reach::Ended,
        };
        Some(Sight {
            phase: data.phase,
            host: process.host,
            zone: self.plan.site.zone_of(process.host),
            view: data.view.ring_hash,
            is_paused: process.frozen_until > self.now,
            is_impaired,
            peers: others.map(|other| (other, reach(other))).collect(),
        })
    }

    /// Whether a node leaves without having handed everything off. It cannot if all others leave.
    pub(super) fn ends_abruptly(&self, process: &Process) -> bool {
        let is_leaving = |it: &Process| {
            it.data
                .as_ref()
                .is_some_and(|it| it.phase == Phase::Leaving)
        };
        let stops_with_mesh = is_leaving(process) && self.processes.values().all(is_leaving);
        let data = process.data.as_ref();
        stops_with_mesh || data.is_none_or(|data| data.overdue || data.has_left_alone)
    }
}

/// Whether a process or its disk is slow.
fn is_slow(process: &Process, now: Time) -> bool {
    let disk = process.data.as_ref().and_then(|it| it.disk.as_ref());
    process.slowness > Time::ZERO || disk.is_some_and(|it| it.stalled_until > process.clock(now))
}

/// Whether a process runs at normal speed, and its link to another one works.
fn hears(process: &Process, other: &Process, now: Time) -> bool {
    let runs = process.frozen_until <= now && !is_slow(process, now);
    let both = process.data.as_ref().zip(other.data.as_ref());
    runs && both.is_some_and(|(data, other)| data.links.works(other.me, process.clock(now)))
}
