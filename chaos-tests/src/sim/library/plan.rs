//! The applications of a run, and the parts that each has.

use super::Part;
use super::caller::Caller;
use super::link::Link;
use super::orders::Pattern;
use super::pipe::Command;
use super::role::Role;
use super::sender::Sender;
use super::subscriber::Subscriber;
use super::watcher::Watcher;
use super::worker::{Handler, Worker};
use crate::sim::Time;
use crate::sim::dice::Dice;
use crate::sim::network::HostId;
use crate::sim::patterns::groups::SHARES;
use crate::sim::patterns::requests::SERVICES;
use crate::sim::patterns::tasks::QUEUES;
use crate::sim::plan::Plan;
use crate::sim::watch::Watch;

/// The prefixes of subscribers. The topics of the second have one order.
const PREFIXES: [&str; 2] = ["a", "b"];

/// One application.
#[derive(Clone, Debug)]
pub struct ApplicationPlan {
    /// The host on which it runs.
    pub host: HostId,
    /// The hosts of the nodes that it knows, in the order in which it tries them.
    pub nodes: Vec<HostId>,
    /// The mean time between two operations of each kind.
    pub every: Time,
}

impl ApplicationPlan {
    /// Random applications for a mesh of this size. A third know only the node of their own host.
    pub fn draw(dice: &mut Dice, nodes: usize) -> Vec<Self> {
        let count = dice.between(2, 3);
        (0..count).map(|_| Self::draw_one(dice, nodes)).collect()
    }

    fn draw_one(dice: &mut Dice, nodes: usize) -> Self {
        let mut others = Vec::from_iter((0..nodes as u16).map(HostId));
        let count = (dice.between(1, 3) as usize).min(nodes);
        let known = Vec::from_iter((0..count).map(|_| others.remove(dice.below(others.len()))));
        let host = match count > 1 && dice.chance(0.5) {
            true => HostId(dice.below(nodes) as u16),
            false => known[0],
        };
        Self {
            host,
            nodes: known,
            every: dice.time(Time::from_millis(100), Time::from_millis(600)),
        }
    }

    /// The parts of a new process with this name, for all patterns of the run.
    pub(super) fn parts(
        &self,
        name: &str,
        run: &Plan,
        dice: &mut Dice,
        watch: &mut Watch,
    ) -> Vec<Box<dyn Part>> {
        let link = || Link::new(Command::Dealer(name.to_owned().into()), &self.nodes);
        let patterns = acked_patterns(run);
        let prefix = PREFIXES[dice.below(PREFIXES.len())];

        let mut parts: Vec<Box<dyn Part>> = Vec::new();
        parts.push(Box::new(Subscriber::new(&self.nodes, prefix, watch)));
        if patterns.contains(&Pattern::Value) {
            parts.push(Box::new(Watcher::new(&self.nodes, name)));
            parts.push(Box::new(Caller::new(link(), None, 3 * self.every)));
        }
        if run.requests.requesters > 0 {
            let services = Some(run.requests);
            parts.push(Box::new(Caller::new(link(), services, self.every)));
        }
        parts.push(Box::new(Sender::new(link(), patterns, self.every)));
        for handler in draw_handlers(run, dice) {
            let link = Link::new(Command::Dealer(Default::default()), &self.nodes);
            parts.push(Box::new(Worker::new(link, handler)));
        }
        parts
    }
}

fn acked_patterns(run: &Plan) -> Vec<Pattern> {
    let mut patterns = Vec::new();
    if run.tasks.pushers > 0 {
        patterns.push(Pattern::Task);
    }
    if run.acked.publishers > 0 || run.has_ample_budgets() {
        patterns.push(Pattern::Message);
    }
    // An application cannot avoid a node that lacks the rule for its values.
    if run.writes.writers > 0 && run.site.rules.is_empty() {
        patterns.push(Pattern::Value);
    }
    patterns
}

fn draw_handlers(run: &Plan, dice: &mut Dice) -> Vec<Handler> {
    // A tight budget drops dead letters, which the oracle would take for lost tasks.
    let may_reject = run.budgets.task_bytes.is_none();
    let concurrency = dice.between(1, 8) as usize;
    let handler = |role, time, failures| Handler {
        role,
        concurrency,
        time,
        failures,
        rejections: if may_reject { 0.05 } else { 0.0 },
    };

    let mut handlers = Vec::new();
    if run.tasks.workers > 0 {
        let role = Role::Queue(QUEUES[dice.below(QUEUES.len())]);
        handlers.push(handler(role, run.tasks.work, run.tasks.failures));
    }
    if run.groups.members > 0 {
        let role = Role::Group(dice.below(SHARES.len()));
        handlers.push(handler(role, run.groups.work, run.groups.failures));
    }
    if run.requests.requesters > 0 {
        let role = Role::Service(SERVICES[dice.below(SERVICES.len())]);
        handlers.push(handler(role, run.requests.work, 0.05));
    }
    handlers
}
