//! Disks that lose unsynced writes, stall, fill up, return late or are damaged, and the faults that
//! stop all nodes at once.

mod volume;

use zmesh_core::core::{Batch, Core};

pub use self::volume::Volume;
use super::Time;
use super::dice::Dice;
use super::faults::Undo;
use super::network::HostId;
use super::outside::Outside;
use super::plan::Fault;
use super::process::{Ended, Process, ProcessId};
use super::watch::{Strain, Watch};
use super::world::World;
use crate::oracle::{Effect, Kind};

/// How often a batch that does not fit asks for later changes, as in the node's disk thread.
const ERASE_EVERY: Time = Time::from_millis(200);

/// The disk thread reports its progress after this many bytes of a batch.
const PART_BYTES: u64 = 4 << 20;

/// The disks of a run.
#[derive(Clone, Debug, Default)]
pub struct DiskPlan {
    /// The hosts that have one.
    pub hosts: Vec<HostId>,
    /// The longest time of a sync.
    pub sync: Time,
    /// The bytes that a disk writes in a second, if that is limited.
    pub rate: Option<u64>,
    /// The chance that a disk is damaged when its node ends.
    pub damage: f64,
}

impl DiskPlan {
    /// Disks at all of these hosts, which are never damaged.
    pub fn everywhere(hosts: usize) -> Self {
        Self {
            hosts: (0..hosts as u16).map(HostId).collect(),
            sync: Time::from_millis(40),
            rate: None,
            damage: 0.0,
        }
    }

    /// Random disks at all or some of these hosts.
    pub fn draw(dice: &mut Dice, hosts: usize) -> Self {
        let mut plan = Self::everywhere(hosts);
        if dice.chance(0.3) {
            plan.hosts.retain(|_| dice.chance(0.6));
        }
        plan.sync = Time::from_millis(dice.pick(&[2, 10, 80]).unwrap_or(2));
        plan.damage = dice.pick(&[0.0, 0.1, 0.3]).unwrap_or(0.0);
        plan
    }
}

/// The disk of a running process. Times are on the clock of the process.
#[derive(Debug)]
pub struct Disk {
    volume: Volume,
    process: ProcessId,
    /// Whether an earlier process has written to it.
    pub(super) has_returned: bool,
    /// Whether the current batch has not fitted.
    is_full: bool,
    sync: Time,
    rate: Option<u64>,
    /// The batch that is being written, and when it is synced.
    writing: Option<(Batch, Time)>,
    /// When the current part of that batch began.
    part_from: Time,
    /// No sync ends before this time.
    pub stalled_until: Time,
}

impl Disk {
    /// When the current sync ends.
    pub fn deadline(&self) -> Option<Time> {
        self.writing.as_ref().map(|it| it.1.max(self.stalled_until))
    }

    /// Whether acks wait longer than a sync takes.
    pub fn is_slow(&self, now: Time) -> bool {
        self.is_full || self.stalled_until > now
    }

    /// Whether the current batch waits for room, or for the end of a stall.
    pub fn is_stuck(&self) -> bool {
        self.is_full
            || self
                .writing
                .as_ref()
                .is_some_and(|it| it.1 < self.stalled_until)
    }

    /// The size of the batch that is being written.
    pub(super) fn batch_bytes(&self) -> u64 {
        (self.writing.as_ref()).map_or(0, |it| volume::written_bytes(&it.0.rows) as u64)
    }

    /// What is synced.
    pub(super) fn volume(&self) -> &Volume {
        &self.volume
    }

    /// Takes the next batch of the core.
    pub fn begin(&mut self, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        let Some(batch) = core.take_batch(now) else {
            return;
        };
        let bytes = volume::written_bytes(&batch.rows) as u64;
        outside.watch.counts.pieces += u64::from(super::backlog::is_bulk(bytes));
        let synced_at = now + self.time_for(bytes) + outside.dice.time(Time::ZERO, self.sync);
        (self.writing, self.part_from) = (Some((batch, synced_at)), now);
    }

    fn time_for(&self, bytes: u64) -> Time {
        Time::from_micros(self.rate.map_or(0, |rate| bytes * 1_000_000 / rate))
    }

    fn report_progress(&mut self, core: &mut Core, now: Time) {
        let is_due = self.rate.is_some() && now >= self.part_from + self.time_for(PART_BYTES);
        if is_due && self.writing.is_some() && !self.is_slow(now) {
            self.part_from = now;
            core.handle_disk_progress(now);
        }
    }

    /// Ends the current sync, if it is due by this time.
    pub fn end(&mut self, core: &mut Core, by: Time, now: Time, watch: &mut Watch) {
        if self.deadline().is_none_or(|at| at > by) {
            return self.report_progress(core, now);
        }
        let rest = self.write(watch);
        let was_full = std::mem::replace(&mut self.is_full, rest.is_some());
        if was_full != self.is_full {
            watch.trace(|| format!("the disk of {:?} is full: {}", self.process, !was_full));
        }
        let Some(mut batch) = rest else {
            core.handle_room(self.volume.room_bytes());
            return core.handle_synced(now);
        };
        if !was_full {
            watch.counts.note(Strain::DiskFull);
        }
        let later = core.handle_full(self.volume.room_bytes(), now);
        batch.absorb(later.expect("the core waits for this batch"));
        self.writing = Some((batch, now + ERASE_EVERY));
    }

    /// Writes the current batch. If that does not fit, writes its erasures and returns the rest.
    fn write(&mut self, watch: &mut Watch) -> Option<Batch> {
        let (mut batch, _) = self.writing.take()?;
        if batch.stale.take().is_some() {
            let text = "a disk was set aside, although no id is forgotten".into();
            watch.report(Kind::Invariant, text);
        }
        if self.is_full || !self.volume.fits(&batch.rows) {
            for rows in batch.take_erasures() {
                self.volume.commit(&rows);
            }
            if batch.needs_room() && !self.volume.fits(&batch.rows) {
                return Some(batch);
            }
        }
        self.volume.commit(&batch.rows);
        None
    }
}

impl World {
    /// Gives a new process the disk of its host, if there is one.
    pub(super) fn mount(&mut self, process: &mut Process) {
        let has_disk = self.plan.disks.hosts.contains(&process.host);
        let Some(data) = process.data.as_mut().filter(|_| has_disk) else {
            return;
        };
        let volume = self.disks.remove(&process.host).unwrap_or_default();
        let has_returned = volume.rows().next().is_some();
        data.core.open_disk(volume.read(), Time::ZERO);
        data.disk = Some(Disk {
            has_returned,
            volume,
            process: process.id,
            is_full: false,
            sync: self.plan.disks.sync,
            rate: self.plan.disks.rate,
            writing: None,
            part_from: Time::ZERO,
            stalled_until: Time::ZERO,
        });
    }

    /// Takes the disk of a process that ends. Returns whether it survives, to return later.
    pub(super) fn unmount(&mut self, process: &mut Process, may_damage: bool) -> bool {
        let Some(mut disk) = process.data.as_mut().and_then(|it| it.disk.take()) else {
            return false;
        };
        if self.dice.chance(0.3) {
            disk.write(&mut self.watch);
        }
        // A damaged file is set aside.
        let may_damage = may_damage && self.may_lose(&[], 1);
        let survives = !(may_damage && self.dice.chance(self.plan.disks.damage));
        if survives {
            self.disks.insert(process.host, disk.volume);
        }
        let id = process.id;
        self.watch
            .trace(|| format!("the disk of {id:?} survives: {survives}"));
        survives
    }

    /// Lets no sync of a process succeed for this time. The node repeats a failed one.
    pub fn stall_disk(&mut self, id: ProcessId, time: Time) -> Option<()> {
        let process = self.processes.get_mut(&id)?;
        let until = process.clock(self.now) + time;
        process.data.as_mut()?.disk.as_mut()?.stalled_until = until;
        self.watch.fault(Effect::Delay, &[id], false);
        self.watch
            .trace(|| format!("the disk of {id:?} stalls for {time:.3?}"));
        Some(())
    }

    /// Leaves the disk of a host this many free bytes, or enough. A negative number means that
    /// other files also take the first bytes that the node frees.
    pub fn limit_disk(&mut self, host: HostId, free_bytes: Option<isize>) {
        let process = self.processes.values_mut().find(|it| it.host == host);
        let mounted = process.and_then(|it| it.data.as_mut()?.disk.as_mut());
        if let Some(volume) = mounted
            .map(|it| &mut it.volume)
            .or(self.disks.get_mut(&host))
        {
            volume.leave_free(free_bytes);
        }
    }

    pub(super) fn fill_disks(&mut self) -> Option<()> {
        let mut hosts = self.plan.disks.hosts.clone();
        hosts.retain(|it| self.process_at(*it).is_some());
        let (one, are_all) = (self.dice.pick(&hosts)?, self.dice.chance(0.2));
        for host in hosts.into_iter().filter(|it| are_all || *it == one) {
            let free_bytes = self.dice.pick(&[isize::MIN, -500, 0, 2000]);
            self.limit_disk(host, free_bytes);
            self.watch.fault(Effect::Delay, &[], false);
            let time = self.dice.time(Time::from_secs(1), Time::from_secs(40));
            self.schedule(time, Undo::FreeDisk(host));
        }
        Some(())
    }

    pub(super) fn inject_disk_fault(&mut self, fault: Fault) -> Option<()> {
        let (some, longest) = (self.some_process()?, self.plan.longest_fault);
        if fault == Fault::StallDisk {
            let time = self.dice.time(Time::ZERO, longest);
            return self.stall_disk(some, time);
        }
        let mut ids = self.ids();
        if fault == Fault::PowerFailure && self.dice.chance(0.5) {
            ids.retain(|it| *it != some);
        }
        self.may_lose(&ids, 0).then_some(())?;
        // Nodes without a disk come first, so that a damaged disk does not add to their loss.
        ids.sort_by_key(|it| self.plan.disks.hosts.contains(&self.processes[it].host));
        for id in ids {
            let host = self.processes[&id].host;
            match fault {
                Fault::StopAll => drop(self.leave(id)),
                _ if self.dice.chance(0.5) => self.lose_host(id),
                _ => self.end(id, Ended::Crashed),
            }
            let time = self.dice.time(Time::from_millis(100), longest);
            self.schedule(time, Undo::Restart(host, false));
        }
        Some(())
    }
}
