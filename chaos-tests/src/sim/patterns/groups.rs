//! Groups: subscribers that share messages, so that each message goes to one of them.

use std::time::Duration;

use bytes::Bytes;
use zmesh_core::names::groups;
use zmesh_core::settings::{RuleSubject, WorkQueueRule};

use super::tasks::InFlight;
use super::{Node, Program, Socket};
use crate::sim::Time;
use crate::sim::dice::Dice;

/// A subscription of a group.
#[derive(Clone, Copy, Debug)]
pub struct Share {
    /// The group.
    pub group: &'static str,
    /// The prefix of the topics.
    pub prefix: &'static str,
    /// Whether messages of a topic stay together at one member.
    pub sticky: bool,
}

impl Share {
    const fn of(group: &'static str, prefix: &'static str, sticky: bool) -> Self {
        Self {
            group,
            prefix,
            sticky,
        }
    }

    /// The name of its work queue.
    pub fn queue(&self) -> Bytes {
        groups::name(self.group.as_bytes(), self.prefix.as_bytes())
    }
}

/// The groups with their prefixes. Some topics match two prefixes of `bills`; the longer one
/// applies.
pub const SHARES: [Share; 5] = [
    Share::of("risk", "a", true),
    Share::of("bills", "b", false),
    Share::of("bills", "b.", false),
    Share::of("audit", "b.x", true),
    COUNTED,
];

/// No subscriber shares the topic of this group, so an ack tells whether the group has the message.
pub const COUNTED: Share = Share::of("feed", "f", false);

/// The credit of members after the last message was published.
pub const FINAL_CREDIT: u32 = 1000;

/// The parameters of the groups in a run.
#[derive(Clone, Debug)]
pub struct GroupPlan {
    /// Maximum number of members at each node, or 0 if the run has no groups.
    pub members: usize,
    /// Maximum credit of a member.
    pub credit: u32,
    /// Share of the members without acks, if the group permits this.
    pub silent: f64,
    /// Mean time that a member needs for a message.
    pub work: Time,
    /// Share of the messages that fail.
    pub failures: f64,
    /// Mean time until a member leaves the group or joins it again.
    pub turn: Time,
    /// The `absence` in a rule for all groups.
    pub absence: Option<Time>,
    /// The length of a cut that follows the last round.
    pub long_cut: Option<Time>,
    /// Whether the members of sticky groups ask for one message of a topic at a time.
    pub is_serial: bool,
}

impl GroupPlan {
    /// Random parameters. Only some runs have groups.
    pub fn draw(dice: &mut Dice) -> Self {
        let ms = Duration::from_millis;
        Self {
            members: dice.between(1, 3) as usize,
            credit: dice.pick(&[1, 20, 200]).unwrap_or(20),
            silent: dice.pick(&[0.0, 0.3]).unwrap_or(0.0),
            work: dice.time(ms(0), ms(50)),
            failures: dice.pick(&[0.0, 0.0, 0.02]).unwrap_or(0.0),
            turn: dice.time(ms(5_000), ms(60_000)),
            absence: None,
            long_cut: None,
            is_serial: false,
        }
    }

    /// Parameters without failures.
    pub fn calm() -> Self {
        Self {
            members: 2,
            credit: 20,
            silent: 0.2,
            work: Duration::from_millis(5),
            failures: 0.0,
            turn: Duration::from_secs(1000),
            absence: None,
            long_cut: None,
            is_serial: false,
        }
    }

    /// No groups.
    pub fn none() -> Self {
        Self {
            members: 0,
            ..Self::calm()
        }
    }

    /// The rule for all groups, if there is one.
    pub fn rule(&self) -> Option<WorkQueueRule> {
        self.absence.map(|absence| WorkQueueRule {
            absence: Some(absence),
            ..WorkQueueRule::named(RuleSubject::Prefix("$group.").rule_name())
        })
    }

    /// Makes the members so slow that most messages wait until the faults are over.
    pub fn make_backlog(&mut self) {
        (self.credit, self.silent, self.work) = (1, 0.0, Duration::from_secs(1));
    }
}

/// A member of groups.
pub struct Member {
    /// Its subscriptions, as indexes of [`SHARES`]. If there are none, it chooses some when it
    /// connects.
    shares: Vec<usize>,
    /// Its credit, or `None` if it does not ack messages.
    credit: Option<u32>,
    tasks: InFlight,
    plan: GroupPlan,
    /// Whether it is currently in its groups.
    is_in: bool,
    turns_at: Time,
    quiet: bool,
}

impl Member {
    /// A member with random subscriptions.
    pub fn new(plan: &GroupPlan) -> Self {
        Self {
            shares: Vec::new(),
            credit: Some(plan.credit),
            tasks: InFlight::new(plan.work, plan.failures),
            plan: plan.clone(),
            is_in: false,
            turns_at: Time::MAX,
            quiet: false,
        }
    }

    /// A member with all shares for each group.
    pub fn of_all(plan: &GroupPlan) -> Vec<Self> {
        let all = Vec::from_iter(0..SHARES.len());
        let groups = all.chunk_by(|one, other| SHARES[*one].group == SHARES[*other].group);
        let member = |shares: &[usize]| Self {
            shares: shares.into(),
            credit: Some(FINAL_CREDIT),
            ..Self::new(plan)
        };
        groups.map(member).collect()
    }

    fn draw(&mut self, dice: &mut Dice) {
        let first = dice.below(SHARES.len());
        let group = SHARES[first].group;
        let all = dice.chance(0.5);
        let those = (0..SHARES.len()).filter(|it| SHARES[*it].group == group);
        self.shares = those.filter(|it| all || *it == first).collect();
        // Topics stay together only for members with credit.
        let silent = !SHARES[first].sticky && dice.chance(self.plan.silent);
        let credit = dice.between(1, self.plan.credit.into()) as u32;
        self.credit = (!silent).then_some(if self.quiet { FINAL_CREDIT } else { credit });
    }

    /// Joins the groups, or repeats its credit.
    fn join(&mut self, node: &mut Node<'_, '_>) {
        self.is_in = true;
        // At the end, a round trip for each message would take too long for the backlog.
        let is_serial = self.plan.is_serial && !self.quiet;
        for share in &self.shares {
            node.join_group(*share, self.credit, is_serial);
        }
    }

    /// Joins or leaves the groups.
    fn turn(&mut self, node: &mut Node<'_, '_>) {
        self.turns_at = node.now + node.outside.dice.wait(self.plan.turn);
        if !self.is_in {
            return self.join(node);
        }
        self.is_in = false;
        for share in &self.shares {
            node.leave_group(*share);
        }
    }

    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let (member, watch) = (node.at(), &mut node.outside.watch);
        let (id, topic, body) = match (message, self.credit) {
            ([verb, prefix, _], _) if verb == "$zmesh.subscribed" => {
                let share = self
                    .shares
                    .iter()
                    .find(|it| SHARES[**it].prefix == prefix)?;
                watch.joined(member, *share);
                return Some(());
            }
            ([id, topic, body], Some(_)) => (Some(id), topic, body),
            ([topic, body], None) => (None, topic, body),
            _ => return None,
        };
        let task = watch.task_of(watch.message_of(topic, body)?, SHARES[self.shares[0]].group)?;
        watch.delivered(member, id.map(|it| &it[..]), task)?;
        if let Some(id) = id {
            self.tasks.take(id.clone(), task, node);
        }
        Some(())
    }
}

impl Program for Member {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        if self.shares.is_empty() {
            self.draw(node.outside.dice);
        }
        self.turn(node);
    }

    fn deadline(&self) -> Option<Time> {
        let turns_at = (!self.quiet || !self.is_in).then_some(self.turns_at);
        self.tasks.deadline().into_iter().chain(turns_at).min()
    }

    fn wake(&mut self, now: Time) {
        self.tasks.wake(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.tasks.reads() {
            node.take_all(|message, node| self.take(message, node));
        }
        self.tasks.end_due(node);
        if self.deadline().is_some_and(|at| at <= node.now) {
            self.turn(node);
        }
    }

    /// Members get a high credit, to complete the waiting messages soon.
    fn wind_down(&mut self, now: Time) {
        self.tasks.wind_down(now);
        self.quiet = true;
        self.credit = self.credit.map(|_| FINAL_CREDIT);
        (self.is_in, self.turns_at) = (false, now);
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}

impl Node<'_, '_> {
    /// Joins a group from a DEALER socket.
    fn join_group(&mut self, share: usize, credit: Option<u32>, is_serial: bool) {
        self.outside.watch.changes_group(self.at(), share, true);
        let share = SHARES[share];
        let Share { group, prefix, .. } = share;
        let credit = credit.map(|credit| credit.to_string());
        let mut frames = vec!["$zmesh.subscribe", prefix, group];
        frames.extend(credit.as_deref());
        let affinity = if is_serial { "serial" } else { "sticky" };
        frames.extend(share.sticky.then_some(affinity));
        let frames: Vec<&[u8]> = frames.into_iter().map(str::as_bytes).collect();
        self.send(&frames);
    }

    /// Leaves a group.
    fn leave_group(&mut self, share: usize) {
        self.outside.watch.changes_group(self.at(), share, false);
        let Share { group, prefix, .. } = SHARES[share];
        self.send(&[b"$zmesh.unsubscribe", prefix.as_bytes(), group.as_bytes()]);
    }
}
