//! Decides which commands of an edge's clients go to the hub. It also holds back the `$zmesh.ready`
//! of a new subscription until the hub has confirmed that subscription.

use bytes::Bytes;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::{Span, message};
use zmesh_zmtp::parts::Parts;

use super::Edge;
use super::formers::ReportKind;
use crate::base::Input;
use crate::clients::{ClientKind, ClientMessages, Segment};
use crate::command::{Command, DURABLE, is_about_requests, is_publish};
use crate::edges::context::{Context, fits};
use crate::edges::timers::{FETCHED_VALUES_FOR, SUBSCRIPTION_READY_TIMEOUT};
use crate::mesh::{ClientId, Time};
use crate::names::{Prefixes, groups, is_reserved};
use crate::settings::Right;
use crate::wire::edges::{Fact, Kind, Terms};
use crate::wire::queues::TaskId;

impl Edge {
    /// Sees each input before the patterns do, and handles what involves the hub, such as commands
    /// of workers for the hub's queues. Returns `true` if the input is fully handled, so that the
    /// caller must not pass it to the patterns.
    pub(in crate::edges) fn intercept(
        &mut self,
        context: &mut Context<'_>,
        input: &Input<'_>,
    ) -> bool {
        match input {
            Input::Rules(rules) => {
                let name = &context.common.settings.name;
                let local = self.rules.local();
                let settings = Fact::Settings(name.clone(), local.clone());
                self.facts.share(context, settings);
                self.rules.handle_settings(context, rules);
            }
            Input::ClientOpened(client, ClientKind::Puller(queue))
                if !self.rules.local().covers(queue) =>
            {
                // Register this PULL socket with the edge's patterns only as a subscriber without
                // subscriptions, because its tasks come from the hub and not from a local queue.
                context.enter().open(*client, ClientKind::Subscriber);
                self.proxies.worker(*client, Kind::Puller(queue.clone()));
            }
            Input::ClientRetired(client) if self.proxies.has_worker(*client) => {
                self.proxies
                    .worker(*client, Kind::Dealer)
                    .retire(&mut self.sessions);
            }
            Input::TasksWritten(client, bytes) => {
                self.proxies
                    .handle_written(context, &mut self.sessions, *client, *bytes)
            }
            Input::ClientSent(client, messages) => {
                return self.take_messages(context, *client, messages);
            }
            Input::ClientClosed(client) => {
                self.proxies.handle_closed(&mut self.sessions, *client);
                self.review.is_needed = true;
                return false;
            }
            Input::ClientOpened(..) | Input::ClientAllowed(..) | Input::Unsubscribe(..) => {
                self.review.is_needed = true;
                return false;
            }
            _ => return false,
        }
        self.wake();
        true
    }

    pub(in crate::edges) fn take_segment(
        &mut self,
        context: &Context<'_>,
        client: ClientId,
        own: Option<Segment>,
    ) -> Option<Segment> {
        let segment = self
            .proxies
            .take_segment(&mut self.sessions, client, own, context.now);
        self.is_due |= self.proxies.has_due();
        segment
    }

    /// Takes the commands that are meant for the hub out of a client's batch, and passes the rest
    /// to the patterns. Returns `false`, and does nothing, unless the client is a DEALER or REQ
    /// socket.
    fn take_messages(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        messages: &ClientMessages<'_>,
    ) -> bool {
        let kind = match context.base.clients.kind_of(client) {
            Some(ClientKind::Dealer) => Kind::Dealer,
            Some(ClientKind::Req) => Kind::Req,
            _ => return false,
        };
        let chunk = messages.chunk;
        let mut spans = messages.spans.to_vec();
        // Keep only the messages that the edge's own patterns must handle.
        spans.retain(|span| match span.topic(chunk) {
            first if is_publish(first) => true,
            // Record that the client wants notices now, before the patterns get this batch. If the
            // batch also joins a group, the hub must know to tell the client whether the group is
            // new.
            b"$zmesh.notices" => {
                context.base.clients.note_notices_at_edge(client);
                true
            }
            b"$zmesh.sync" => !self
                .proxies
                .forward_sync(&mut self.sessions, client, chunk, span),
            b"$zmesh.serve" | b"$zmesh.unserve" => {
                self.review.is_needed |= !context.base.services().serves(client);
                true
            }
            first if is_about_requests(first) => {
                !self.take_get(context, client, &kind, chunk, span)
            }
            _ => !self.take_command(context, client, chunk, span),
        });
        self.is_due |= self.proxies.has_due();
        context.enter().handle_sent(
            client,
            &ClientMessages {
                spans: &spans,
                ..*messages
            },
        );
        context.base.patterns.services.lift_get_restrictions();
        true
    }

    /// If the message is a get for last values that the edge may lack, queues it for the hub, or
    /// fails it if too many gets wait. Returns `false` if the edge's own patterns must handle the
    /// message.
    fn take_get(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        kind: &Kind,
        chunk: &Bytes,
        span: &Span,
    ) -> bool {
        let Some(prefix) = context.base.services().permitted_get(client, chunk, span) else {
            return false;
        };
        let shared = Prefixes::from_iter([prefix.clone()]).and(self.rules.hub().keeping());
        let has_evicted = context.base.values().stats().evicted > 0;
        let is_mirrored = |it: &Bytes| !has_evicted && self.keeper.keeps(it, &self.sessions);
        let is_at_edge = if self.rules.knows_hub() {
            shared
                .iter()
                .all(|it| self.rules.local().covers(it) || is_mirrored(it))
        } else {
            self.rules.local().covers(&prefix)
        };
        if !is_at_edge && !has_evicted && self.keeper.may_have_written(&prefix, &self.sessions) {
            context.base.patterns.services.restrict_get(prefix);
            return false;
        }

        if is_at_edge {
            return false;
        }

        let message = Bytes::copy_from_slice(&chunk[span.range()]);
        let is_queued = self
            .proxies
            .add_get(client, kind.clone(), message.clone(), context.now);
        if !is_queued {
            let text = "too many gets wait for the hub: ask later";
            context
                .base
                .patterns
                .services
                .fail_get(client, &message, text);
        }
        true
    }

    /// Notes that the hub's last values under `prefix` are wanted at the edge for a while. Returns
    /// whether the edge already has them all.
    pub(in crate::edges) fn fetch_values(&mut self, prefix: &[u8], now: Time) -> bool {
        let mut shared =
            Prefixes::from_iter([Bytes::copy_from_slice(prefix)]).and(self.rules.hub().keeping());
        if let Some(terms) = self.sessions.terms() {
            shared = shared.and(terms.allowed(Right::Subscribe));
        }

        let mut has_all = self.rules.knows_hub() || self.rules.local().covers(prefix);
        for prefix in shared.iter().filter(|it| !self.rules.local().covers(it)) {
            has_all &= self.keeper.keeps(prefix, &self.sessions)
                || self.keeper.has_written(prefix, &self.sessions);
            if self.fetched.len() < super::MAX_PREFIXES {
                let previous = self
                    .fetched
                    .insert(prefix.clone(), now + FETCHED_VALUES_FOR);
                self.review.is_needed |= previous.is_none();
            }
        }

        has_all
    }

    /// Forwards a command of a worker or a group's client to the hub, if it may concern a queue or
    /// group there. Returns `false` if the edge's own patterns must get the command, whether or not
    /// it was forwarded.
    fn take_command(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        chunk: &Bytes,
        span: &Span,
    ) -> bool {
        let Ok(command) = Command::parse(&Parts::of(chunk, span)) else {
            return false;
        };

        let base = &mut *context.base;
        let local = self.rules.local();
        let is_local =
            |name: &[u8]| local.covers(groups::parts(name).map_or(name, |(_, prefix)| prefix));
        let has_proxy = self.proxies.has_worker(client);
        let (is_only_local, may_be_local) = match &command {
            Command::Work { queue: name, .. }
            | Command::Unwork { queue: name }
            | Command::Join { name, .. }
            | Command::Leave { name } => (is_local(name), false),
            Command::Done { id }
            | Command::Working { id }
            | Command::Failed { id, .. }
            | Command::Retry { id, .. }
            | Command::Reject { id, .. } => {
                // Decide whether the edge, the hub or both get this report. After a worker
                // reconnects, this node does not know its task, so both may need it. But a
                // restricted client that does not work for the hub reports only to the edge,
                // because the hub cannot check the edge's client rules.
                let is_restricted = base.clients.rights_mut().scope_of(client).is_some();
                let is_known =
                    base.queues().queue_of(client, id).is_some() || TaskId::parse(id).is_none();
                let is_only_local =
                    is_known || (!has_proxy && (is_restricted || base.queues().works(client)));
                let may_be_local = !self.proxies.works(client) && !local.is_empty();
                (is_only_local, may_be_local)
            }
            _ => (true, true),
        };
        if is_only_local {
            return false;
        }
        if base.clients.permits(
            &mut base.context,
            &base.patterns,
            client,
            &Address::NONE,
            &command,
        ) {
            if matches!(command, Command::Join { .. }) && base.clients.wants_continuity(client) {
                let proxy = self.proxies.worker(client, Kind::Dealer);
                proxy.note_notices(&mut self.sessions);
            }
            self.send_command(
                client,
                command,
                Bytes::copy_from_slice(&chunk[span.range()]),
                context.now,
            );
            return !may_be_local;
        }

        true
    }

    /// Passes a worker's command to its proxy, which sends it to the hub. Drops a repeated
    /// registration, and a message that exceeds the hub's limits.
    fn send_command(&mut self, client: ClientId, command: Command, message: Bytes, now: Time) {
        if let Command::Work { queue: name, .. } | Command::Join { name, .. } = &command
            && self.proxies.is_repeat(client, name, &message, now)
        {
            return;
        }

        let proxy = self.proxies.worker(client, Kind::Dealer);
        let sessions = &mut self.sessions;
        if sessions
            .terms()
            .is_some_and(|it| !fits(&message, it.limits()))
        {
            return;
        }

        match command {
            Command::Work { queue, credit } => {
                proxy.register(sessions, queue, message, Some(credit))
            }
            Command::Join { name, credit, .. } => proxy.register(sessions, name, message, credit),
            Command::Unwork { queue: name } | Command::Leave { name } => {
                proxy.unregister(sessions, &name, message)
            }
            Command::Working { id } => {
                proxy.pass_report(sessions, &id, message, ReportKind::Progress)
            }
            Command::Done { id }
            | Command::Failed { id, .. }
            | Command::Retry { id, .. }
            | Command::Reject { id, .. } => {
                proxy.pass_report(sessions, &id, message, ReportKind::Final)
            }
            _ => {}
        }
    }

    /// Lets a durable subscriber of this edge join or leave the group `name` at the hub. Returns
    /// `false`, and does nothing, if the group's topics are `local` to the edge.
    pub(in crate::edges) fn set_member(
        &mut self,
        client: ClientId,
        name: &[u8],
        joins: bool,
    ) -> bool {
        let Some((group, prefix)) = groups::parts(name) else {
            return false;
        };
        if self.rules.local().covers(prefix) {
            return false;
        }

        let proxy = self.proxies.worker(client, Kind::Dealer);
        if joins {
            // Send the join twice, without and with `durable`, because a hub of the previous
            // release understands only the first form.
            let frames = [b"$zmesh.subscribe", prefix, group, DURABLE];
            let both = [message(&frames[..3]), message(&frames)].concat();
            proxy.register(&mut self.sessions, name.to_vec().into(), both.into(), None);
        } else {
            let command = message(&[&b"$zmesh.unsubscribe"[..], prefix, group]);
            proxy.unregister(&mut self.sessions, name, command.into());
        }

        self.wake();
        true
    }

    /// Schedules a review of the edge's subscriptions if a client's new subscription involves the
    /// hub. While the edge is online, also withholds the client's `$zmesh.ready` for a limited
    /// time.
    pub(in crate::edges) fn note_subscription(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        prefix: &[u8],
    ) {
        let router = &mut context.base.patterns.router;
        if is_reserved(prefix)
            || self.rules.local().covers(prefix)
            || router.subscribes(client, prefix)
        {
            return;
        }
        self.review.is_needed = true;
        if self.sessions.terms().is_some() && self.withheld.len() < super::MAX_PREFIXES {
            router.withhold_ready(client, prefix);
            self.withheld.insert(
                (client, Bytes::copy_from_slice(prefix)),
                context.now + SUBSCRIPTION_READY_TIMEOUT,
            );
        }
    }

    /// Reports new subscriptions as ready to their clients once the hub has confirmed the prefixes
    /// and sent their last values. A timeout or a broken uplink also ends the wait.
    pub(super) fn release_subscriptions(&mut self, context: &mut Context<'_>) {
        if self.withheld.is_empty() && !context.base.router().has_waiting_watchers() {
            return;
        }

        let (topics, values) = self.facts.confirmed_prefixes(context.base.mesh());
        let rules = self.rules.hub();
        context.base.patterns.router.hold_snapshots(|prefix| {
            let with_values =
                Prefixes::from_iter([Bytes::copy_from_slice(prefix)]).and(rules.keeping());
            let is_at_edge = |it: &Bytes| values.covers(it) || self.rules.local().covers(it);
            let Some(terms) = self.sessions.terms() else {
                return false;
            };
            let permitted = with_values.and(terms.allowed(Right::Subscribe));
            !permitted.iter().all(is_at_edge)
        });
        let is_confirmed = |prefix: &Bytes, terms: &Terms| {
            let asked = Prefixes::from_iter([prefix.clone()]).and(terms.allowed(Right::Subscribe));
            let has_topics = asked
                .iter()
                .all(|it| is_reserved(it) || rules.keeps_all(it) || topics.covers(it));
            has_topics
                && asked
                    .and(rules.keeping())
                    .iter()
                    .all(|it| values.covers(it))
        };
        self.withheld.retain(|(client, prefix), until| {
            let waits = match self.sessions.terms() {
                Some(terms) => context.now < *until && !is_confirmed(prefix, terms),
                None => false,
            };
            if !waits {
                context
                    .base
                    .patterns
                    .router
                    .release_ready(*client, prefix, context.now);
            }
            waits
        });
    }
}
