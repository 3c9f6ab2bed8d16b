//! The history of acked values and deletions.
//!
//! A write may be lost only if two nodes that had it died at about the same time, or if its node
//! was alone and died before it merged.

use std::collections::BTreeMap;

use super::health::{Exit, Exposure};
use super::tasks::ClientAt;
use super::{Excuse, Verdict};
use crate::sim::Time;
use crate::sim::clocks::CORRECT;
use crate::sim::patterns::state::{STATE, STATES, topic_index};
use crate::sim::process::ProcessId;

/// The number of a write, which is also its id and its value.
pub type WriteId = u32;

#[derive(Debug)]
pub(super) struct Write {
    pub(super) topic: usize,
    pub(super) deletes: bool,
    pub(super) sent: Time,
    pub(super) acked: Option<Time>,
    pub(super) attempts: Vec<Attempt>,
    /// What its loss counts as, if no copy may be left.
    pub(super) loss: Option<Verdict>,
    /// An attempt went to a node that could not know the rule. It was an ordinary message there.
    pub(super) was_ordinary: bool,
}

#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) by: ClientAt,
    pub(super) sent: Time,
    /// Its node had never met that of the first attempt, so it could not know that they were apart.
    pub(super) is_at_stranger: bool,
    /// Both nodes that knew its id may have been paused or dead.
    pub(super) is_id_away: bool,
    is_answered: bool,
    pub(super) acked: Option<Time>,
}

impl Write {
    /// Whether it was acked before another write was first sent.
    pub(super) fn precedes(&self, other: &Self) -> bool {
        self.acked.is_some_and(|at| at < other.sent)
    }

    fn may_be_lost(&mut self, verdict: Verdict) {
        self.loss = Some(self.loss.map_or(verdict, |it| it.min(verdict)));
    }
}

/// All writes of a run.
#[derive(Debug, Default)]
pub struct Writes {
    pub(super) all: Vec<Write>,
    /// When each process last sent or received a copy of each topic.
    copies: BTreeMap<ProcessId, [Time; STATES]>,
    /// When each process last received a message of each topic from its origin.
    records: BTreeMap<ProcessId, [Time; STATES]>,
    /// When a clock has started or jumped, in order, with its process and its setting.
    pub(super) clock_changes: Vec<(Time, ProcessId, Time)>,
}

impl Writes {
    /// Notes what the wall clock of a process would show at the world's time zero.
    pub fn note_clock(&mut self, process: ProcessId, wall: Time, now: Time) {
        self.clock_changes.push((now, process, wall));
    }

    /// Whether an earlier write can have a later stamp.
    pub(super) fn do_clocks_differ(&self) -> bool {
        self.clock_changes.iter().any(|it| it.2 != CORRECT)
    }

    /// How far a stamp can be ahead at this time. Nodes adopt the highest clock, so leads add up.
    pub(super) fn clock_lead(&self, at: Time) -> Time {
        let mut leads = BTreeMap::<ProcessId, Time>::new();
        for (_, process, wall) in self.clock_changes.iter().filter(|it| it.0 <= at) {
            let lead = leads.entry(*process).or_default();
            *lead = wall.saturating_sub(CORRECT).max(*lead);
        }
        leads.values().sum()
    }

    /// How far a stamp can be behind at this time. A new node adopts any clock of its mesh.
    pub(super) fn clock_lag(&self, at: Time) -> Time {
        let changes = self.clock_changes.iter().filter(|it| it.0 <= at);
        let lags = changes.map(|it| CORRECT.saturating_sub(it.2));
        lags.max().unwrap_or_default()
    }

    /// Adds a write that is about to be sent.
    pub fn add(&mut self, topic: usize, deletes: bool, now: Time) -> WriteId {
        self.all.push(Write {
            topic,
            deletes,
            sent: now,
            acked: None,
            attempts: Vec::new(),
            loss: None,
            was_ordinary: false,
        });
        self.all.len() as WriteId - 1
    }

    /// Notes that a write is sent. `is_kept` says whether its node can know a rule with `keep`.
    pub(super) fn sent(&mut self, id: WriteId, by: ClientAt, is_kept: bool, now: Time) {
        let write = &mut self.all[id as usize];
        if !is_kept && write.acked.is_none() {
            write.may_be_lost(Excuse::AckedValueWithoutRule.into());
        }
        write.was_ordinary |= !is_kept;
        write.attempts.push(Attempt {
            by,
            sent: now,
            is_at_stranger: false,
            is_id_away: false,
            is_answered: false,
            acked: None,
        });
    }

    /// Notes an ack or an error.
    pub fn answered(&mut self, id: WriteId, by: ClientAt, is_ack: bool, now: Time) {
        let write = &mut self.all[id as usize];
        let mut attempts = write.attempts.iter_mut();
        if let Some(attempt) = attempts.find(|it| it.by == by && !it.is_answered) {
            (attempt.is_answered, attempt.acked) = (true, is_ack.then_some(now));
        }
        if is_ack && write.acked.is_none() {
            write.acked = Some(now);
        }
    }

    /// Notes the topics in a message about kept messages, which these processes have now.
    pub(super) fn note_copies(&mut self, holders: [ProcessId; 2], bytes: &[u8], now: Time) {
        for topic in topics_in(bytes) {
            for process in holders {
                self.copies.entry(process).or_default()[topic] = now;
            }
        }
    }

    /// Notes the topics in a message from an origin to their owner.
    pub(super) fn note_records(&mut self, owner: ProcessId, bytes: &[u8], now: Time) {
        for topic in topics_in(bytes) {
            self.records.entry(owner).or_default()[topic] = now;
        }
    }

    /// Notes which writes may be lost with a process: the unacked ones, or all.
    pub(super) fn expose(&mut self, exposure: &Exposure, is_acked_too: bool) {
        let (process, all) = (exposure.process, self.all.iter_mut());
        for write in all.filter(|it| is_acked_too || it.acked.is_none()) {
            let is_in = |times: &BTreeMap<ProcessId, [Time; STATES]>, process| {
                let times = times.get(&process);
                times.is_some_and(|it| it[write.topic] >= write.sent)
            };
            let is_origin = write.attempts.iter().any(|it| it.by.0 == process);
            let is_new = |since| write.acked.is_none_or(|at| at >= since);
            let was_alone = exposure.alone_since.is_some_and(is_new)
                && (is_origin || is_in(&self.records, process) || is_in(&self.copies, process));
            let is_exposed = was_alone || exposure.overlaps(|it| is_in(&self.copies, it));
            if is_exposed && !matches!(exposure.exit, Exit::Silent) {
                write.may_be_lost(Excuse::AckedValueLost.into());
            }
        }
    }

    /// The writes of a topic, in the order in which they were first sent.
    pub(super) fn of_topic(&self, topic: usize) -> impl Iterator<Item = (WriteId, &Write)> {
        (0..)
            .zip(&self.all)
            .filter(move |(_, it)| it.topic == topic)
    }

    /// The processes that have sent or received a copy of a write's topic, since that write.
    pub(super) fn holders(&self, write: &Write) -> impl Iterator<Item = ProcessId> {
        let copies = self.copies.iter();
        copies
            .filter(|(_, at)| at[write.topic] >= write.sent)
            .map(|(id, _)| *id)
    }

    /// A write, as text.
    pub(super) fn describe(&self, id: Option<WriteId>) -> String {
        let Some(id) = id else {
            return "no value".into();
        };
        let write = &self.all[id as usize];
        let attempts = write.attempts.iter().map(|it| {
            let acked = it.acked.map(|at| format!(", acked at {at:.3?}"));
            let (process, sent, acked) = (it.by.0, it.sent, acked.unwrap_or_default());
            format!("sent to {process:?} at {sent:.3?}{acked}")
        });
        let kind = if write.deletes { "deletion" } else { "value" };
        format!("{kind} {id} ({})", attempts.collect::<Vec<_>>().join("; "))
    }
}

/// The topics that occur in these bytes. This does not depend on the format of the message.
fn topics_in(bytes: &[u8]) -> impl Iterator<Item = usize> {
    let names = bytes.windows(STATE.len() + 2);
    names.filter(|it| it[0] == b'v').filter_map(topic_index)
}
