//! Opens, resumes and closes this node's uplink sessions, and routes their packets through the
//! edge's node that is connected to the hub.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::moving::Moving;
use super::uplink::Uplink;
use crate::edges::context::Context;
use crate::edges::stream::Stream;
use crate::edges::timers::{SESSION_REOPEN_AFTER, UPLINK_RESUMABLE};
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::wire::edges::{Kind, Notice, Step, Terms};

/// This edge node's uplink sessions with the hub.
///
/// Invariant: no session number is used twice. After the route to the hub has changed, a session
/// sends nothing until the hub has resumed it. The hub is then also told to close all sessions that
/// have ended here, because it would go on giving requests and tasks to their workers.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    /// `None` while the edge is offline.
    route: Option<Route>,
    /// When the edge last went online or offline.
    since: Time,
    streams: BTreeMap<u64, Stream>,
    resuming: BTreeSet<u64>,
    /// The numbers of the uplink sessions that can end without a loss, because their data stays in
    /// outboxes until the hub has it.
    restartable: BTreeSet<u64>,
    /// The uplink sessions up to this number are at a draining node of the hub.
    former: u64,
    /// The uplink sessions that may have something to send.
    touched: BTreeSet<u64>,
    steps: Vec<(u64, Step)>,
    last: u64,
}

/// The way from this node to the hub.
#[derive(Debug)]
pub(super) struct Route {
    /// The node that holds the uplink.
    pub(super) holder: Instance,
    /// The hub's rules and limits for that uplink.
    pub(super) terms: Rc<Terms>,
}

/// A handle to an uplink session, which may have ended.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Slot {
    number: u64,
    not_before: Time,
}

impl Slot {
    pub(super) fn number(self) -> u64 {
        self.number
    }
}

impl Sessions {
    pub(super) fn holder(&self) -> Option<Instance> {
        self.route.as_ref().map(|it| it.holder)
    }

    /// The hub's rules and limits, or `None` while the edge is offline.
    pub(super) fn terms(&self) -> Option<&Rc<Terms>> {
        self.route.as_ref().map(|it| &it.terms)
    }

    pub(super) fn since(&self) -> Time {
        self.since
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.route.is_none() || self.streams.values().all(|it| it.backlog() == 0)
    }

    /// Sets the node that holds the uplink, with the hub's terms. Replaces the unsent steps with
    /// those that resume the open uplink sessions and close all earlier ones.
    pub(super) fn set_route(&mut self, route: Option<Route>, now: Time) {
        if route.is_some() != self.route.is_some() {
            self.since = now;
        }
        self.route = route;
        self.resuming = self.streams.keys().copied().collect();
        self.steps.clear();
        let mut first = 1;
        for open in self.streams.keys().copied().chain([self.last + 1]) {
            // The sessions between two open ones have ended.
            if first < open {
                self.steps.push((open - 1, Step::CloseFrom(first)));
            }
            first = open + 1;
        }
        self.steps
            .extend(self.resuming.iter().map(|it| (*it, Step::Resume)));
    }

    /// Ends all uplink sessions once the edge has been offline for too long to resume them.
    pub(super) fn handle_tick(&mut self, now: Time) {
        invariant("only open sessions are resumed or restarted", || {
            self.resuming
                .iter()
                .chain(&self.restartable)
                .all(|it| self.streams.contains_key(it))
        });
        if self.route.is_none() && self.since + UPLINK_RESUMABLE <= now {
            *self = Self {
                since: self.since,
                last: self.last,
                ..Self::default()
            };
        }
    }

    /// Notes that the uplink sessions up to number `highest` are at a draining node of the hub.
    /// Ends those that lose nothing by a restart, or whose protocol version cannot move to another
    /// node.
    pub(super) fn handle_former(&mut self, highest: u64) {
        self.former = self.former.max(highest);
        let ending = self
            .streams
            .range(..=highest)
            .filter(|(number, stream)| self.restartable.contains(number) || !stream.speaks(2));
        for number in ending.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.end(number);
        }
    }

    /// Whether an uplink session is at a draining node of the hub, and so needs a successor.
    pub(super) fn is_former(&self, slot: Slot) -> bool {
        slot.number <= self.former && self.is_open(slot)
    }

    pub(super) fn is_open(&self, slot: Slot) -> bool {
        self.streams.contains_key(&slot.number)
    }

    /// Whether an uplink session can send now: it is open, and does not wait for the hub to resume
    /// it.
    pub(super) fn is_flowing(&self, slot: Slot) -> bool {
        self.is_open(slot) && !self.resuming.contains(&slot.number)
    }

    /// Opens an uplink session, and stores its handle in `slot`. Does nothing if the edge is
    /// offline, or if the previous session in `slot` is still open or was opened only a moment ago.
    /// Returns whether a session was opened.
    pub(super) fn open(&mut self, slot: &mut Slot, kind: &Kind, now: Time) -> bool {
        let opens = self.route.is_some() && !self.is_open(*slot) && slot.not_before <= now;
        if opens {
            self.last += 1;
            *slot = Slot {
                number: self.last,
                not_before: now + SESSION_REOPEN_AFTER,
            };
            let version = self.terms().map_or(1, |it| it.protocol);
            self.streams.insert(self.last, Stream::open(version));
            self.touched.insert(self.last);
            if matches!(kind, Kind::Values | Kind::Outboxes | Kind::Messages) {
                self.restartable.insert(self.last);
            }
            self.steps.push((self.last, Step::Open(kind.clone())));
        }
        opens
    }

    pub(super) fn peek(&self, slot: Slot) -> Option<&Stream> {
        self.streams.get(&slot.number)
    }

    pub(super) fn stream(&mut self, slot: Slot) -> Option<&mut Stream> {
        let stream = self.streams.get_mut(&slot.number)?;
        self.touched.insert(slot.number);
        Some(stream)
    }

    pub(super) fn close(&mut self, slot: Slot) {
        if self.is_open(slot) {
            self.end(slot.number);
        }
    }

    fn end(&mut self, number: u64) {
        self.streams.remove(&number);
        self.restartable.remove(&number);
        if self.resuming.remove(&number) {
            // Cancel the unsent `Resume`, or the hub would act on the session's buffered data
            // before it sees the `Close`.
            self.steps.retain(|it| *it != (number, Step::Resume));
        }
        self.steps.push((number, Step::Close));
    }

    /// Applies a step from the hub to the uplink session `number`. An invalid step ends that
    /// session.
    pub(super) fn handle(&mut self, number: u64, step: Step, now: Time) {
        self.touched.insert(number);
        match (step, self.streams.get_mut(&number)) {
            (Step::Close, None) => {}
            // End the uplink session, and send a `Close` back. The received `Close` may come from
            // the hub's previous node, and the hub's current node must end the session, too.
            (Step::Close, Some(_)) => self.end(number),
            (Step::Resume, Some(stream)) => {
                stream.rewind();
                self.resuming.remove(&number);
            }
            (Step::Moved, Some(_)) => {
                self.resuming.insert(number);
                self.steps.push((number, Step::Resume));
            }
            (step, Some(stream)) => {
                if stream.handle(step, now).is_err() {
                    self.end(number);
                }
            }
            (_, None) => self.end(number),
        }
    }

    /// Sends the pending steps of all uplink sessions to the hub, through the node that holds the
    /// uplink. Does nothing while the edge is offline.
    pub(super) fn flush(
        &mut self,
        context: &mut Context<'_>,
        uplink: &mut Uplink,
        moving: &mut Moving,
    ) {
        let Some(holder) = self.holder() else {
            return;
        };
        for number in std::mem::take(&mut self.touched).difference(&self.resuming) {
            if let Some(stream) = self.streams.get_mut(number) {
                let steps = std::iter::from_fn(|| {
                    stream.poll(context.common.settings.compresses, context.now)
                });
                self.steps.extend(steps.map(|it| (*number, it)));
            }
        }
        for (number, step) in self.steps.drain(..) {
            if holder == context.base.mesh().me() {
                moving
                    .former_of(holder, number)
                    .unwrap_or(uplink)
                    .send(context, holder, number, step)
            } else {
                context
                    .common
                    .members
                    .send(context.base, holder, Notice::ToHub(number, step))
            }
        }
    }
}
