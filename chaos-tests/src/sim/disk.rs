//! Disks that lose unsynced writes, stall, return late or are damaged, and the faults that stop all
//! nodes at once.

use std::collections::BTreeMap;
use std::convert::Infallible;

use zmesh_core::core::{Batch, Core};
use zmesh_core::disk::{Rows, Write};
use zmesh_core::wire::queues::TaskId;

use super::Time;
use super::dice::Dice;
use super::faults::Undo;
use super::network::HostId;
use super::outside::Outside;
use super::plan::Fault;
use super::process::{Process, ProcessId};
use super::watch::{Ended, Kind, Planted, Watch};
use super::world::World;

/// The first bytes of the keys of finished ids and of tasks: see docs/storage-format.md.
const FINISHED: u8 = 3;
const TASK: u8 = 4;

/// The synced rows of a disk.
pub type Table = BTreeMap<Vec<u8>, Vec<u8>>;

/// The disks of a run.
#[derive(Clone, Debug, Default)]
pub struct DiskPlan {
    /// The hosts that have one.
    pub hosts: Vec<HostId>,
    /// The longest time of a sync.
    pub sync: Time,
    /// The chance that a disk is damaged when its node ends.
    pub damage: f64,
}

impl DiskPlan {
    /// Disks at all of these hosts, which are never damaged.
    pub fn everywhere(hosts: usize) -> Self {
        Self {
            hosts: (0..hosts as u16).map(HostId).collect(),
            sync: Time::from_millis(40),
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
    table: Table,
    sync: Time,
    /// The batch that is being written, and when it is synced.
    writing: Option<(Batch, Time)>,
    /// No sync ends before this time.
    pub stalled_until: Time,
    /// Planted bug: it stores nothing.
    is_fake: bool,
    /// Planted bug: batches that it has reported as synced, and writes with the current one.
    cached: Vec<Batch>,
}

impl Disk {
    /// When the current sync ends.
    pub fn deadline(&self) -> Option<Time> {
        self.writing.as_ref().map(|it| it.1.max(self.stalled_until))
    }

    /// Takes the next batch of the core.
    pub fn begin(&mut self, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        let Some(batch) = core.take_batch(now) else {
            return;
        };
        let mut synced_at = now + outside.dice.time(Time::ZERO, self.sync);
        if outside.watch.planted == Some(Planted::EarlySync) {
            if let Some((earlier, at)) = self.writing.take() {
                self.cached.push(earlier);
                synced_at = at;
            }
            core.handle_synced(now);
        }
        self.writing = Some((batch, synced_at));
    }

    /// Ends the current sync, if it is due by this time.
    pub fn end(&mut self, core: &mut Core, by: Time, now: Time, watch: &mut Watch) {
        if self.deadline().is_some_and(|at| at <= by) {
            self.write(watch);
            core.handle_synced(now);
        }
    }

    fn write(&mut self, watch: &mut Watch) {
        let last = self.writing.take().filter(|_| !self.is_fake);
        for batch in std::mem::take(&mut self.cached)
            .into_iter()
            .chain(last.map(|it| it.0))
        {
            self.write_batch(&batch, watch);
        }
    }

    fn write_batch(&mut self, batch: &Batch, watch: &mut Watch) {
        if batch.stale.is_some() {
            let text = "a disk was set aside, although no id is forgotten".into();
            watch.report(Kind::Erased, text);
        }
        let loses_ends = watch.planted == Some(Planted::LostEnds);
        let (table, mut added, mut erased) = (&mut self.table, Vec::new(), Vec::new());
        let Ok(()) = batch.rows.write(|write| {
            match write {
                Write::Put([FINISHED, ..], _) | Write::Erase(_) if loses_ends => {}
                Write::Put(key, value) => {
                    let is_new = table.insert(key.to_vec(), value.to_vec()).is_none();
                    added.extend(task_of(key).filter(|_| is_new));
                }
                Write::Erase(key) => erased.extend(table.remove(key).and(task_of(key))),
                Write::EraseRange(from, to) => {
                    let keys = table.range(from.to_vec()..to.to_vec());
                    for key in Vec::from_iter(keys.map(|it| it.0.clone())) {
                        table.remove(&key);
                    }
                }
            }
            Ok::<(), Infallible>(())
        });
        watch.stored(&added, &erased);
    }
}

fn task_of(key: &[u8]) -> Option<TaskId> {
    let (rest, number) = key.strip_prefix(&[TASK])?.split_last_chunk()?;
    Some(TaskId {
        origin: u64::from_be_bytes(*rest.last_chunk()?),
        number: u64::from_be_bytes(*number),
    })
}

impl World {
    /// Gives a new process the disk of its host, if there is one.
    pub(super) fn mount(&mut self, process: &mut Process) {
        let is_fake = !self.plan.disks.hosts.contains(&process.host);
        let has_disk = !is_fake || self.plan.planted == Some(Planted::FakeDisk);
        self.watch.note_disk(process.id, has_disk);
        let Some(data) = process.data.as_mut().filter(|_| has_disk) else {
            return;
        };
        let (table, mut rows) = (self.disks.remove(&process.host), Rows::default());
        for (key, value) in table.iter().flatten() {
            rows.read(key, value).expect("a node reads its own rows");
        }
        data.core.open_disk(rows, Time::ZERO);
        data.disk = Some(Disk {
            table: table.unwrap_or_default(),
            sync: self.plan.disks.sync,
            writing: None,
            stalled_until: Time::ZERO,
            is_fake,
            cached: Vec::new(),
        });
    }

    /// Takes the disk of a process that ends. Returns whether it survives, to return later.
    pub(super) fn unmount(&mut self, process: &mut Process) -> bool {
        let Some(mut disk) = process.data.as_mut().and_then(|it| it.disk.take()) else {
            return false;
        };
        if self.dice.chance(0.3) {
            disk.write(&mut self.watch);
        }
        // A damaged file is set aside. After the faults, no node returns any more.
        let survives = !self.quiet && !self.dice.chance(self.plan.disks.damage);
        if survives {
            self.disks.insert(process.host, disk.table);
        }
        let id = process.id;
        self.watch
            .trace(|| format!("the disk of {id:?} survives: {survives}"));
        survives
    }

    /// Starts the nodes of all disks that have survived.
    pub(super) fn return_disks(&mut self) {
        for host in Vec::from_iter(self.disks.keys().copied()) {
            self.restart(host, false);
        }
    }

    /// Lets no sync of a process succeed for this time. The node repeats a failed one.
    pub fn stall_disk(&mut self, id: ProcessId, time: Time) -> Option<()> {
        let process = self.processes.get_mut(&id)?;
        let until = process.clock(self.now) + time;
        process.data.as_mut()?.disk.as_mut()?.stalled_until = until;
        self.watch
            .trace(|| format!("the disk of {id:?} stalls for {time:.3?}"));
        Some(())
    }

    pub(super) fn inject_disk_fault(&mut self, fault: Fault) -> Option<()> {
        let (some, longest) = (self.some_process()?, self.plan.longest_fault);
        if fault == Fault::StallDisk {
            let time = self.dice.time(Time::ZERO, longest);
            return self.stall_disk(some, time);
        }
        for id in self.ids() {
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
