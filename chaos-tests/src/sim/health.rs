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

    /// Looks at the mesh. That takes long in a large one, where only drains need it.
    pub(super) fn observe(&mut self) {
        if self.plan.nodes > 20 && self.in_phase(Phase::Leaving).is_empty() {
            return;
        }
        let ids = self.ids().into_iter();
        let sights: BTreeMap<_, _> = ids.filter_map(|id| Some((id, self.sight(id)?))).collect();
        self.watch.observe_disks(&sights);
        self.watch.contacts.observe(&sights, self.now);
        for alone in self.watch.health.observe(&sights, self.now) {
            self.watch.trace(|| format!("{alone:?} is alone"));
            for (id, process) in &self.processes {
                if let Some(data) = &process.data {
                    self.watch.note_uncommitted(*id, data.core.queues());
                }
            }
        }
        let slow = self.processes.values().filter(|it| is_slow(it, self.now));
        let slow = slow.map(|it| it.id);
        self.watch
            .confirm_finished(|time| slow.chain(self.net.backlogged(time)).collect());
        self.observe_refusals();
        for data in self.processes.values().flat_map(|it| &it.data) {
            self.watch.observe_ids(data.process, data.core.queues());
        }
    }

    /// A node that a firewall has refused knows that it has opened when their links work again.
    fn observe_refusals(&mut self) {
        self.watch.health.refusals.retain(|(observer, peer)| {
            let both = self.processes.get(observer).zip(self.processes.get(peer));
            both.is_some_and(|(observer, peer)| !hears(observer, peer, self.now))
        });
    }

    fn sight(&mut self, id: ProcessId) -> Option<Sight> {
        let process = self.processes.get(&id)?;
        let data = process.data.as_ref()?;
        let members = data.view.membership.members.iter().map(|it| &it.member);
        let others = members.filter(|it| it.is_live() && it.nonce != data.me.0);
        let others = others.filter_map(|it| self.watch.process_of(Instance(it.nonce)));
        let normal = self.plan.path();
        let (mut ways, mut cut_from) = (BTreeMap::new(), Vec::new());
        for other in self.processes.values().filter(|it| it.id != id) {
            let (mut is_open, mut is_heard, mut is_normal) = (true, true, true);
            let (mut is_listening, mut is_relayed) = (true, true);
            for (from, to) in [(process, other), (other, process)] {
                let path = self.net.path(from.host, to.host).clone();
                is_open &= path.open;
                is_listening &= self.net.firewall(to.host).is_none();
                is_relayed &= relays(from, to);
                is_heard &= hears(from, to, self.now);
                is_normal &= path.loss == normal.loss && path.latency == normal.latency;
                is_normal &= !is_slow(from, self.now);
            }
            let is_open = is_listening && (is_open || is_relayed && is_heard);
            let reach = match (is_open && is_heard, is_normal && !is_relayed) {
                (true, true) => Reach::Works,
                (true, false) => Reach::Slow,
                (false, _) => Reach::Fails,
            };
            ways.insert(other.id, reach);
            cut_from.extend((!is_open).then_some(other.id));
        }
        let reach = |other| ways.get(&other).copied().unwrap_or(Reach::Ended);
        Some(Sight {
            phase: data.phase,
            host: process.host,
            zone: self.plan.site.zone_of(process.host),
            is_owner: process.gossiper.machine.me().in_view(),
            view: data.view.ring_hash,
            is_paused: process.frozen_until > self.now,
            has_left: !process.gossiper.machine.me().is_live(),
            cut_from,
            peers: others.map(|other| (other, reach(other))).collect(),
        })
    }
}

/// Whether a process or its disk is slow.
fn is_slow(process: &Process, now: Time) -> bool {
    let disk = process.data.as_ref().and_then(|it| it.disk.as_ref());
    process.slowness > Time::ZERO || disk.is_some_and(|it| it.is_slow(process.clock(now)))
}

/// Whether the link of a process to another one goes through a relay.
fn relays(process: &Process, other: &Process) -> bool {
    let both = process.data.as_ref().zip(other.data.as_ref());
    both.is_some_and(|(data, other)| data.links.is_relayed(other.me))
}

/// Whether a process runs, and its link to another one works.
fn hears(process: &Process, other: &Process, now: Time) -> bool {
    let runs = process.frozen_until <= now;
    let both = process.data.as_ref().zip(other.data.as_ref());
    runs && both.is_some_and(|(data, other)| data.links.works(other.me, process.clock(now)))
}
