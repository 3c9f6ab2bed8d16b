//! Checks of gets: a value that was acked before another was first sent does not replace it.

use zmesh_partition::Partition;

use super::Verdict::Violation;
use super::health::REPAIR;
use super::tasks::ClientAt;
use super::writes::{Attempt, Write, WriteId};
use super::{Excuse, Kind, Obstacle, Snapshot, Verdict, Watch};
use crate::sim::Time;
use crate::sim::patterns::state::topic_name;
use crate::sim::process::ProcessId;

/// In a whole mesh, a message without an answer has taken effect within this time, or never does.
const TRANSIT: Time = Time::from_secs(15);

/// Clocks that were compared differ by at most this much, because readings age on their way.
const CLOCK_ERROR: Time = Time::from_millis(500);

/// An owner gives an attempt its own order if that has entered at most this long ago.
const FRESH: Time = Time::from_millis(500);

/// The node of a get, and when it was sent.
type Get = (ProcessId, Time);

impl Watch {
    /// Checks the result of a get that was sent at this time.
    pub fn got_values(&mut self, reader: ClientAt, sent: Time, values: Snapshot) {
        self.counts.gets += 1;
        if self.calm && sent >= self.calm_at {
            self.state.results.push((reader, values));
        }
        for (topic, value) in values.into_iter().enumerate() {
            for (verdict, missing) in self.missing((reader.0, sent), topic, value) {
                if !self.state.judged.insert((verdict, missing)) {
                    continue;
                }
                self.judge(Kind::ValueLost, verdict, |watch| {
                    let [found, missing] =
                        [value, Some(missing)].map(|it| watch.writes.describe(it));
                    format!(
                        "{reader:?} read {found} on {}, after {missing}",
                        topic_name(topic)
                    )
                });
            }
        }
    }

    /// The writes that were acked before a get, and sent after the value that it has found.
    fn missing(&self, get: Get, topic: usize, value: Option<WriteId>) -> Vec<(Verdict, WriteId)> {
        let acked = self.writes.of_topic(topic);
        let acked = Vec::from_iter(acked.filter(|(_, it)| it.acked.is_some_and(|at| at < get.1)));
        // An empty topic can stem from any deletion, or from no write at all.
        let deletions = self.writes.of_topic(topic).filter(|(_, it)| it.deletes);
        let sources: Vec<Option<WriteId>> = match value {
            Some(_) => vec![value],
            None => deletions.map(|(id, _)| Some(id)).chain([None]).collect(),
        };
        if sources
            .iter()
            .any(|it| *it >= acked.last().map(|(id, _)| *id))
        {
            return Vec::new();
        }
        let after = |source: Option<WriteId>| {
            let found = source.map(|id| &self.writes.all[id as usize]);
            let later = acked.iter().filter(|(id, _)| Some(*id) > source);
            Vec::from_iter(later.map(|(id, it)| (self.why_missing(get, found, it), *id)))
        };
        let gravity = |all: &Vec<(Verdict, WriteId)>| {
            let worst = all.iter().map(|(verdict, _)| *verdict).max();
            (
                worst.filter(|it| !matches!(it, Verdict::Excused(_))),
                all.len(),
            )
        };
        sources
            .into_iter()
            .map(after)
            .min_by_key(gravity)
            .unwrap_or_default()
    }

    fn why_missing(&self, (reader, sent): Get, found: Option<&Write>, missing: &Write) -> Verdict {
        let is_concurrent = found.is_some_and(|it| !it.precedes(missing));
        let nodes = self.nodes_of_writes(&[missing], Some(reader));
        let obstacles = self.contacts.between(&nodes, sent, self.now);
        let verdict = missing
            .loss
            .unwrap_or(Violation)
            .unless(is_concurrent, Excuse::ConcurrentValue)
            .unless(obstacles.has(Obstacle::Split), Excuse::GetWhileApart);
        match (verdict, found) {
            (Violation, Some(found)) => self.why_undone((reader, sent), found, missing),
            _ => verdict,
        }
    }

    /// Why a write has replaced one that was sent after its ack.
    pub(super) fn why_undone(&self, get: Get, earlier: &Write, later: &Write) -> Verdict {
        let nodes = self.nodes_of_writes(&[earlier, later], None);
        let until_ack = |it: &Write| {
            self.contacts
                .between(&nodes, earlier.sent, it.acked.unwrap_or(self.now))
        };
        let (first, both) = (until_ack(earlier), until_ack(later));
        let may_differ = self.writes.do_clocks_differ();
        // Nodes that wait for their mesh have no obstacle between them, but may not have met.
        let are_strangers = earlier.attempts.iter().all(|one| {
            let mut pairs = later.attempts.iter().map(|other| [one.by.0, other.by.0]);
            pairs.all(|it| self.contacts.were_strangers(it, later.sent))
        });
        let may_win = |stamped: Time| {
            stamped + CLOCK_ERROR >= later.sent
                || may_differ
                    && (are_strangers || !self.share_clock(&nodes, earlier.sent, stamped, later))
        };
        let is_by_clock = may_win(earlier.acked.unwrap_or(self.now))
            && (both.were_apart() || both.has(Obstacle::Pause))
            && (first.were_apart() || may_differ);
        // However long an attempt has waited inside the mesh, it counts from when it has entered.
        let resends = self.unrecognized(earlier).filter(|(it, cause)| {
            let stamped = match cause {
                Excuse::ValueRestored => it.sent + FRESH,
                _ => it.acked.unwrap_or(self.now),
            };
            it.acked != earlier.acked && may_win(stamped)
        });
        let by_resend = resends.map(|(it, cause)| match cause {
            Excuse::ValueRestored => self.why_not_merged(get, it, [earlier, later]),
            _ => cause.into(),
        });
        let is_by_clock = is_by_clock || may_differ && self.may_backdate(&nodes, earlier, later);
        let by_clock = Violation.unless(is_by_clock, Excuse::ClocksWhileApart);
        by_resend.fold(by_clock, Verdict::min)
    }

    /// Whether a write was resent to nodes that knew neither its id nor the clock of an earlier
    /// write, and can have got a lower stamp than that. Of all its attempts, the lowest counts.
    fn may_backdate(&self, nodes: &[ProcessId], earlier: &Write, later: &Write) -> bool {
        let stamped = earlier.acked.unwrap_or(self.now);
        let is_shared = self.share_clock(nodes, earlier.sent, stamped, later);
        self.unrecognized(later).any(|(it, _)| {
            let until = it.acked.unwrap_or(it.sent + TRANSIT);
            let is_apart =
                it.is_id_away || self.contacts.between(nodes, it.sent, until).were_apart();
            let mut pairs = earlier.attempts.iter().map(|one| [one.by.0, it.by.0]);
            let skew = self.writes.clock_lead(stamped) + self.writes.clock_lag(until);
            it.sent <= stamped + skew
                && is_apart
                && (!is_shared || pairs.all(|ids| self.contacts.were_strangers(ids, it.sent)))
        })
    }

    /// Why no merge has undone a resend that its owner could not recognize.
    fn why_not_merged(&self, (reader, sent): Get, resend: &Attempt, both: [&Write; 2]) -> Verdict {
        let nodes = self.nodes_of_writes(&both, Some(reader));
        let are_apart = self.contacts.between(&nodes, sent, self.now).were_apart();
        // No disk has the overwritten value.
        let is_lost = resend.is_at_stranger || self.health.was_exposed(&nodes, resend.sent);
        Violation
            .unless(are_apart, Excuse::GetWhileApart)
            .unless(is_lost, Excuse::IdLost)
    }

    /// Whether these nodes have met all others after the last start or jump of a clock, and before
    /// a write that was stamped in this period. The nodes of a later write must have been there.
    fn share_clock(&self, nodes: &[ProcessId], from: Time, until: Time, later: &Write) -> bool {
        let is_origin = |id| later.attempts.iter().any(|it| it.by.0 == id);
        let mut changes = self.writes.clock_changes.iter();
        let changed = changes.rfind(|(at, id, _)| *at <= until || is_origin(*id));
        let starts = std::iter::successors(changed.map(|it| it.0), |at| Some(*at + REPAIR));
        starts.take_while(|at| *at + REPAIR <= from).any(|at| {
            let mut obstacles = nodes
                .iter()
                .map(|it| self.contacts.around(*it, at, at + REPAIR));
            !obstacles.any(|it| it.any())
        })
    }

    /// The attempts of a write that may reach an owner which cannot know its id, with the cause.
    pub(super) fn unrecognized<'a>(
        &'a self,
        write: &'a Write,
    ) -> impl Iterator<Item = (&'a Attempt, Excuse)> {
        let resent = write.attempts.iter().filter(|_| write.attempts.len() > 1);
        let nodes = self.nodes_of_writes(&[write], None);
        resent.filter_map(move |it| {
            let until = it.acked.unwrap_or(it.sent + TRANSIT);
            let is_late = write.acked.is_some_and(|at| at < it.sent);
            let from = if is_late { it.sent } else { write.sent };
            if write.loss.is_some() {
                Some((it, Excuse::IdLost))
            } else if self.contacts.has_id_expired(&nodes, write.sent, until) {
                Some((it, Excuse::ClockJumped))
            } else {
                let were_apart = self.contacts.between(&nodes, from, until).were_apart();
                (were_apart || it.is_id_away).then_some((it, Excuse::ValueRestored))
            }
        })
    }

    /// The nodes that writes of one topic concern: those of their publishers and their reader, the
    /// owners that these have turned to, and the nodes that have exchanged copies of the topic.
    pub(super) fn nodes_of_writes(
        &self,
        writes: &[&Write],
        reader: Option<ProcessId>,
    ) -> Vec<ProcessId> {
        let Some(first) = writes.iter().min_by_key(|it| it.sent) else {
            return Vec::new();
        };
        let origins = writes.iter().flat_map(|it| &it.attempts).map(|it| it.by.0);
        let clients = Vec::from_iter(origins.chain(reader));
        let mut nodes = self.with_owners(&clients, &topic_name(first.topic), first.sent);
        nodes.extend(self.writes.holders(first));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// These nodes, and those that they have taken for the owner of a topic since this time.
    pub(super) fn with_owners(
        &self,
        nodes: &[ProcessId],
        topic: &str,
        since: Time,
    ) -> Vec<ProcessId> {
        let partition = Partition::of_topic(topic.as_bytes());
        let owners = nodes
            .iter()
            .flat_map(|it| self.contacts.owners(*it, partition, since));
        let owners = owners.filter_map(|it| self.process_of(it));
        owners.chain(nodes.iter().copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use zmesh_core::mesh::ClientId;

    use super::*;
    use crate::sim::clocks::CORRECT;
    use crate::sim::network::HostId;

    /// Node 1 acks two values, and a new node 2 starts. Judges a get that finds the first value,
    /// after the second was resent to this node.
    fn verdict(resent_to: u32, obstacle: Obstacle, walls: [Time; 2]) -> Verdict {
        let (mut watch, at) = (Watch::default(), Time::from_secs);
        (1..=2).for_each(|it| watch.contacts.began(ProcessId(it), HostId(it as u16)));
        watch.writes.note_clock(ProcessId(1), walls[0], at(0));
        watch.writes.note_clock(ProcessId(2), walls[1], at(29));
        watch.contacts.note([1, 2].map(HostId), obstacle, at(29));
        let [old, new] = [10, 20].map(|it| watch.writes.add(0, false, at(it)));
        for (id, node, second) in [(old, 1, 10), (new, 1, 20), (new, resent_to, 30)] {
            let by = (ProcessId(node), ClientId(1));
            watch.writes.sent(id, by, true, at(second));
            watch.writes.answered(id, by, true, at(second));
        }
        watch.now = at(60);
        watch.missing((ProcessId(1), watch.now), 0, Some(old))[0].0
    }

    #[test]
    fn a_resend_backdates_its_value_only_at_a_node_that_is_apart_with_a_slower_clock() {
        let (enough, less) = (Time::from_secs(21), Time::from_secs(19));
        let (skew, excused) = ([CORRECT + enough, CORRECT], Excuse::ClocksWhileApart);
        let split = |first, second| verdict(2, Obstacle::Split, [first, second]);
        assert_eq!(split(CORRECT, CORRECT - enough), excused.into());
        assert_eq!(split(CORRECT, CORRECT - less), Violation);
        assert_eq!(split(CORRECT + less, CORRECT), Violation);
        assert_eq!(split(CORRECT, CORRECT + enough), Violation);
        assert_eq!(split(CORRECT, CORRECT), Violation);
        assert_eq!(verdict(2, Obstacle::Split, skew), excused.into());
        assert_eq!(verdict(2, Obstacle::Absence, skew), excused.into());
        assert_eq!(verdict(2, Obstacle::Delay, skew), Violation);
        assert_eq!(verdict(1, Obstacle::Split, skew), Violation);
    }
}
