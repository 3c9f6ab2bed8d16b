//! Executes the core's outputs, and logs the events among them.

use std::time::Instant;

use zmesh_core::core::{ClientKind, Core};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::names::TERM_TOPIC;
use zmesh_core::output::{Output, Slow};
use zmesh_core::queues::DropReason;
use zmesh_core::settings::Right;
use zmesh_core::settings::units::show_duration;
use zmesh_core::text;
use zmesh_core::wire::services::{Code, RequestId};
use zmesh_gossip::Member;

use super::{Driver, Side, disk};
use crate::auth::Credential;
use crate::metrics::{DENIED, SUBSCRIPTION_READY};
use crate::refusals::Refusal;
use crate::report::EventKind;
use crate::settings::SHOWN_BYTES;
use crate::zmtp::CloseReason;

/// How many refused names are kept for each client and permission.
const MAX_DENIED: usize = 5;

const NOTE_DENIAL_EVERY: Time = Time::from_secs(1);

const EVICTING: &str = "the last values exceed kept-size, so new ones evict the topics that have \
                        been silent longest: raise kept-size, or set keep-for or when-full";

impl Driver {
    /// Carries out one output of the core, for example by waking the task that it concerns.
    pub(super) fn act_on(&self, core: &Core, output: Output) {
        match output {
            Output::Client(id) => self.wake_client(id),
            Output::CloseClient(id) => self.close_client(id),
            Output::Replaced(id) => self.replace_client(core, id),
            Output::Link(peer) => self.wake_link(peer, Side::Dialed),
            Output::Accepted(peer) => self.wake_link(peer, Side::Accepted),
            Output::Learned(record) => match Member::decode(&record) {
                Ok(member) => self.gossip.record(member),
                Err(error) => tracing::warn!(%error, "a link carried a malformed member record"),
            },
            Output::SubscriptionReady(waited) => {
                self.metrics.observe(&SUBSCRIPTION_READY, waited);
            }
            Output::Slow(client, change) => self.report_slow(client, &change),
            Output::Edge(change, edge) => self.report_edge(change, *edge),
            Output::Hop(id, hop) => self.note_hop(id, hop),
            Output::Tunnel(id) => self.tunnels.wake(id),
            Output::DialTunnel(id, name, client) => self.tunnels.dial(id, name, client),
            Output::RouterBlocked(service) => self.log_blocked_router(&service),
            Output::Disk => self.storage.iter().for_each(|it| it.due.notify_one()),
            Output::Restoring {
                tasks,
                topics,
                missing,
            } => disk::log_restoring(tasks, topics, &missing),
            // The core has handled these.
            Output::Grouped(_) | Output::Inner(_) => {}
            Output::Failed {
                id,
                service,
                code,
                text,
            } => self.log_failed(id, &service, code, &text),
            Output::TooManyQueues(queue) => self.log_too_many_queues(&queue),
            Output::StrayQueue(queue) if self.should_log("stray queue") => log_stray_queue(&queue),
            Output::StrayQueue(_) => {}
            Output::Outage(queue, limit) => log_outage(&queue, limit),
            Output::BacklogDropped {
                queue,
                messages,
                needs_room,
            } => log_backlog(&queue, messages, needs_room),
            Output::GroupExpired(queue) => log_expired_group(&queue),
            Output::MemberEmptied(name) => log_emptied("a member", &name),
            Output::EdgeEmptied(name) => log_emptied("an edge", &name),
            Output::TasksDropped(queue, why) => log_dropped_tasks(&queue, why),
            Output::Evicting => tracing::warn!("{EVICTING}"),
            Output::RuleRemoved(prefix, left) => log_removed_rule(&prefix, left),
            Output::TaskTimeout(queue, time) => log_task_timeout(&queue, time),
            Output::Dropped(client, text) => self.log_dropped(client, &text),
            Output::Denied(client, right, name) => self.note_denied(client, right, &name),
            Output::PassedOver(peer) => self.log_peer(
                peer,
                "a node sends no acks: messages for it are dropped until it does",
            ),
            Output::SlowLink(peer) if self.should_log("slow link") => self.log_peer(
                peer,
                "the link to a node is too slow: its subscribers miss messages of PUB sockets. \
                 Subscribe to less there, or make publishers wait with the policy block",
            ),
            Output::SlowLink(_) => {}
            Output::JoinedWithout(peer) => self.log_peer(
                peer,
                "a node has not sent its subscriptions, because there is no link from it: its \
                 clients miss messages from this node until there is one",
            ),
        }
    }

    pub fn disconnect_client(&self, id: ClientId, reason: CloseReason) {
        if let Some(client) = self.clients.borrow().get(&id) {
            client.handle.refused.set(Some(reason));
        }
        self.close_client(id);
    }

    /// Disconnects a subscriber whose name a newer connection has taken.
    fn replace_client(&self, core: &Core, id: ClientId) {
        // A client that subscribes to `$zmesh.term` can have several connections to one node on
        // purpose.
        let is_spare = core.router().subscribes(id, TERM_TOPIC);
        if !is_spare
            && let Some(stats) = core.router().client_stats(id)
            && let Some((name, _)) = stats.name
            && let Some(client) = self.clients.borrow().get(&id)
        {
            let refusal = Refusal::Replaced(text::of(&name), client.peer.to_string());
            self.events.refusals().note(refusal, Instant::now());
        }
        self.disconnect_client(id, CloseReason::Replaced);
    }

    /// Counts a denied request. Only the first denial for each client and permission is logged.
    fn note_denied(&self, id: ClientId, right: Right, name: &[u8]) {
        self.metrics.add(&DENIED, &[right.name()], 1);
        let mut clients = self.clients.borrow_mut();
        let Some(client) = clients.get_mut(&id) else {
            return;
        };

        let denied = client.denied.entry(right).or_default();
        denied.count += 1;
        let shown = || text::of(&name[..name.len().min(SHOWN_BYTES)]);
        if denied.names.len() < MAX_DENIED {
            let name = shown();
            if !denied.names.contains(&name) {
                denied.names.push(name);
            }
        }

        let still_works = client.kind == ClientKind::Subscriber
            && client
                .rule
                .as_ref()
                .is_some_and(|it| it.serves_subscriber(name));
        // A publisher can be denied a million times a second.
        let is_due = denied
            .noted_at
            .is_none_or(|at| self.now() >= at + NOTE_DENIAL_EVERY);
        if is_due && !still_works {
            denied.noted_at = Some(self.now());
            denied.rule = client.rule.clone();
            denied.noted_name = shown();
            let refusal = Refusal::denied(right, &denied.noted_name, client.peer);
            self.events.refusals().note(refusal, Instant::now());
        }

        if denied.count == 1 {
            let guard = self.guards.borrow();
            let known = client.key.as_ref().and_then(|key| guard.client_name(key));
            let rule = client.rule.as_ref().map(|it| it.name.as_str());
            let see = match client.web.as_ref().map(|it| &it.credential) {
                Some(Credential::Token(_)) => "the claims of its token, and [[client]]",
                _ => "[[client]]",
            };
            tracing::warn!(
                peer = %client.peer,
                client = known.or(rule),
                right = right.name(),
                name = denied.names[0],
                "a client has no permission: see {see} in the settings"
            );
        }
    }

    fn log_peer(&self, peer: Instance, text: &str) {
        let membership = self.membership.borrow();
        let node = membership
            .members
            .iter()
            .map(|it| &it.member)
            .find(|it| it.nonce == peer.0)
            .map(|it| &it.name);
        tracing::warn!(node, instance = %format_args!("{:016x}", peer.0), "{text}");
    }

    fn log_blocked_router(&self, service: &[u8]) {
        if self.should_log("blocked router") {
            tracing::warn!(
                service = ?text::of(service),
                "a ROUTER socket has left a request unanswered, and gets no others until it \
                 replies: give its endpoint a credit above 1, or let the node connect to it"
            );
        }
    }

    /// Logs a dropped message, because its sender gets no error.
    fn log_dropped(&self, client: ClientId, text: &str) {
        let clients = self.clients.borrow();
        if let Some(client) = clients.get(&client)
            && self.should_log("dropped")
        {
            let peer = client.peer;
            let socket_type = &client.socket_type;
            tracing::warn!(%peer, "a message of a {socket_type} socket was dropped: {text}");
        }
    }

    /// Reports that a subscriber has fallen behind, or has caught up again.
    fn report_slow(&self, id: ClientId, change: &Slow) {
        let clients = self.clients.borrow();
        let Some(peer) = clients.get(&id).map(|client| client.peer.to_string()) else {
            return;
        };
        match change {
            Slow::Full {
                policy,
                prefix,
                queue_bytes,
            } => {
                let policy = policy.name();
                let prefix = text::of(prefix);
                let text = format!(
                    "the queue of subscriber {peer} is full ({queue_bytes} bytes): {policy}"
                );
                let fields = [
                    ("policy", policy.to_string()),
                    ("prefix", prefix),
                    ("queue_bytes", queue_bytes.to_string()),
                ];
                self.events.emit(EventKind::SlowFull, &peer, &text, &fields);
            }
            Slow::Relieved { dropped, after } => {
                let seconds = format!("{:.1}", after.as_secs_f64());
                let text = format!(
                    "subscriber {peer} keeps up again after {seconds} s: {dropped} messages dropped"
                );
                let fields = [("dropped", dropped.to_string()), ("seconds", seconds)];
                self.events
                    .emit(EventKind::SlowRelieved, &peer, &text, &fields);
            }
        }
    }

    /// Logs a refused queue: at `warn` once in a while, and otherwise at `debug`.
    fn log_too_many_queues(&self, queue: &[u8]) {
        let queue = text::of(queue);
        let text = "this node has too many work queues: tasks of another queue wait at their \
                    pushers' nodes until one has had no workers and nothing but dead letters for \
                    a minute; push to fewer queues, or start more nodes";
        if self.should_log("too_many_queues") {
            tracing::warn!(?queue, "{text}");
        } else {
            tracing::debug!(?queue, "{text}");
        }
    }

    /// Logs a failed request at `debug`. A timeout or a lost worker is logged at `warn` instead,
    /// once in a while for each of the two.
    fn log_failed(&self, id: RequestId, service: &[u8], code: Code, text: &str) {
        let service = text::of(service);
        let matters = matches!(code, Code::Timeout | Code::WorkerLost);
        if matters && self.should_log(code.name()) {
            tracing::warn!(request = %id, ?service, code = code.name(), "request failed: {text}");
        } else {
            tracing::debug!(request = %id, ?service, code = code.name(), "request failed: {text}");
        }
    }
}

fn log_backlog(queue: &[u8], messages: usize, needs_room: bool) {
    let why = if needs_room {
        "other queues need the room: raise tasks-budget"
    } else {
        "no consumer has returned in time"
    };
    let queue = text::of(queue);
    tracing::warn!(
        ?queue,
        messages,
        "a group has lost its backlog, because {why}"
    );
}

fn log_emptied(what: &str, name: &str) {
    tracing::warn!(
        name = crate::text::printable(name),
        "{what} has lost its data, and may have acked some that has no other copy: send that \
         again or restore a backup, and run `zmesh accept-loss`"
    );
}

fn log_expired_group(queue: &[u8]) {
    tracing::warn!(
        queue = ?text::of(queue),
        "a group misses all new messages, because no consumer has returned within its absence: \
         start one, or delete the group with `zmesh queue delete`"
    );
}

fn log_removed_rule(prefix: &str, left: Time) {
    tracing::warn!(
        prefix = ?text::of(prefix.as_bytes()),
        left = %show_duration(Time::from_secs(left.as_secs())),
        "no member has a `keep` rule for these topics any longer, so their values cannot be read, \
         and are erased when the time left is over. If that is a mistake, add the rule again and \
         reload. `zmesh delete PREFIX` erases them now"
    );
}

fn log_task_timeout(queue: &[u8], time: Time) {
    tracing::warn!(
        queue = ?text::of(queue),
        time = %show_duration(time),
        "a task was not done in time, so another worker gets it. If tasks take this long, \
         let workers send $zmesh.working, or raise `time` in a [[work-queue]] rule"
    );
}

fn log_dropped_tasks(queue: &[u8], why: DropReason) {
    let text = match why {
        DropReason::NoRoom => {
            "old dead letters are dropped, because new tasks or queues need their room: save, \
             retry or discard the others with `zmesh queue`"
        }
        DropReason::TooOld => {
            "waiting tasks are dropped, because they are older than the max-age of their queue: \
             start more workers, or raise it"
        }
        DropReason::GroupBehind => {
            "messages for a group are dropped, because it is full or its disks are too slow: \
             start more consumers, or publish with acks"
        }
    };
    tracing::warn!(queue = ?text::of(queue), "{text}");
}

fn log_stray_queue(queue: &[u8]) {
    tracing::warn!(
        queue = ?text::of(queue),
        "many queues like this have only got tasks of one frame, and never a worker: probably a \
         PUSH socket sends no queue name. Give it an [[endpoint]] with socket = \"PUSH\" and a \
         queue"
    );
}

fn log_outage(queue: &[u8], limit: std::time::Duration) {
    tracing::warn!(
        queue = ?text::of(queue),
        limit = %show_duration(limit),
        "all tasks of a queue fail, so it retries them slowly, and failures do not count. Check \
         its workers and what they depend on"
    );
}
