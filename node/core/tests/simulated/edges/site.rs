//! One mesh: the hub or an edge. Topics that begin with `v` keep one value and with `h` three,
//! `block` has that policy, and names that begin with `local` or `vlocal` stay at an edge. The
//! group `small` has room for two messages, the third and fourth edge have little memory, and the
//! fourth refuses what it cannot store.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use zmesh_core::core::{Core, EdgeSettings, Input, Rules};
use zmesh_core::disk::Rows;
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::names::Prefixes;
use zmesh_core::output::Output;
use zmesh_core::settings::{QueuePolicy, QueueRule, RuleSubject, TopicRule, WorkQueueRule};
use zmesh_zmtp::frames::FrameLimits;

use crate::disks::{Table, write};
use crate::mesh::{Mesh, START};
use crate::support::{plain_rules, wide_limits};

pub(super) const MAX_MESSAGE: usize = 100_000;

/// The node of an edge with this number lacks the setting `uplink`.
pub(super) const ODD: u64 = 900;

pub(super) const DAY: Time = Time::from_secs(24 * 3600);

pub(super) struct Site {
    pub(super) mesh: Mesh<Core>,
    pub(super) disks: BTreeMap<u64, Table>,
    /// The wall clock at the time zero. The first edge is a day ahead, and the second a day behind.
    pub(super) wall: Time,
    pub(super) joining: BTreeSet<u64>,
    pub(super) are_disks_stuck: bool,
    /// Whether the next node has a disk.
    pub(super) opens_disks: Rc<Cell<bool>>,
    /// The rows and the clocks of the next node.
    next: Rc<RefCell<(Rows, Time, Time)>>,
}

impl Site {
    pub(super) fn new(number: u64) -> Self {
        let next: Rc<RefCell<(Rows, Time, Time)>> = Rc::default();
        let opens_disks = Rc::new(Cell::new(true));
        let (shared, has_disk) = (Rc::clone(&next), Rc::clone(&opens_disks));
        let mut mesh = Mesh::apart(0, START, move |me| {
            let (rows, now, wall) = shared.take();
            let mut limits = wide_limits();
            limits.router.subscriptions = 3000;
            if number >= 3 {
                limits.queues.all_bytes = 4 << 20;
            }
            let mut core = Core::new(me, limits, now);
            core.handle(Input::Clock(wall), now);
            configure(&mut core, number, me.0 != 1000 * number + ODD, now);
            if has_disk.get() {
                core.open_disk(rows, now);
            }
            core
        });
        mesh.number_from(1000 * number + 1);
        let wall = [20_000, 20_001, 19_999][number as usize % 3] * DAY;
        Self {
            mesh,
            disks: BTreeMap::new(),
            wall,
            joining: BTreeSet::new(),
            are_disks_stuck: false,
            opens_disks,
            next,
        }
    }

    pub(super) fn start(&mut self, disk: Table) -> u64 {
        let (mut rows, now) = (Rows::default(), self.mesh.now);
        disk.iter().for_each(|it| rows.read(it.0, it.1).unwrap());
        self.next.replace((rows, now, self.wall + now));
        self.mesh.join();
        let node = *self.mesh.ids().last().unwrap();
        for other in self.mesh.ids().into_iter().filter(|it| *it != node) {
            self.mesh.input(node, Input::LinkAccepted(Instance(other)));
            self.mesh.input(other, Input::LinkAccepted(Instance(node)));
        }
        self.disks.insert(node, disk);
        self.joining.insert(node);
        node
    }

    pub(super) fn kill(&mut self, node: u64) -> Table {
        self.mesh.end(node);
        self.joining.remove(&node);
        for other in self.mesh.ids() {
            for input in [Input::LinkDown, Input::LinkClosed, Input::LinkRefused] {
                self.mesh.input(other, input(Instance(node)));
            }
        }
        self.disks.remove(&node).unwrap()
    }

    pub(super) fn step(&mut self, time: Time) {
        self.mesh.tick = time;
        self.mesh.pass(time);
        for node in self.joining.clone() {
            if !self.mesh.nodes[&node].is_restoring() {
                self.joining.remove(&node);
                self.mesh.input(node, Input::Joined);
            }
        }
        self.mesh.outputs.retain(|it| {
            matches!(
                it.1,
                Output::Disk | Output::CloseClient(_) | Output::Edge(..)
            )
        });
        if self.are_disks_stuck {
            return;
        }
        for (node, _) in Vec::from_iter(self.mesh.outputs.extract_if(.., |it| it.1 == Output::Disk))
        {
            let batch = self.mesh.at(node, |it, now| it.take_batch(now)).unwrap();
            write(self.disks.get_mut(&node).unwrap(), &batch.rows);
            self.mesh.at(node, |it, now| it.handle_synced(now));
        }
    }
}

fn configure(core: &mut Core, site: u64, has_uplink: bool, now: Time) {
    core.configure_edges(EdgeSettings {
        local: (site > 0 && has_uplink).then(|| Prefixes::of(&["local".into(), "vlocal".into()])),
        name: format!("site{site}"),
        version: "1".into(),
        limits: FrameLimits {
            message_bytes: MAX_MESSAGE,
            frames: 16,
        },
        budget: 8 << 20,
        refuses_overflow: site == 4,
        compresses: None,
    });
    let keeping = |(prefix, keep)| TopicRule {
        keep,
        ..TopicRule::new(prefix)
    };
    let topics = [("vown", 1), ("v", 1), ("h", 3)].map(keeping);
    let topics = if site == 0 {
        &topics[1..]
    } else {
        &topics[..1]
    };
    let queue_rules = &[QueueRule {
        prefix: "block".into(),
        policy: QueuePolicy::Block,
        bytes: Some(10_000),
    }];
    let queues = &[WorkQueueRule {
        tasks: Some(2),
        ..WorkQueueRule::named(RuleSubject::Group("small").rule_name())
    }];
    core.handle(
        Input::Rules(Rules {
            topics,
            queues,
            queue_rules,
            ..plain_rules(&wide_limits())
        }),
        now,
    );
}
