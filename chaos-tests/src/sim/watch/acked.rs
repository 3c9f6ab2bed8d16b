//! Checks of acked publishing, in addition to the checks of all messages. An acked message has
//! reached every subscriber for which it was promised, whichever nodes die from then on. While its
//! node is running, a publisher gets one answer for each publish, and without faults this answer is
//! an ack.
//!
//! A resent message is promised to no additional subscribers, and may arrive after later messages.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::RangeInclusive;

use foldhash::fast::FixedState;
use zmesh_core::mesh::ClientId;
use zmesh_core::names::groups::ABSENCE;
use zmesh_core::output::PublishError;

use super::Verdict::Violation;
use super::tasks::ClientAt;
use super::{Excuse, Kind, Planted, Stamp, Watch};
use crate::sim::Time;
use crate::sim::clients::TOPICS;
use crate::sim::patterns::groups::SHARES;
use crate::sim::process::ProcessId;

/// Without faults, all nodes know within this time that a subscription has ended.
const CANCELLING: Time = Time::from_secs(1);

/// What the checks know about acked publishing.
#[derive(Debug, Default)]
pub(super) struct Acked {
    /// Messages that were neither acked nor given up.
    open: BTreeSet<Stamp>,
    /// Messages that may arrive after later ones: they were sent more than once or given up, or
    /// their publisher moved to another node before it got the answer.
    late: HashSet<Stamp, FixedState>,
    /// Acked messages.
    published: HashSet<Stamp, FixedState>,
    /// Acked messages that [`Watch::check_published`] has not checked yet.
    unchecked: Vec<Stamp>,
    /// Number of answers that a publisher expects.
    awaited: BTreeMap<(ClientAt, Stamp), u32>,
    /// Expected number of receivers (nodes and groups) of a message that was published without
    /// faults.
    receivers: BTreeMap<Stamp, RangeInclusive<u32>>,
    /// The prefixes of subscribers that have disconnected after the recovery, with time and node.
    cancelled: Vec<(Time, ProcessId, Vec<u8>)>,
    keys: u64,
    /// When each message was first sent.
    pub(super) sent: BTreeMap<Stamp, Time>,
}

impl Acked {
    /// Notes the end of a process. Its publishers get no more answers.
    pub(super) fn ended(&mut self, process: ProcessId) {
        self.note_unanswered(|(at, _)| at == process);
    }

    /// Notes that these publishers move to another node without their answers.
    fn note_unanswered(&mut self, has_moved: impl Fn(ClientAt) -> bool) {
        let awaited = self.awaited.keys();
        let gone = awaited.filter(|(client, _)| has_moved(*client));
        self.late.extend(gone.map(|(_, stamp)| *stamp));
        self.awaited.retain(|(client, _), _| !has_moved(*client));
    }

    /// Whether a message may arrive after later ones.
    pub(super) fn may_be_behind(&self, stamp: &Stamp) -> bool {
        self.late.contains(stamp)
    }

    /// Notes that a subscriber has disconnected after the recovery, because it was too slow.
    pub(super) fn note_cancelled(&mut self, process: ProcessId, prefix: Vec<u8>, now: Time) {
        self.cancelled.push((now, process, prefix));
    }

    /// Whether a message was acked.
    pub(super) fn is_published(&self, stamp: &Stamp) -> bool {
        self.published.contains(stamp)
    }
}

impl Watch {
    /// Notes a message that an acked publisher sends. Returns the routing id of its socket.
    pub fn publishes_acked(&mut self, client: ClientAt, stamp: Stamp, now: Time) -> Vec<u8> {
        let process = client.0;
        let first = self.acked.open.insert(stamp);
        if first {
            self.acked.sent.insert(stamp, now);
            self.promise(process, stamp, now);
        } else {
            if self.follow == Some(stamp) {
                self.trace(|| format!("{process:?} receives it again from its publisher"));
            }
            self.acked.late.insert(stamp);
            self.promise_again(process, stamp);
        }
        if self.planted == Some(Planted::EarlyAck) {
            self.note_acked(process, stamp);
        }
        if first && self.calm {
            let receivers = self.receivers_of(stamp);
            self.acked.receivers.insert(stamp, receivers);
        }
        let awaited = self.acked.awaited.entry((client, stamp));
        *awaited.or_default() += 1;
        self.acked.keys += u64::from(self.planted == Some(Planted::FreshKey));
        [u64::from(stamp.publisher), self.acked.keys]
            .map(u64::to_be_bytes)
            .concat()
    }

    /// The possible numbers of receivers: nodes with a matching subscriber, plus matching groups. A
    /// node or group whose last client disconnected recently may still count.
    fn receivers_of(&self, stamp: Stamp) -> RangeInclusive<u32> {
        let topic = TOPICS[usize::from(stamp.topic)];
        let wants = |prefix: &Vec<u8>| topic.as_bytes().starts_with(prefix);
        let readers = self.readers.iter();
        let readers = readers.filter(|(_, reader)| reader.prefixes.keys().any(wants));
        let mut nodes: BTreeSet<ProcessId> = readers.map(|((at, _), _)| *at).collect();
        let subscribed = nodes.len();
        let cancelled = self
            .acked
            .cancelled
            .iter()
            .filter(|it| self.now <= it.0 + CANCELLING);
        nodes.extend(cancelled.filter(|it| wants(&it.2)).map(|it| it.1));
        let wants = |share: &usize| {
            let share = &SHARES[*share];
            topic.starts_with(share.prefix).then_some(share.group)
        };
        let shares = self.groups.members.values().flat_map(BTreeMap::keys);
        let mut groups: BTreeSet<&str> = shares.filter_map(wants).collect();
        let least = (subscribed + groups.len()) as u32;
        let gone = self.groups.gone.iter();
        let lately = gone.filter(|(at, _)| self.now <= *at + ABSENCE + CANCELLING);
        groups.extend(lately.filter_map(|(_, share)| wants(share)));
        least..=(nodes.len() + groups.len()) as u32
    }

    /// Checks an answer that a publisher receives.
    pub fn check_answer(
        &mut self,
        client: ClientAt,
        stamp: Stamp,
        answer: Result<u32, PublishError>,
    ) {
        if self.follow == Some(stamp) {
            self.trace(|| format!("{client:?} gets the answer {answer:?}"));
        }
        let wanted = self.acked.receivers.get(&stamp).cloned();
        match answer {
            Ok(receivers) => {
                let receivers = match self.planted {
                    Some(Planted::WrongNumber) => receivers + 1,
                    _ => receivers,
                };
                let fits = |wanted: &RangeInclusive<u32>| wanted.contains(&receivers);
                if !wanted.as_ref().is_none_or(fits) {
                    let text = format!(
                        "{stamp:?} was acked for {receivers} receivers instead of {wanted:?}"
                    );
                    let is_fewer = wanted.is_some_and(|it| receivers < *it.start());
                    let has_left = is_fewer && !self.acked.cancelled.is_empty();
                    let verdict = Violation.unless(has_left, Excuse::ReceiverLeft);
                    self.judge(Kind::Unpublished, verdict, |_| text);
                }
                self.acked.open.remove(&stamp);
                self.note_acked(client.0, stamp);
            }
            Err(why) if wanted.is_some() => {
                let text = format!("{stamp:?} was refused without a fault: {why:?}");
                self.report(Kind::Unpublished, text);
            }
            Err(_) => {
                self.tally.count(Excuse::ErrorDuringFaults);
                self.acked.late.insert(stamp);
            }
        }
        if matches!(answer, Err(PublishError::Leaving | PublishError::Full)) {
            // The next node that receives it determines the matching groups again.
            self.groups
                .expected
                .retain(|(expected, _), _| *expected != stamp);
        }
        if self.planted == Some(Planted::LostAnswer) && stamp.number % 16 == 3 {
            return;
        }
        match self.acked.awaited.get_mut(&(client, stamp)) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) => drop(self.acked.awaited.remove(&(client, stamp))),
            None => {
                let text = format!("{stamp:?} was answered more often than it was sent");
                self.report(Kind::AnswerCount, text);
            }
        }
    }

    /// Notes that a message was acked. From now on, the end of its publisher's node no longer
    /// excuses its loss.
    fn note_acked(&mut self, process: ProcessId, stamp: Stamp) {
        if self.acked.published.insert(stamp) {
            self.acked.unchecked.push(stamp);
            self.note_committed(process, stamp);
        }
    }

    /// Notes that a publisher has given up a message that was not acked.
    pub fn gave_up(&mut self, stamp: Stamp) {
        self.acked.open.remove(&stamp);
        self.acked.late.insert(stamp);
        for reader in self.readers.values_mut() {
            if reader.expected.remove(&stamp).is_some() {
                self.tally.count(Excuse::UnackedMessageLost);
            }
        }
    }

    /// Notes that a publisher has disconnected, so it gets no more answers.
    pub fn publisher_gone(&mut self, client: ClientAt) {
        self.acked.note_unanswered(|at| at == client);
    }

    /// Checks that every acked message has reached the subscribers for which it was promised.
    /// `may_wait` says for which clients messages are still queued, or were dropped.
    pub fn check_published(&mut self, may_wait: impl Fn(ProcessId, ClientId) -> bool) {
        for stamp in std::mem::take(&mut self.acked.unchecked) {
            let without = self.readers.iter().filter_map(|(&(at, client), reader)| {
                let expected = reader
                    .expected
                    .get(&stamp)
                    .filter(|_| !may_wait(at, client))?;
                let is_apart = self.was_reported_dead(at, &stamp, expected)
                    || self.lacked_session(at, &stamp, expected);
                Some((
                    Violation.unless(is_apart, Excuse::AckBeforeDelivery),
                    (at, client),
                ))
            });
            if let Some((verdict, client)) = without.max() {
                self.judge(Kind::EarlyAck, verdict, |_| {
                    format!("{stamp:?} was acked, but did not reach {client:?}")
                });
            }
        }
    }

    /// Describes a message that is not acked yet.
    pub(super) fn waits_for_answer(&self) -> Option<String> {
        let stamp = self.acked.open.first()?;
        Some(format!("{stamp:?} is not acked yet"))
    }

    /// Checks that each publish was answered, when the mesh is idle.
    pub fn check_answers(&mut self) {
        for ((client, stamp), _) in std::mem::take(&mut self.acked.awaited) {
            let text = format!("{client:?} got no answer for {stamp:?}");
            self.report(Kind::AnswerCount, text);
        }
    }
}
