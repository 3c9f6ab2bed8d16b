//! Writes the history of a soak run for the oracle, and compares its losses with the counters of
//! the nodes, which the oracle does not know.

use std::collections::BTreeMap;

use super::plan::{ALL, NAMES, QUEUES, SOME, TOPICS};
use super::{DEADLINE, NODES, Pause, now};
use crate::oracle::{
    Client, Delivery, Effect, Fault, History, Id, Kind, Node, Outcome, Request, Sent, Subscriber,
    Subscription, Task, Time, Verdict,
};

/// Reasons of drops between nodes.
const BETWEEN_NODES: [&str; 3] = ["unreachable", "passed_over", "interest_unknown"];

/// How long a message, or the merge after a pause, may take on a busy machine.
const TRANSIT: Time = Time::from_secs(5);

/// A message, a request or a task.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item {
    /// The index of its topic, service or queue in [`NAMES`].
    pub name: u8,
    /// Its position among the messages, requests or tasks of the history.
    pub id: Id,
}

/// All that the clients have sent and received.
#[derive(Default)]
pub(super) struct Record {
    pub history: History,
    /// The violations that the clients have noticed by themselves.
    pub verdict: Verdict,
    /// The task of each message that the group must get.
    group_tasks: BTreeMap<Id, Id>,
    deliveries: u64,
}

impl Record {
    /// Adds a subscriber that is ready before the load, and returns its position.
    pub(super) fn add_subscriber(&mut self, node: usize, prefix: &str) -> usize {
        self.history.subscribers.push(Subscriber {
            node: node as Node,
            subscriptions: vec![subscription(prefix, Time::ZERO)],
            ..Subscriber::default()
        });
        self.history.subscribers.len() - 1
    }

    /// Adds an item that a client sends now.
    pub(super) fn add(&mut self, name: u8, client: Client, node: usize) -> Item {
        let sent = Sent {
            name: NAMES[usize::from(name)].into(),
            client,
            nodes: vec![node as Node],
            at: now(),
            ..Sent::default()
        };
        let task = |sent| Task {
            sent,
            ..Task::default()
        };
        let History {
            messages,
            tasks,
            requests,
            ..
        } = &mut self.history;
        let id = if TOPICS.contains(&name) {
            if sent.name.starts_with(SOME) {
                self.group_tasks
                    .insert(messages.len() as Id, append(tasks, task(sent.clone())));
            }
            append(messages, sent)
        } else if QUEUES.contains(&name) {
            append(tasks, task(sent))
        } else {
            let deadline = DEADLINE + TRANSIT;
            append(
                requests,
                Request {
                    sent,
                    deadline,
                    ..Request::default()
                },
            )
        };
        Item { name, id }
    }

    /// The attempts and answers of an item, or `None` if no client has sent the item.
    pub(super) fn sent(&mut self, item: Item) -> Option<&mut Sent> {
        let (history, id) = (&mut self.history, item.id as usize);
        let sent = if TOPICS.contains(&item.name) {
            history.messages.get_mut(id)?
        } else if QUEUES.contains(&item.name) {
            &mut history.tasks.get_mut(id)?.sent
        } else {
            &mut history.requests.get_mut(id)?.sent
        };
        (sent.name == *NAMES.get(usize::from(item.name))?).then_some(sent)
    }

    pub(super) fn note_resend(&mut self, message: Id) {
        self.history.messages[message as usize].resent = Some(now());
        if let Some(task) = self.group_tasks.get(&message) {
            self.history.tasks[*task as usize].sent.resent = Some(now());
        }
    }

    /// Notes that a worker has received and finished a task, or a message of the group.
    pub(super) fn finish(&mut self, item: Item, worker: Client, is_marked: Option<bool>) {
        let id = match TOPICS.contains(&item.name) {
            true => self.group_tasks[&item.id],
            false => item.id,
        };
        self.deliveries += 1;
        let (task, at, number) = (&mut self.history.tasks[id as usize], now(), self.deliveries);
        task.deliveries.push(Delivery {
            at,
            number,
            worker,
            is_marked,
            ..Delivery::default()
        });
        task.finished.get_or_insert(at);
    }

    /// Notes the ack of a message, or the reply or error code of a request.
    pub(super) fn note_answer(&mut self, item: Item, error: Option<String>) {
        let sent = self.sent(item).expect("its client has sent it");
        sent.answered = Some(now());
        if TOPICS.contains(&item.name) {
            sent.acked = sent.answered;
        } else {
            let request = &mut self.history.requests[item.id as usize];
            let reply = Outcome::Reply(request.workers.first().copied().unwrap_or_default());
            request.outcomes.push(error.map_or(reply, Outcome::Error));
        }
    }

    pub(super) fn unfinished(&mut self) -> impl Iterator<Item = &mut Task> {
        self.history
            .tasks
            .iter_mut()
            .filter(|it| it.finished.is_none())
    }

    /// Judges the run. `dropped` has the messages that the nodes have counted, by reason.
    pub(super) fn judge(mut self, pauses: &[Pause], dropped: &BTreeMap<String, u64>) -> Verdict {
        self.note_faults(pauses);
        self.history.check(&mut self.verdict);
        self.check_counters(dropped);
        // The oracle allows errors until the last fault. Here, each error needs its own pause.
        for request in &self.history.requests {
            let Sent { at, answered, .. } = request.sent;
            let overlaps = |it: &Pause| at <= it.in_force && answered >= Some(it.from);
            if matches!(request.outcomes[..], [Outcome::Error(_)]) && !pauses.iter().any(overlaps) {
                self.verdict
                    .report(Kind::Unanswered, || format!("without a pause: {request:?}"));
            }
        }
        self.verdict
    }

    /// Only the subscribers of a paused node may miss messages. So a pause interrupts their
    /// subscriptions, and never counts as long, which would excuse losses at the other nodes.
    fn note_faults(&mut self, pauses: &[Pause]) {
        let fault = |effect, nodes, from, until| Fault {
            effect,
            nodes,
            from,
            until,
            is_long: false,
        };
        let history = &mut self.history;
        history.transit = TRANSIT;
        history.faults = vec![fault(Effect::Churn, Vec::new(), Time::ZERO, Time::MAX)];
        for pause in pauses {
            let (node, repaired) = (pause.node as Node, pause.in_force + TRANSIT);
            history
                .faults
                .push(fault(Effect::Pause, vec![node], pause.from, repaired));
            for subscriber in history.subscribers.iter_mut().filter(|it| it.node == node) {
                let periods = &mut subscriber.subscriptions;
                periods.last_mut().expect("it has subscribed").until = Some(pause.from);
                periods.push(subscription(&periods[0].prefix, pause.in_force));
            }
        }
    }

    /// Each lost message must be counted, between nodes or at a full queue.
    fn check_counters(&mut self, dropped: &BTreeMap<String, u64>) {
        let History {
            messages,
            subscribers,
            ..
        } = &self.history;
        let unreported =
            |it: &Subscriber| messages.len() as i64 - it.received.len() as i64 - it.dropped as i64;
        let mut between = 0;
        for node in 0..NODES as Node {
            let here = subscribers.iter().filter(|it| it.node == node);
            let here = here.filter(|it| it.subscriptions[0].prefix == ALL);
            // A message that does not reach a node is missed by all subscribers there, and is
            // counted once. A subscriber is notified of each other loss.
            let missed = Vec::from_iter(here.map(unreported));
            between += missed.first().map_or(0, |it| it.unsigned_abs());
            if missed.iter().any(|it| *it != missed[0]) {
                let text = || format!("subscribers of node {node} silently missed {missed:?}");
                self.verdict.report(Kind::Invariant, text);
            }
        }
        let full = subscribers.iter().map(|it| it.dropped).sum();
        for (lost, reasons) in [(between, &BETWEEN_NODES[..]), (full, &["queue_full"])] {
            let counted: u64 = reasons.iter().filter_map(|it| dropped.get(*it)).sum();
            if counted < lost {
                let text = || format!("{lost} lost, but {counted} counted as {reasons:?}");
                self.verdict.report(Kind::Invariant, text);
            }
        }
    }
}

fn append<T>(list: &mut Vec<T>, item: T) -> Id {
    list.push(item);
    list.len() as Id - 1
}

fn subscription(prefix: &str, ready: Time) -> Subscription {
    Subscription {
        prefix: prefix.into(),
        ready: Some(ready),
        until: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The violations of a run in which node 1 is paused from this time on.
    fn violations(record: Record, from: Time, counted: u64) -> Vec<Kind> {
        let pause = Pause {
            node: 1,
            from,
            in_force: from.max(now()) + TRANSIT,
        };
        let verdict = record.judge(&[pause], &[("unreachable".into(), counted)].into());
        verdict.violated.into_keys().collect()
    }

    #[test]
    fn only_a_whole_paused_node_may_miss_a_message_and_the_loss_is_counted() {
        let check = |receivers: &[usize], counted| {
            let mut record = Record::default();
            let subscribers = [0, 1, 1].map(|node| record.add_subscriber(node, ALL));
            let id = record.add(TOPICS.end - 1, 0, 1).id;
            for it in receivers {
                record.history.subscribers[subscribers[*it]]
                    .received
                    .push((id, now()));
            }
            violations(record, Time::ZERO, counted)
        };
        assert_eq!(check(&[0], 1), []);
        assert_eq!(check(&[0], 0), [Kind::Invariant]);
        assert_eq!(check(&[0, 1], 1), [Kind::Invariant]);
        assert_eq!(check(&[1, 2], 1), [Kind::Lost]);
    }

    #[test]
    fn a_pause_excuses_no_lost_task_and_no_missing_mark() {
        for name in [TOPICS.start, QUEUES.start] {
            let found = [0, 1, 2].map(|deliveries| {
                let mut record = Record::default();
                let item = record.add(name, 0, 1);
                (0..deliveries).for_each(|_| record.finish(item, 0, Some(false)));
                violations(record, Time::ZERO, 0)
            });
            assert_eq!(found, [vec![Kind::TaskLost], vec![], vec![Kind::Unmarked]]);
        }
    }

    #[test]
    fn a_request_may_fail_only_during_a_pause() {
        let found = [Time::ZERO, Time::MAX / 2].map(|from| {
            let mut record = Record::default();
            let item = record.add(TOPICS.end, 0, 0);
            record.note_answer(item, Some("timeout".into()));
            violations(record, from, 0)
        });
        assert_eq!(found, [vec![], vec![Kind::Unanswered]]);
    }
}
