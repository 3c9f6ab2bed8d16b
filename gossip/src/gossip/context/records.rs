//! Changes records: those of other members by merging reports, and this node's own only by itself.

use core::time::Duration;

use super::Context;
use crate::id::NodeId;
use crate::member::{MAX_INCARNATION, Member, State};
use crate::output::Event;
use crate::table::{Merge, Previous};

/// The effects of a changed record on the mechanisms.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    /// The member is alive, and was unknown, dead or gone.
    pub(crate) joined: bool,
    pub(crate) died: bool,
    /// The member is alive, and this process was unknown.
    pub(crate) is_new_process: bool,
    /// When the member was first probed in vain, if it was suspect and has refuted.
    pub(crate) refuted: Option<Duration>,
}

impl Context {
    /// Whether the id belongs to the name. For known members, this needs no hash.
    pub(crate) fn id_matches_name(&self, record: &Member) -> bool {
        let known = self.table.get(record.id);
        known.is_some_and(|entry| entry.member.name == record.name)
            || record.id == NodeId::new(&self.cluster, &record.name)
    }

    /// Merges a report about another member into the table, and spreads it if it is new.
    pub(crate) fn merge(&mut self, record: &Member) -> Option<Change> {
        let before = match self.table.merge(record, self.now, &self.config) {
            Merge::Outdated if self.announced => {
                self.rumors.add(record.id);
                return None;
            }
            Merge::Nothing | Merge::Outdated => return None,
            Merge::Full => {
                self.stats.records_rejected += 1;
                if !self.full_is_reported {
                    self.full_is_reported = true;
                    self.event(Event::TableFull);
                }
                return None;
            }
            Merge::Changed(before) => before,
        };

        let member = self.table.get(record.id)?.member.clone();
        self.report_change(&member, before);
        self.handle_record_change(&member, before);
        Some(Change {
            joined: member.is_live() && before.is_none_or(|before| before.state > State::Suspect),
            died: member.state == State::Dead,
            is_new_process: member.is_live() && before.is_none_or(|it| it.nonce != member.nonce),
            refuted: before.and_then(|before| before.refuted),
        })
    }

    /// Changes this node's own record, and raises its incarnation. No other node may do that.
    pub(crate) fn amend_own_record(&mut self, change: impl FnOnce(&mut Member)) {
        let mut record = self.me().clone();
        record.incarnation += 1;
        change(&mut record);
        if record.incarnation > MAX_INCARNATION {
            // Only a damaged claim is so high. The next epoch is above every incarnation.
            record.epoch += 1;
            record.incarnation = 0;
        }
        if let Merge::Changed(before) = self.table.merge(&record, self.now, &self.config) {
            self.handle_record_change(&record, before);
        }
    }

    /// Refutes a wrong claim about this process, with a higher incarnation. A node that has left
    /// repeats that it has left.
    pub(crate) fn refute(&mut self, claim: &Member) {
        let me = self.me();
        if claim.claim() < me.claim() || claim.has_same_content(me) {
            return;
        }
        self.amend_own_record(|me| {
            me.epoch = me.epoch.max(claim.epoch);
            me.incarnation = me.incarnation.max(claim.incarnation + 1);
        });
        self.stats.refutations += 1;
        self.health.degrade();
        let incarnation = self.me().incarnation;
        self.event(Event::Refuted { incarnation });
    }

    /// Handles the consequences of a changed record, including this node's own.
    fn handle_record_change(&mut self, member: &Member, before: Option<Previous>) {
        if self.announced {
            self.rumors.add(member.id);
        }
        self.members_changed();
        let share = |in_view: bool, nonce, weight| in_view.then_some((nonce, weight));
        let old = before.and_then(|old| share(old.in_view, old.nonce, old.weight));
        if old != share(member.in_view(), member.nonce, member.weight) {
            self.view.touch(self.now);
        }
    }

    /// Counts a change and reports it as an event.
    fn report_change(&mut self, member: &Member, before: Option<Previous>) {
        let restarted = before.is_some_and(|before| before.nonce != member.nonce);
        let name = member.name.clone();
        let address = member.gossip.clone();
        if before.is_none() && member.is_live() {
            self.event(Event::Discovered { name, address });
        } else if restarted && member.is_live() {
            self.event(Event::Restarted { name, address });
        }

        let name = member.name.clone();
        let old = match before {
            Some(before) if !restarted => Some(before.state),
            _ => None,
        };
        match (old, member.state) {
            (Some(old), new) if old == new => {}
            (Some(old @ (State::Suspect | State::Dead)), State::Alive) => {
                if old == State::Dead {
                    self.stats.flaps += 1;
                }
                self.event(Event::Recovered { name });
            }
            (_, State::Alive) => {}
            (_, State::Suspect) => {
                self.stats.suspicions += 1;
                self.event(Event::Suspected { name });
            }
            // Old tombstones in a seed's table are not events.
            (None, State::Dead | State::Left) => {}
            (_, State::Dead) => {
                self.stats.deaths += 1;
                self.event(Event::Died { name });
            }
            (_, State::Left) => {
                self.stats.leaves += 1;
                self.event(Event::Left { name });
            }
        }
    }
}
