//! Groups: subscribers that share messages, so that each message goes to one of them.

use std::time::Duration;

use bytes::Bytes;
use zmesh_core::names::groups;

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
pub const SHARES: [Share; 4] = [
    Share::of("risk", "a", true),
    Share::of("bills", "b", false),
    Share::of("bills", "b.", false),
    Share::of("audit", "b.x", true),
];

/// The credit of members after the last message was published.
const FINAL_CREDIT: u32 = 1000;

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
        }
    }

    /// No groups.
    pub fn none() -> Self {
        Self {
            members: 0,
            ..Self::calm()
        }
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

    /// A member of all groups.
    pub fn of_all(plan: &GroupPlan) -> Self {
        Self {
            shares: (0..SHARES.len()).collect(),
            credit: Some(FINAL_CREDIT),
            ..Self::new(plan)
        }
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
        for share in &self.shares {
            node.join_group(&SHARES[*share], self.credit);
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
            node.leave_group(&SHARES[*share]);
        }
    }

    fn read(&mut self, node: &mut Node<'_, '_>) {
        for parts in node.receive() {
            let member = (node.process, node.client);
            let watch = &mut node.outside.watch;
            if let [verb, prefix, group] = &parts[..]
                && verb == "$zmesh.subscribed"
            {
                watch.joined(member.0, member.1, &groups::name(group, prefix));
                continue;
            }
            let tag = match (&parts[..], self.credit) {
                ([id, topic, body], Some(_)) => watch.shared(member, id, topic, body),
                ([topic, body], None) => {
                    let group = SHARES[self.shares[0]].group;
                    watch.shared_silently(member, group, topic, body)
                }
                _ => None,
            };
            match tag {
                None => watch.refused(node.process, &format!("{parts:?}")),
                // Without acks, a message is done when it arrives.
                Some(tag) if self.credit.is_none() => watch.done(member, tag),
                Some(tag) => self.tasks.take(parts[0].clone(), tag, node),
            }
        }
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
        let turns_at = Some(self.turns_at).filter(|_| !self.quiet || !self.is_in);
        self.tasks.deadline().into_iter().chain(turns_at).min()
    }

    fn wake(&mut self, now: Time) {
        self.tasks.wake(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.tasks.reads() {
            self.read(node);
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
    fn join_group(&mut self, share: &Share, credit: Option<u32>) {
        let name = share.queue();
        self.outside.watch.joins(self.process, self.client, &name);
        let Share { group, prefix, .. } = share;
        let credit = credit.map(|credit| credit.to_string());
        let mut frames = vec!["$zmesh.subscribe", prefix, group];
        frames.extend(credit.as_deref());
        frames.extend(share.sticky.then_some("sticky"));
        let frames: Vec<&[u8]> = frames.into_iter().map(str::as_bytes).collect();
        self.send(&frames);
    }

    /// Leaves a group.
    fn leave_group(&mut self, share: &Share) {
        let name = share.queue();
        let watch = &mut self.outside.watch;
        watch.leaves_group(self.process, self.client, &name);
        // Messages in flight to this member are redelivered to others.
        watch.note_reordering();
        let Share { group, prefix, .. } = share;
        self.send(&[b"$zmesh.unsubscribe", prefix.as_bytes(), group.as_bytes()]);
    }
}
