//! Checks that each message which a subscriber has missed has an excuse, and was counted.

use std::collections::BTreeMap;

use zmesh_core::mesh::Instance;

use super::Verdict::Violation;
use super::delivery::{Expected, Reader};
use super::tasks::ClientAt;
use super::{Ended, Excuse, Kind, Planted, Stamp, Watch};
use crate::sim::Time;
use crate::sim::network::HostId;
use crate::sim::patterns::acked::FIRST;
use crate::sim::process::ProcessId;

/// Maximum time that a message needs after it was received or sent by a node.
const MAX_TRANSIT: Time = Time::from_secs(60);

/// A node that had a message, with the beginning and the earliest possible end of this period.
type Visit = (ProcessId, Time, Time);

/// Periods of a condition between a node and an instance.
type Times = BTreeMap<(ProcessId, Instance), Vec<(Time, Time)>>;

/// Whether the condition was true while the message was at this node or in flight.
fn was(times: &Times, (client, first, last): Visit, instance: Instance) -> bool {
    let mut times = times.get(&(client, instance)).into_iter().flatten();
    times.any(|(from, until)| *until >= first && *from <= last + MAX_TRANSIT)
}

impl Watch {
    /// Checks the messages that subscribers have missed. `dropped` is the number of drops of each
    /// subscriber's queue. `unreached` is the number of drops because a node was unreachable.
    pub fn check_losses(&mut self, dropped: &BTreeMap<ClientAt, u64>, unreached: u64) {
        // If a node missed a message, all its matching subscribers missed it. Some may match fewer
        // messages.
        let mut missed: BTreeMap<ProcessId, u64> = BTreeMap::new();
        let readers = std::mem::take(&mut self.readers);
        for (at, reader) in &readers {
            let count = self.check_missed(*at, reader, dropped.get(at).copied().unwrap_or(0));
            let most = missed.entry(at.0).or_default();
            *most = count.max(*most);
        }
        self.readers = readers;
        let is_hidden = self.planted == Some(Planted::LostCount);
        let unreached = if is_hidden { 0 } else { unreached };
        if missed.values().sum::<u64>() > unreached {
            let text = format!("nodes missed {missed:?}, but {unreached} were counted");
            self.report(Kind::Uncounted, text);
        }
    }

    /// Judges what one subscriber has missed. Returns how much of it other nodes must have counted.
    fn check_missed(&mut self, at: ClientAt, reader: &Reader, dropped: u64) -> u64 {
        use Excuse::{
            AckedMessageApart, AckedMessageDropped, UnackedMessageApart, UnackedMessageDropped,
            UnackedMessageLost,
        };
        for stamp in &reader.unpromised {
            self.tally
                .count(self.by_ack(stamp, AckedMessageApart, UnackedMessageApart));
        }
        let (mut countable, mut unexplained) = (0, 0);
        for (stamp, expected) in &reader.expected {
            let verdict = if !self.must_arrive((at.0, reader), stamp, expected) {
                self.by_ack(stamp, AckedMessageApart, UnackedMessageLost)
                    .into()
            } else if self.lacked_session(at.0, stamp, expected) {
                countable += u64::from(self.is_countable(at.0, stamp, expected));
                self.by_ack(stamp, AckedMessageApart, UnackedMessageApart)
                    .into()
            } else {
                unexplained += 1;
                let excuse = self.by_ack(stamp, AckedMessageDropped, UnackedMessageDropped);
                Violation.unless(unexplained <= dropped, excuse)
            };
            self.judge(Kind::Lost, verdict, |watch| {
                let served = watch.served.get(stamp);
                format!("{at:?} missed {stamp}: {expected:?}, via {served:?}, {dropped} drops")
            });
        }
        (countable + unexplained).saturating_sub(dropped)
    }

    fn by_ack(&self, stamp: &Stamp, acked: Excuse, unacked: Excuse) -> Excuse {
        match self.acked.is_published(stamp) {
            true => acked,
            false => unacked,
        }
    }

    /// Notes that the firewall of a host has refused a connection of a process.
    pub fn rejected(&mut self, process: ProcessId, host: HostId) {
        let running = self.mine.keys().filter(|it| !self.ended.contains_key(it));
        let peers = running.filter(|it| self.contacts.host_of(**it) == Some(host));
        self.health.refusals.extend(peers.map(|it| (process, *it)));
    }

    /// Notes the sessions that a process has ended for this reason. It has no output for them.
    pub(super) fn note_refused(
        &mut self,
        process: ProcessId,
        has_session: impl Fn(Instance) -> bool,
    ) {
        let refusals = self.health.refusals.iter().filter(|it| it.0 == process);
        for peer in Vec::from_iter(refusals.filter_map(|it| Some(self.mine.get(&it.1)?.0))) {
            let key = (process, peer);
            let last = self.passed_over.get(&key).and_then(|it| it.last());
            let is_new = self.met.contains_key(&key) && last.is_none_or(|it| it.1 < Time::MAX);
            if is_new && !has_session(peer) {
                self.passed_over(process, peer);
            }
        }
    }

    /// Removes all promises.
    pub fn forget_promises(&mut self) {
        for reader in self.readers.values_mut() {
            reader.expected.clear();
            reader.unpromised.clear();
        }
    }

    fn must_arrive(
        &self,
        (process, reader): (ProcessId, &Reader),
        stamp: &Stamp,
        expected: &Expected,
    ) -> bool {
        let stream = (stamp.publisher, stamp.topic);
        // Publishers with higher numbers change their node.
        let stays = stamp.publisher < FIRST;
        let overtaken = stays && reader.last.get(&stream) > Some(&stamp.number);
        let is_published = self.acked.is_published(stamp);
        let is_with_all = is_published && !self.was_reported_dead(process, stamp, expected);
        is_with_all || overtaken || self.ended.get(&expected.origin) != Some(&Ended::Crashed)
    }

    /// Whether a node that had the message had no session with the subscriber's node, or could not
    /// know the subscription.
    pub(super) fn lacked_session(
        &self,
        process: ProcessId,
        stamp: &Stamp,
        expected: &Expected,
    ) -> bool {
        if self.calm && expected.at >= self.calm_at {
            return false;
        }
        if expected.was_skipped || self.unaware_nodes(process, stamp, expected).count() > 0 {
            return true;
        }
        // When two meshes join, the owner of a topic may know fewer nodes than the origin.
        let instance = self.mine[&process].0;
        let mut visits = self.visits(stamp, expected);
        let is_unknown = visits.any(|visit @ (there, first, _)| {
            let met = self.met.get(&(there, instance));
            let mut outdated = self.outdated.get(&(there, instance)).into_iter().flatten();
            let is_outdated = outdated.any(|it| it.0 <= expected.ready_at && first <= it.1);
            there != process && (is_outdated || met.is_none_or(|met| *met >= first))
                || was(&self.passed_over, visit, instance)
        });
        is_unknown || self.applied_on_route(&[&self.joined_without], process, stamp, expected)
    }

    /// Whether one of the two nodes reported the other as dead while it had a message. Then the
    /// message may arrive later than its ack.
    pub(super) fn was_reported_dead(
        &self,
        process: ProcessId,
        stamp: &Stamp,
        expected: &Expected,
    ) -> bool {
        self.applied_on_route(&[&self.not_alive], process, stamp, expected)
    }

    /// Whether a node must have counted a missed message: it had ended its session with the
    /// subscriber's node, or did not know its subscriptions. A node that never knew the other one
    /// could not count it.
    fn is_countable(&self, process: ProcessId, stamp: &Stamp, expected: &Expected) -> bool {
        let here = self.mine[&process].0;
        let mut visits = self.visits(stamp, expected);
        let served_without = visits.any(|visit| was(&self.joined_without, visit, here));
        let is_counted =
            served_without || self.applied_on_route(&[&self.passed_over], process, stamp, expected);
        // A node that the subscription has not waited for counts when it returns.
        let mut unaware = self.unaware_nodes(process, stamp, expected).peekable();
        let has_returned =
            unaware.peek().is_some() && unaware.all(|it| !self.ended.contains_key(&it));
        has_returned || is_counted && !self.was_reported_dead(process, stamp, expected)
    }

    /// The nodes that had a message before they knew a subscription which had not waited for them.
    fn unaware_nodes(
        &self,
        process: ProcessId,
        stamp: &Stamp,
        expected: &Expected,
    ) -> impl Iterator<Item = ProcessId> {
        let is_unaware =
            move |it: &Visit| self.was_unawaited([it.0, process], expected.ready_at, it.1);
        self.visits(stamp, expected)
            .filter(is_unaware)
            .map(|it| it.0)
    }

    /// Whether one of these conditions applied, in either direction, between `process` and a node
    /// that had the message.
    fn applied_on_route(
        &self,
        what: &[&Times],
        process: ProcessId,
        stamp: &Stamp,
        expected: &Expected,
    ) -> bool {
        let mut visits = self.visits(stamp, expected);
        visits.any(|visit| {
            let (there, first, last) = visit;
            let back = (process, first, last);
            let (here, there) = (self.mine[&process].0, self.mine[&there].0);
            what.iter()
                .any(|it| was(it, visit, here) || was(it, back, there))
        })
    }

    /// The nodes that had a message, as far as this is known.
    fn visits(&self, stamp: &Stamp, expected: &Expected) -> impl Iterator<Item = Visit> {
        let served = self.served.get(stamp).into_iter().flatten();
        let last = self.arrived.get(stamp).copied().unwrap_or(expected.at);
        let visits = served
            .copied()
            .chain([(expected.origin, expected.at, last)]);
        visits.map(|(process, first, last)| (process, first, self.after_pauses(process, last)))
    }

    /// A node keeps its unacked messages while it is paused, so they can stay that much longer.
    fn after_pauses(&self, process: ProcessId, last: Time) -> Time {
        let pauses = self.pauses.get(&process).into_iter().flatten();
        let later = pauses.filter(|(_, until)| *until > last);
        later.fold(last, |end, (from, until)| {
            match *from <= end + MAX_TRANSIT {
                true => end + (*until - last.max(*from)),
                false => end,
            }
        })
    }
}
