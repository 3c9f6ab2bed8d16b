//! Decides whether this node or another one delivers to a named client, based on the reports that
//! the client's nodes exchange.

mod vacancy;

use std::collections::{BTreeMap, BTreeSet};

use self::vacancy::{Age, Vacancy};
use crate::invariants::invariant;
use crate::mesh::{Awake, ClientId, Instance, Time};
use crate::output::Output;
use crate::pubsub::catch_up::catching_up;
use crate::pubsub::context::Context;
use crate::pubsub::remote::Remote;
use crate::pubsub::subscribers::client::Client;
use crate::pubsub::timers::{
    FORMER_CONNECTION_LASTS, RECHECK_TENURE_AFTER, TAKE_OVER_AFTER, TAKEOVER_ANSWER_TIMEOUT,
};
use crate::wire::pubsub::{ClientState, Tenure};
use crate::wire::{SessionEpoch, StreamId};

/// The ways in which a node that is about to stop can end its deliveries to a named client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// Another node continues to deliver to the client.
    Replaced,
    /// The client is connected to no other reachable node.
    Alone,
}

/// A named client's connection to this node, and what this node knows of the client's other nodes.
#[derive(Debug)]
pub(super) struct NamedClient {
    pub(super) client: ClientId,
    since: Time,
    tenure: Tenure,
    vacancy: Option<Vacancy>,
    /// Since when this node has been asking the client's other nodes whether one of them has taken
    /// over delivery. Meanwhile, this node suspends its own deliveries.
    recheck_since: Option<Time>,
    /// Whether this node has given up delivery because the client's host stopped sending TCP acks.
    /// Reset when the host acks again.
    is_silent: bool,
    is_leaving: bool,
    /// This connection has replaced another one with the same name, less than
    /// [`FORMER_CONNECTION_LASTS`] ago.
    pub(super) has_replaced: bool,
    /// Whether another node has reported an older connection under the client's name. That
    /// connection may belong to another program.
    is_younger: bool,
    /// Whether the client has been connected to three or more nodes at once. If the delivering node
    /// fails, two others may then take over at the same time.
    has_rivals: bool,
    /// Earlier connections to this node under the same client name. They stay open, but get no
    /// messages.
    pub(super) spares: Vec<ClientId>,
    others: BTreeMap<Instance, OtherNode>,
}

/// What this node knows about another node to which the same named client is connected.
#[derive(Debug)]
struct OtherNode {
    /// Identifies this node's session to the other node. When a new session begins, this node
    /// reports the client's whole progress again.
    epoch: SessionEpoch,
    /// The last version of the client's `Positions` (how far it has received each stream) that this
    /// node has reported to the other node.
    reported: u64,
    /// Since when the client is connected to the other node.
    since: Time,
    age: Age,
    is_due: bool,
    /// Whether the next report asks the other node for an answer.
    asks: bool,
    /// Whether the next report answers a question of the other node.
    answers: bool,
    has_answered: bool,
    /// When this node last heard from the other node again after a silence. If the peer's status
    /// shows a later time, there was a new silence, in which that node may have taken over
    /// delivery.
    returned_at: Awake,
}

impl NamedClient {
    pub(super) fn new(client: ClientId, now: Time) -> Self {
        Self {
            client,
            since: now,
            tenure: Tenure::default(),
            vacancy: None,
            recheck_since: None,
            is_silent: false,
            is_leaving: false,
            has_replaced: false,
            is_younger: false,
            has_rivals: false,
            spares: Vec::new(),
            others: BTreeMap::new(),
        }
    }

    /// Adopts `tenure`, which says which node may deliver to the client. If it names this node,
    /// adopts a newer tenure that names no node instead, so that another node can take over.
    pub(super) fn give_up(&mut self, tenure: Tenure, me: Instance) {
        self.tenure = if tenure.node == Some(me) {
            tenure.next(None)
        } else {
            tenure
        };
    }

    /// The latest known tenure: which node may deliver to the client, and a term number that rises
    /// with each change of that node.
    pub(super) fn tenure(&self) -> Tenure {
        self.tenure
    }

    pub(super) fn leave(&mut self) {
        self.is_leaving = true;
    }

    /// For a node that is about to stop: whether another node continues to deliver to the client,
    /// or the client has no other reachable node. Returns `None` if this node is not stopping, or
    /// must first finish its deliveries and report them.
    pub(super) fn end(&self, context: &Context) -> Option<End> {
        if !self.is_leaving {
            return None;
        }

        let others: Vec<&OtherNode> = self
            .others
            .iter()
            .filter(|(node, _)| is_reachable(context, **node))
            .map(|(_, other)| other)
            .collect();
        if others.is_empty() {
            return Some(End::Alone);
        }

        let client = context.clients.get(self.client);
        let version = client.and_then(Client::has_delivered_all);
        let is_done = version.is_some_and(|version| {
            others
                .iter()
                .all(|other| other.reported == version && !other.is_due)
        });
        // Also wait until this node has fetched all last values for the client. An empty client
        // queue is not enough, because the queue can run empty between two pages.
        let is_done = is_done && !context.catching_up.has_begun(self.client);
        let has_tenure = self.tenure.node == Some(context.me);
        let is_replaced = !has_tenure && !client.is_some_and(Client::is_only_here);
        (is_done || is_replaced).then_some(End::Replaced)
    }

    /// Whether this node is about to stop.
    pub(super) fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    pub(super) fn others(&self) -> impl Iterator<Item = Instance> {
        self.others.keys().copied()
    }

    /// The client's other nodes to which this node must send a report on the client's state.
    pub(super) fn due(&self) -> impl Iterator<Item = Instance> {
        self.others
            .iter()
            .filter(|(_, other)| other.is_due)
            .map(|(node, _)| *node)
    }

    pub(super) fn report_to_all(&mut self) {
        self.others.values_mut().for_each(|it| it.is_due = true);
    }

    /// Schedules a report for each of the client's other nodes, except the delivering one. The
    /// report shows that this node is alive, so they do not take over delivery without asking it.
    /// Skips the nodes in `covered`, which already get a report, and adds the rest to that set.
    pub(super) fn report_to_rivals(&mut self, covered: &mut BTreeSet<Instance>) {
        if self.others.len() > 1 {
            for (node, other) in &mut self.others {
                if self.tenure.node != Some(*node) && covered.insert(*node) {
                    other.is_due = true;
                }
            }
        }
    }

    /// Makes this node suspend delivery and ask the client's other nodes who has the tenure,
    /// because one of them may have taken over unnoticed.
    pub(super) fn recheck(&mut self, now: Time) {
        self.recheck_since = Some(now);
        for other in self.others.values_mut() {
            other.has_answered = false;
            other.asks = true;
            other.is_due = true;
        }
    }

    /// Updates the list of the client's other nodes. These are the members that have the client's
    /// `name` among their subscriptions.
    pub(super) fn find_others(&mut self, context: &mut Context, name: &[u8]) {
        let was_alone = self.others.is_empty();
        let has_client = |peer: &&Remote| peer.traffic.interest.prefixes().contains(name);
        let mut others = BTreeMap::new();
        for peer in context.peers.members().filter(has_client) {
            let epoch = peer.status().epoch;
            let known = self
                .others
                .remove(&peer.instance())
                .filter(|it| it.epoch == epoch);
            let other = known.unwrap_or(OtherNode {
                epoch,
                reported: 0,
                since: context.now,
                age: Age::Same,
                is_due: true,
                asks: true,
                answers: false,
                has_answered: false,
                returned_at: peer.status().returned_at,
            });
            others.insert(peer.instance(), other);
        }

        self.others = others;
        self.has_rivals |= self.others.len() > 1;
        if was_alone
            && !self.others.is_empty()
            && let Some(client) = context.clients.get_mut(self.client)
        {
            client.handle_other_node();
        }
    }

    /// Decides whether this node delivers to the client, and returns whether it has just taken
    /// over. `is_known` says whether all members know that the client is connected here.
    pub(super) fn review(&mut self, context: &mut Context, is_known: bool) -> bool {
        let me = context.me;
        if self.has_replaced && context.now.saturating_sub(self.since) >= FORMER_CONNECTION_LASTS {
            self.has_replaced = false;
            // Ask the client's other nodes again which last values the client has. Their reports
            // were ignored so far, because they could be about the client's previous connections.
            // Those must have closed by now.
            for other in self.others.values_mut() {
                other.asks = true;
                other.is_due = true;
            }
        }

        self.is_silent &= self.stuck_for(context) > Time::ZERO;
        let is_vacant = match self.tenure.node {
            Some(node) if node == me => false,
            Some(node) => !self.others.contains_key(&node) || !is_reachable(context, node),
            None => true,
        };
        let takes_over = is_vacant && self.may_take_over(context, is_known);
        if takes_over {
            self.take_over(context);
        }
        if takes_over || !is_vacant {
            self.vacancy = None;
        }

        let has_tenure = self.tenure.node == Some(me);
        if has_tenure {
            self.update_recheck(context);
        }

        let is_active = has_tenure && self.recheck_since.is_none();
        let is_elsewhere = self.tenure.node.is_some_and(|it| it != me);
        let mut must_wake = false;
        if let Some(progress) = context.clients.progress_mut(self.client) {
            progress.set_elsewhere(is_elsewhere);
            if has_tenure && self.is_leaving && progress.set_leaving(self.tenure.term) {
                self.report_to_all();
            }
            if progress.set_active(is_active) {
                must_wake = true;
            } else if !has_tenure {
                must_wake = progress.end_term();
            }
        }

        let client = context.clients.get(self.client);
        if must_wake || (!is_active && client.is_some_and(Client::is_only_here)) {
            context.outputs.push_back(Output::Client(self.client));
        }
        takes_over
    }

    /// Makes this node the one that delivers to the client. If another node may take over at the
    /// same time, this node first asks the client's other nodes who has the tenure.
    fn take_over(&mut self, context: &mut Context) {
        context.snapshots.schedule_snapshot(self.client);
        if self.may_succeed_another(context) {
            catching_up::read_again(context, self.client);
        }

        let clock = context
            .clock_start
            .saturating_add(context.now.as_nanos() as u64);
        if let Some(progress) = context.clients.progress_mut(self.client) {
            progress.forget_written();
            progress.begin_term(clock);
        }

        invariant("a leaving node takes over no client", || !self.is_leaving);
        self.tenure = self.tenure.next(Some(context.me));
        self.recheck_since = self.has_rivals.then_some(context.now);
        for (node, other) in &mut self.others {
            other.reported = 0;
            other.is_due = true;
            if self.has_rivals {
                other.has_answered = !is_reachable(context, *node);
                other.asks |= !other.has_answered;
            }
            // Note when the other node last returned from a silence, so that only a later silence
            // makes this node suspect that the other node has taken over delivery.
            other.returned_at = context
                .peers
                .by_instance(*node)
                .map_or(Awake::default(), |it| it.status().returned_at);
        }
    }

    /// Whether the previous delivering node may have served another program with the same client
    /// name, so that this client needs the last values again. That is assumed if no such node is
    /// known, if it is still reachable, or if it failed soon after this newer connection began. A
    /// planned stop of that node does not count.
    fn may_succeed_another(&self, context: &Context) -> bool {
        let Some(node) = self.tenure.node else {
            return true;
        };
        let progress = context.clients.progress(self.client);
        let stays = progress.is_some_and(|it| !it.was_leaving(self.tenure.term));
        let is_new =
            self.is_younger && context.now.saturating_sub(self.since) < FORMER_CONNECTION_LASTS;
        stays && (is_new || is_reachable(context, node))
    }

    /// Starts asking the client's other nodes who has the tenure, if one may have taken over while
    /// out of contact. Ends that check when all have answered or gone, or after a timeout.
    fn update_recheck(&mut self, context: &Context) {
        let now = context.now;
        let is_stuck = self.stuck_for(context) >= RECHECK_TENURE_AFTER / 2;
        let mut must_recheck = false;
        for (node, other) in &mut self.others {
            if let Some(peer) = context.peers.by_instance(*node) {
                let is_cut_off = is_stuck
                    && context.awake_time().since(peer.status().received_at)
                        >= RECHECK_TENURE_AFTER;
                must_recheck |= is_cut_off || peer.status().returned_at > other.returned_at;
                other.returned_at = peer.status().returned_at;
            }
        }

        if must_recheck {
            return self.recheck(now);
        }
        let has_gone = |node| context.peers.by_instance(node).is_none_or(is_ruled_out);
        let is_clear = self
            .others
            .iter()
            .all(|(node, other)| other.has_answered || has_gone(*node));
        let has_waited = |since: Time| now.saturating_sub(since) >= TAKEOVER_ANSWER_TIMEOUT;
        if is_clear || self.recheck_since.is_some_and(has_waited) {
            self.recheck_since = None;
        }
    }

    /// Gives up delivery so that another node can take over, because the client's host sends no TCP
    /// acks. If delivery returns to this node while the host is still silent, this node keeps it.
    pub(super) fn handle_silent(&mut self, me: Instance) {
        if self.tenure.node == Some(me) && !self.is_silent && !self.others.is_empty() {
            self.is_silent = true;
            self.give_up(self.tenure, me);
            self.report_to_all();
        }
    }

    /// Handles another node's report on this client: the tenure, and what the client has received.
    pub(super) fn handle_state(
        &mut self,
        context: &mut Context,
        from: Instance,
        state: &ClientState,
    ) {
        let connected = Time::from_millis(state.connected_ms);
        let since = context.now.saturating_sub(connected);
        let age = Age::of(connected, context.now.saturating_sub(self.since));
        // Find out whether the sender's connection to the client may date from before a restart of
        // the client's program. If so, the sender's claim that the client has its last values is
        // ignored below, because the restarted program needs them again.
        let is_older = age == Age::Older;
        let is_former = self.has_replaced && is_older;
        self.is_younger |= is_older;

        let had_tenure = self.tenure.node == Some(context.me);
        let mut reordered = Vec::new();
        if let Some(progress) = context.clients.progress_mut(self.client) {
            for (stream, position) in &state.received {
                let (_, stream_id) = *stream;
                if stream_id.is_values() && progress.received.get(*stream) < *position {
                    // If the client gets snapshots of all its last values, schedule a new one. This
                    // node will skip a value that the other node has delivered, so its own
                    // deliveries are incomplete.
                    context.snapshots.schedule_snapshot(self.client);
                }
                reordered.extend(progress.reordered_partition(*stream, *position));
                if !is_former || stream_id != StreamId::MARKS {
                    progress.received.learn(*stream, *position);
                }
            }
        }

        if had_tenure && self.wins_tie(state.tenure, from, age) {
            self.tenure = state.tenure.next(Some(context.me));
            self.report_to_all();
        } else if state.tenure > self.tenure {
            // Adopt the sender's newer tenure, but give it up at once if it names this node. It was
            // then meant for an earlier connection of the client, whose queue is gone.
            self.give_up(state.tenure, context.me);
        }

        let may_continue = had_tenure && self.tenure.node.is_none_or(|it| it == context.me);
        if may_continue && let Some(client) = context.clients.get_mut(self.client) {
            client.missed_mut().add_whole(reordered);
        }

        let is_behind = state.tenure < self.tenure;
        if let Some(other) = self.others.get_mut(&from) {
            if since + TAKEOVER_ANSWER_TIMEOUT < other.since
                && let Some(progress) = context.clients.progress_mut(self.client)
            {
                // Stop treating the queued messages as if only this node had them. The client was
                // connected to the other node all along, and only the two nodes had lost contact.
                progress.set_alone_until(0);
            }
            other.since = since;
            other.age = age;
            other.has_answered |= state.answers;
            other.answers |= state.asks;
            other.is_due |= state.asks || is_behind;
            if state.asks {
                other.reported = 0;
            }
        }
    }

    /// Builds the report on this client for `node`: the tenure, and the client's progress in up to
    /// `limit` streams. Returns `None` if no report is scheduled and there is no new progress.
    pub(super) fn state_for(
        &mut self,
        context: &Context,
        name: &[u8],
        node: Instance,
        limit: usize,
    ) -> Option<ClientState> {
        let other = self.others.get_mut(&node)?;
        let progress = context.clients.progress(self.client);
        let (received, reported) = match progress {
            Some(progress) => progress.received.changed_since(other.reported, limit),
            None => (Vec::new(), other.reported),
        };
        other.reported = reported;

        let is_due = std::mem::take(&mut other.is_due);
        if !is_due && received.is_empty() {
            return None;
        }

        Some(ClientState {
            name: name.to_vec(),
            tenure: self.tenure,
            connected_ms: context.now.saturating_sub(self.since).as_millis() as u64,
            // Repeat an open question, because it is lost if the other node's connection ends.
            asks: std::mem::take(&mut other.asks) || !other.has_answered,
            answers: std::mem::take(&mut other.answers),
            received,
        })
    }

    /// For how long the client's host has sent no TCP ack while written messages await one.
    fn stuck_for(&self, context: &Context) -> Time {
        let progress = context.clients.progress(self.client);
        progress.map_or(Time::ZERO, |it| it.stuck_for(context.now))
    }
}

/// Whether a peer is ruled out as the node that delivers to a named client. That is so if its
/// process has probably ended. It is also so if the peer counts as dead and this node has no link
/// to it, although its messages have been arriving for long enough to set one up.
fn is_ruled_out(peer: &Remote) -> bool {
    let state = peer.state();
    let status = peer.status();
    let keeps_sending = status.received_at >= status.returned_at + TAKE_OVER_AFTER;
    let is_one_way = state.is_answering() && !state.is_up() && keeps_sending;
    peer.has_probably_ended() || (!state.is_awaited() && is_one_way)
}

/// Whether a peer is alive and this node has heard from it lately. Only such peers have a say in
/// which node delivers to a named client.
fn is_reachable(context: &Context, node: Instance) -> bool {
    context.peers.by_instance(node).is_some_and(|peer| {
        !is_ruled_out(peer)
            && context.awake_time().since(peer.status().received_at) < TAKE_OVER_AFTER
    })
}
