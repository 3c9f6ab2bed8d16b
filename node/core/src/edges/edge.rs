//! A node of an edge.
//!
//! Each node has its own uplink sessions for its `requests`, its workers (`proxies`) and the queues
//! that it owns (`outboxes`). One node, the *holder*, has the connection to the hub (`uplink`). It
//! relays the sessions of the other nodes, and exchanges published messages with the hub
//! (`topics`). One node, the `keeper`, owns the outboxes of last values and of acked `messages`,
//! and sends their content to the hub.

mod clients;
mod clock;
mod comparison;
mod custody;
mod due;
mod facts;
mod flushes;
mod following;
mod formers;
mod keeper;
mod lingering;
mod messages;
mod mirror;
mod moving;
mod outboxes;
mod profile;
mod proxies;
mod proxy;
mod record;
mod requests;
mod rules;
mod sessions;
mod status;
mod successor;
mod topics;
mod uplink;
mod uptimes;
mod values;
mod waits;
mod write;
mod writes;
mod written;

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;

use self::clock::HubClock;
use self::facts::Facts;
use self::flushes::Flushes;
use self::keeper::Keeper;
use self::lingering::Lingering;
use self::messages::Messages;
use self::moving::Moving;
use self::outboxes::Outboxes;
use self::proxies::Proxies;
use self::requests::Requests;
use self::rules::EdgeRules;
use self::sessions::{Route, Sessions};
pub use self::status::UplinkStatus;
use self::topics::HeldTopics;
use self::uplink::Uplink;
use self::waits::Waits;
use super::context::Context;
use super::{Broken, MAX_ALIASES, Review};
use crate::mesh::{ClientId, Instance, Time};
use crate::names::Prefixes;
use crate::output::Grouped;
use crate::settings::Right;
use crate::wire::edges::{Backlog, Fact, Notice, Packet, Terms};

/// An edge subscribes to at most this many prefixes at its hub. The limit applies separately to
/// ordinary topics and to last values.
const MAX_PREFIXES: usize = 4096;

const MEMBERS_DIFFER: &str = "a member of this mesh has no uplink, or another local: give all \
    nodes of an edge the same settings, and keep them out of the hub's mesh (see `zmesh members`)";

/// The state of this node as a part of an edge.
///
/// Invariant: this node's uplink sessions go through the edge's node that has announced, in
/// `facts`, that it is connected to the hub.
#[derive(Debug, Default)]
pub(crate) struct Edge {
    name: String,
    rules: EdgeRules,
    facts: Facts,
    uplink: Uplink,
    moving: Moving,
    /// A new connection to the hub, which stays unused until all nodes of the edge have the same
    /// settings.
    unused: Option<ClientId>,
    clock: HubClock,
    sessions: Sessions,
    topics: HeldTopics,
    keeper: Keeper,
    flushes: Flushes,
    requests: Requests,
    /// The uplink sessions that finish their open requests at draining nodes of the hub.
    former_requests: Vec<Requests>,
    outboxes: Outboxes,
    messages: Messages,
    proxies: Proxies,
    waits: Waits,
    /// The new subscriptions (client and prefix) that are not reported as ready until the hub has
    /// confirmed them. Each has the time at which it becomes ready anyway.
    withheld: BTreeMap<(ClientId, Bytes), Time>,
    /// The prefixes whose last values an operator has recently read. The edge subscribes to each at
    /// the hub until the given time.
    fetched: BTreeMap<Bytes, Time>,
    lingering: Lingering,
    review: Review,
    is_due: bool,
    /// Whether this edge has started without stored data, and the hub may not know that yet. From
    /// this fact, the hub can tell that a known edge has lost its data.
    is_founder: bool,
}

impl Edge {
    pub(super) fn knows_hub(&self) -> bool {
        self.rules.knows_hub()
    }

    pub(crate) fn knows_demand(&self) -> bool {
        self.messages.is_settled()
    }

    pub(super) fn new(local: Prefixes, name: String) -> Self {
        Self {
            name,
            rules: EdgeRules::new(local),
            ..Self::default()
        }
    }

    pub(crate) fn proxies(&self) -> &Proxies {
        &self.proxies
    }

    pub(super) fn wake(&mut self) {
        self.is_due = true;
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.review.deadline()
    }

    pub(super) fn connect(&mut self, context: &mut Context<'_>, client: ClientId) {
        if !self.facts.agree(context.base.mesh()) {
            self.unused = Some(client);
            return;
        }
        self.add_uplink(context, client);
        self.share_uplink(context);
    }

    pub(super) fn disconnect(&mut self, context: &mut Context<'_>, client: ClientId) {
        self.unused.take_if(|it| *it == client);
        self.remove_uplink(context, client);
        self.share_uplink(context);
    }

    /// Handles a packet from the hub, on the current uplink or on another one that is open during a
    /// move.
    pub(super) fn handle_packet(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        packet: Packet,
    ) -> Result<(), Broken> {
        if let Packet::Waits(waits) = &packet {
            self.waits.handle_hub(client, waits, context.now);
            return Ok(());
        }

        if matches!(packet, Packet::Pong(..)) && self.sessions.terms().is_some() {
            self.requests.note_heard(context.now);
        }
        let is_session = matches!(packet, Packet::Session(..));
        self.is_founder |= matches!(packet, Packet::Welcome(_)) && self.is_blank(context.base);

        // Stop telling the hub that this edge has started without stored data once the hub answers
        // in an uplink session. Sessions open only after that news was sent, so the hub has it.
        if is_session {
            self.is_founder = false;
        }
        let uplink = self.moving.find(client).unwrap_or(&mut self.uplink);
        if let Some((number, step)) = uplink.handle(context, client, packet, &mut self.clock)? {
            self.proxies.wake(number);
            self.sessions.handle(number, step, context.now);
            self.wake();
        } else if !is_session {
            self.complete_move(context);
            self.report_custody(context);
            self.share_uplink(context);
        }

        Ok(())
    }

    fn uplink_fact(&self) -> Fact {
        Fact::Uplink(
            self.uplink
                .terms()
                .map(|it| Box::new((self.name.clone(), it.clone()))),
        )
    }

    fn share_uplink(&mut self, context: &mut Context<'_>) {
        if self.facts.share(context, self.uplink_fact()) {
            self.follow_holder(context, Some(context.base.mesh().me()));
        }
    }

    /// Routes this node's uplink sessions through the edge's node that is connected to the hub.
    /// `renewed` is a node that has just announced its uplink. If the route already leads through
    /// that node, the sessions still resend their unacked data, which may have been lost.
    fn follow_holder(&mut self, context: &mut Context<'_>, renewed: Option<Instance>) {
        let holder = self.facts.holder(context.base.mesh());
        let node = holder.map(|(node, _)| node);
        let is_renewed = node.is_some() && node == renewed;
        if node == self.sessions.holder() && !is_renewed {
            return;
        }
        if let Some((_, (name, terms))) = holder {
            self.name.clone_from(name);
            self.rules.apply_hub_rules(context, &terms.topics);
        }
        let route = holder.map(|(node, (_, terms))| Route {
            holder: node,
            terms: Rc::new(terms.clone()),
        });
        self.sessions.set_route(route, context.now);
        self.proxies.wake_all();
        self.review_now(context);
    }

    /// Handles a notice from another node of this edge. Ignores steps of uplink sessions that claim
    /// to come from the hub, unless `peer` holds the uplink.
    pub(super) fn handle_notice(
        &mut self,
        context: &mut Context<'_>,
        peer: Instance,
        notice: Notice,
    ) {
        match notice {
            Notice::Fact(Fact::Profile(profile)) => {
                self.review.is_needed |=
                    self.keeper
                        .handle_profile(context, peer, profile, &mut self.rules);
            }
            Notice::Fact(fact) => {
                let is_uplink = matches!(fact, Fact::Uplink(_));
                self.review.is_needed |= !matches!(fact, Fact::Backlog(_));
                self.facts.set(peer, fact);
                self.follow_holder(context, is_uplink.then_some(peer));
            }
            Notice::Carriers(all) => self
                .topics
                .handle_carriers(context, &mut self.sessions, all),
            Notice::Repeat => {
                self.topics.carriers().send_all(context, peer);
                let clock = self.clock.notice();
                let facts = self
                    .facts
                    .of(context.base.mesh().me())
                    .cloned()
                    .map(Notice::Fact);
                for notice in [clock, self.waits.notice(context.now)]
                    .into_iter()
                    .chain(facts)
                {
                    context.common.members.send(context.base, peer, notice);
                }
            }
            Notice::ToHub(number, step) => {
                let uplink = self
                    .moving
                    .former_of(peer, number)
                    .unwrap_or(&mut self.uplink);
                return uplink.send(context, peer, number, step);
            }
            Notice::Former(highest) if self.sessions.holder() == Some(peer) => {
                self.handle_former(highest)
            }
            Notice::FromHub(number, step) if self.sessions.holder() == Some(peer) => {
                self.proxies.wake(number);
                self.sessions.handle(number, step, context.now);
            }
            Notice::Waits(waits) => self.waits.handle_member(peer, waits, context.now),
            Notice::LateGroups => messages::doubt_unstored(context),
            Notice::Flush(number) => self.flushes.handle_question(peer, number),
            Notice::Flushed(number, is_partial) => self.flushes.handle_answer(number, is_partial),
            Notice::Clock(readings) => self.clock.handle_readings(context, peer, &readings),
            _ => {}
        }
        self.wake();
    }

    /// Readdresses the last values among `messages`, which programs at the edge have written, to
    /// the outbox of values for the hub.
    pub(super) fn redirect_writes(
        &mut self,
        context: &mut Context<'_>,
        messages: &mut Vec<Grouped>,
    ) {
        let offset = self.keeper.stored_offset();
        write::redirect_to_outbox(context, messages, &self.rules, &mut self.clock, offset);
    }

    /// Runs the timers of all parts of the edge, and shares this node's backlog. Refuses the uplink
    /// while the edge's nodes disagree.
    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>) {
        context.base.patterns.queues.note_time(context.now);
        self.review.is_needed |= self.facts.handle_tick(context.base);
        self.messages
            .sync_demand(context, &mut self.facts, self.rules.local());
        self.follow_holder(context, None);
        self.sessions.handle_tick(context.now);
        self.proxies.wake_all();
        self.topics.carriers().handle_tick(context);
        self.outboxes.handle_tick();
        self.messages.handle_tick();
        self.flushes.handle_tick();
        self.clock.handle_tick(context);

        let fetched = self.fetched.len();
        self.fetched.retain(|_, until| context.now < *until);
        self.review.is_needed |= self.fetched.len() < fetched;
        self.review.is_needed |= self.lingering.handle_tick(context.now);
        self.review.is_needed |=
            self.keeper
                .handle_tick(context, &mut self.sessions, &mut self.rules, &self.clock);
        self.requests
            .update_services(context, &mut self.facts, &self.sessions, self.rules.local());

        let backlog = self.own_backlog(context.base);
        self.facts.share(context, Fact::Backlog(backlog));
        let total: Backlog = self.facts.backlog(context.base.mesh());
        let aliases = self
            .facts
            .names(context.base.mesh())
            .filter(|it| **it != self.name)
            .take(MAX_ALIASES)
            .cloned()
            .collect();
        self.uplink.report_aliases(context, aliases);
        if let Some(client) = self.unused.take() {
            self.connect(context, client);
        }

        let connection = self.uplink.connection().or(self.unused);
        match connection {
            Some(client) if self.facts.differ(context.now) => {
                self.uplink.refuse(context, client, MEMBERS_DIFFER)
            }
            _ => self.uplink.handle_tick(context, total),
        }

        self.moving.handle_tick(context);
        self.watch_waits(context);
        self.release_subscriptions(context);
        self.wake();
    }

    /// Lets all uplink sessions send and receive. Returns `false` if none of them needed to run.
    pub(super) fn advance(&mut self, context: &mut Context<'_>) -> bool {
        self.report_custody(context);
        if self.review.is_due(context.now) {
            self.review_now(context);
        }
        if !self.is_due && !self.keeper.is_due(context.base) {
            return false;
        }
        self.is_due = false;

        context.common.hub_start = self.clock.start(context);
        let sessions = &mut self.sessions;
        let rules = &mut self.rules;
        self.former_requests
            .extend(self.requests.take_former(sessions));
        self.former_requests
            .retain_mut(|it| it.advance_draining(context, sessions, rules.local()));
        self.requests.advance(context, sessions, rules.local());
        self.outboxes.advance(context, sessions, rules.local());
        self.review.is_needed |= self
            .keeper
            .advance(context, sessions, rules, &mut self.clock);
        self.review.is_needed |= self.topics.advance(context, sessions, rules);
        if self.messages.advance(context, sessions) {
            self.messages
                .sync_demand(context, &mut self.facts, rules.local());
        }

        let last_get = self.proxies.last_get();
        let writes = self.keeper.writes();
        let flushed = self.flushes.advance(context, last_get, writes);
        self.proxies.advance(context, sessions, flushed);
        sessions.flush(context, &mut self.uplink, &mut self.moving);
        true
    }

    /// Tells the other nodes about this node's subscriptions and services, and asks the hub for the
    /// topics that any node wants.
    fn review_now(&mut self, context: &mut Context<'_>) {
        let local = self.rules.local();
        let mut count = 0;
        let own = context
            .base
            .router()
            .subscriptions_of_programs()
            .inspect(|_| count += 1);
        let own = Prefixes::from_iter(
            own.filter(|it| !local.covers(it))
                .map(Bytes::copy_from_slice)
                .chain(self.fetched.keys().cloned()),
        );
        self.facts
            .share(context, Fact::Wanted(own.limited(MAX_PREFIXES)));
        self.requests
            .update_services(context, &mut self.facts, &self.sessions, local);
        self.messages.follow_hub(&self.sessions);
        if let Some(terms) = self.sessions.terms() {
            let allowed = terms.allowed(Right::Publish).clone();
            context.base.patterns.router.storing().allowed = Some(allowed);
        }

        self.messages.sync_demand(context, &mut self.facts, local);
        let wanted = self.facts.wanted_prefixes();
        let [subscribed, mirrored] = [&wanted, &self.keeper.mirrored()].map(|all| {
            let unfetched = all.iter().filter(|it| !self.fetched.contains_key(*it));
            Prefixes::from_iter(unfetched.cloned())
        });
        if self.keeper.has_confirmed() {
            self.lingering.note_confirmed();
        }

        let lingering = self
            .lingering
            .update_subscribed(subscribed, &mirrored, context.now);
        if let Some(terms) = self.sessions.terms() {
            let plain = wanted.iter().filter(|it| !self.rules.hub().keeps_all(it));
            self.topics
                .set_wanted(permitted_prefixes(&plain.cloned().collect(), terms));
            self.keeper
                .set_wanted(&wanted.or(&lingering), terms, self.rules.hub());
        }

        self.keeper.share(context, &mut self.facts);
        self.facts
            .share(context, Fact::Topics(self.topics.confirmed()));
        self.release_subscriptions(context);
        self.review.finish(count, context.now);
        self.wake();
    }
}

/// The prefixes that the edge subscribes to at the hub to get the `wanted` topics, within the
/// edge's rights. They use less than half of the hub's limit on subscriptions, because the old and
/// the new prefixes are both subscribed during a change.
fn permitted_prefixes(wanted: &Prefixes, terms: &Terms) -> Rc<Prefixes> {
    let allowed = terms.allowed(Right::Subscribe);
    let limited = wanted
        .and(allowed)
        .limited(MAX_PREFIXES.min(terms.subscriptions / 3))
        .and(allowed);
    Rc::new(
        limited
            .iter()
            .filter(|it| !crate::names::is_reserved(it))
            .cloned()
            .collect(),
    )
}
