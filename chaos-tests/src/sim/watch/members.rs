//! Checks of the membership: the precedence of records, who may announce what, and when a member
//! may be declared dead.

use zmesh_core::mesh::Instance;
use zmesh_gossip::{Gossip, Member, State};

use super::Verdict::Violation;
use super::{Excuse, Kind, Planted, Watch};
use crate::sim::Time;
use crate::sim::process::ProcessId;

/// Time after which a node believes a reported death, with some tolerance.
const REPORTED_DEATH_DELAY: Time = Time::from_millis(2500);

/// Epoch, nonce, incarnation and state of a record, in the order of their precedence.
pub(super) type Claim = (u64, u64, u64, State);

/// When a process last received a packet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Heard {
    at: Time,
    /// The same, moved by the time in which the process did not run.
    awake_at: Time,
}

fn claim(member: &Member) -> Claim {
    (member.epoch, member.nonce, member.incarnation, member.state)
}

impl Watch {
    pub(super) fn check_members(&mut self, process: ProcessId, machine: &Gossip) {
        let me = machine.me();
        let announced = (me.incarnation, me.state == State::Left);
        self.announced.insert(Instance(me.nonce), announced);
        for known in machine.members() {
            self.check_record(process, known.member, me.nonce);
        }
    }

    fn check_record(&mut self, process: ProcessId, member: &Member, me: u64) {
        let mut claim = claim(member);
        let key = (process, member.id);
        let before = self.claims.get(&key).copied();
        if self.planted == Some(Planted::WentBack) && before.is_some_and(|it| it.2 > 0) {
            claim.2 = 0;
        }
        if before == Some(claim) {
            return;
        }
        if let Some(before) = before.filter(|before| *before > claim) {
            let text = format!(
                "{process:?} replaced the record {before:?} of {} by {claim:?}",
                member.name
            );
            self.report(Kind::WentBack, text);
        }
        self.claims.insert(key, claim);
        if member.nonce != me {
            self.check_announced(process, member, before);
        }
    }

    /// Checks that a record contains nothing that its subject has not announced itself.
    fn check_announced(&mut self, process: ProcessId, member: &Member, before: Option<Claim>) {
        let instance = Instance(member.nonce);
        let Some(&(incarnation, left)) = self.announced.get(&instance) else {
            return;
        };
        if member.incarnation > incarnation || (member.state == State::Left && !left) {
            let text = format!(
                "{process:?} reports {} as {:?} with incarnation {}, but its own is {incarnation}",
                member.name, member.state, member.incarnation
            );
            self.report(Kind::RaisedByOther, text);
        }
        let was_dead = before
            .is_some_and(|(_, nonce, _, state)| nonce == member.nonce && state >= State::Dead);
        if was_dead && member.is_live() && !self.lives(instance) {
            let text = format!(
                "{process:?} reports {} as alive again, although it has ended",
                member.name
            );
            let verdict = Violation.unless(!self.calm, Excuse::LateRefutation);
            self.judge(Kind::Resurrected, verdict, |_| text);
        }
    }

    /// Notes that a process has received a packet of another one.
    pub fn heard(&mut self, process: ProcessId) {
        if self.deaths.is_none() {
            let (at, awake_at) = (self.now, self.now);
            self.heard.insert(process, Heard { at, awake_at });
        }
    }

    /// Excuses a process that could not receive anything because it was paused.
    pub fn excuse_silence(&mut self, process: ProcessId, until: Time) {
        self.heard
            .entry(process)
            .and_modify(|it| it.awake_at = until);
    }

    /// Notes that a slow process did not run for this long. Its deadlines move by the same time.
    pub fn stalled(&mut self, process: ProcessId, gap: Time) {
        if let Some(heard) = self.heard.get_mut(&process) {
            heard.awake_at = self.now.min(heard.awake_at + gap);
        }
    }

    /// Notes that a process suspects an instance.
    pub fn suspected(&mut self, process: ProcessId, instance: Instance) {
        if self.deaths.is_none() {
            self.suspected_at.insert((process, instance), self.now);
        }
    }

    /// Checks a declared death. `live` is the number of live members that the process knew. A
    /// process that receives nothing from any other node must wait longer before it declares a
    /// death, unless the member's host has refused it. That is an answer, and looks like a crash.
    pub fn died(&mut self, process: ProcessId, instance: Instance, live: usize) {
        if let Some(deaths) = &mut self.deaths {
            deaths.push((self.now, process, instance));
            return;
        }
        let suspected = self.suspected_at.remove(&(process, instance));
        if !self.lives(instance) {
            return;
        }
        self.counts.false_deaths += 1;
        let (Some(heard), Some(config)) = (self.heard.get(&process), &self.config) else {
            return;
        };
        let silence = self.now.saturating_sub(heard.at);
        let held = self.now.saturating_sub(suspected.unwrap_or(heard.awake_at));
        // Clocks of processes can be slightly ahead.
        let soon = held + Time::from_millis(500) < config.isolation_hold;
        // A node waits for a refutation before it believes a reported death.
        let limit = config.isolation_silence.max(REPORTED_DEATH_DELAY);
        let peer = self.process_of(instance);
        let refuses = peer.is_some_and(|it| self.health.refusals.contains(&(process, it)));
        if live > 2 && silence > limit && soon && !refuses {
            let was_paused = self.now <= heard.awake_at + limit;
            let verdict = Violation.unless(was_paused, Excuse::VerdictAfterPause);
            let text = format!(
                "{process:?} received nothing for {silence:?}, and declared {instance:?} dead \
                 after suspecting it for {held:?}"
            );
            self.judge(Kind::IsolatedVerdict, verdict, |_| text);
        }
    }
}
