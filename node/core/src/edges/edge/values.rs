//! Exchanges last values with the hub for the duration of one uplink session. While the edge is
//! offline, it only tracks the values that programs write.

use std::rc::Rc;

use bytes::Bytes;
use zmesh_zmtp::frames::{Span, WIDEST};

use super::clock::HubClock;
use super::comparison::Comparison;
use super::following::{Following, Request, Wanted};
use super::mirror::Mirror;
use super::rules::EdgeRules;
use super::write::{self, WrittenAt};
use super::writes::Writes;
use crate::base::Base;
use crate::clients::ClientKind;
use crate::edges::Broken;
use crate::edges::context::{Context, Owner, spans};
use crate::edges::interest::{Interest, Subscriber};
use crate::edges::stream::{PIECE_BYTES, Stream};
use crate::edges::timers::{MIN_OFFER_AGE, VALUES_RETRY_EVERY};
use crate::mesh::{ClientId, Time, mix};
use crate::names::{Prefixes, VALUES_OUTBOX, name_of};
use crate::wire::Stamp;
use crate::wire::edges::clocks::{Era, Nanos, nanos};
use crate::wire::edges::comparison::Salt;
use crate::wire::edges::{Frame, Terms};

/// The edge's side of the exchange of last values with the hub.
///
/// Invariant: no value from the hub is processed until this node has read the edge's current values
/// and the outbox. Values from the hub do not enter the outbox.
#[derive(Debug)]
pub(super) struct EdgeValues {
    /// An internal subscriber that gets all values published at the edge, including those that come
    /// from the hub.
    watcher: Subscriber,
    is_watching: bool,
    opened_at: Time,
    publisher: ClientId,
    phase: Phase,
    mirror: Mirror,
    writes: Writes,
    interest: Interest,
    following: Following,
    /// What the edge needed when it last asked the hub.
    wanted: Rc<Wanted>,
    must_restart: bool,
    comparison: Comparison,
    /// The prefixes to subscribe to at the hub, once the edge has told the hub which of their
    /// values it already has.
    compared: Option<Rc<Prefixes>>,
    /// An upper bound for when the hub's clock last jumped, in this node's uptime. No write is sent
    /// to the hub until that clock has been measured after this time, because its stamp could be
    /// wrong.
    stepped_by: Option<Nanos>,
    next_retry: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Reading,
    /// The edge's own values are read, but the hub has not been asked for any yet.
    Read,
    Running,
    /// The hub has sent all values of the new subscriptions, and the edge is still storing them.
    /// Only afterwards do the subscriptions count as confirmed.
    Storing,
}

/// The prefixes whose values the hub has sent completely.
pub(super) struct Confirmed {
    /// Those of which the hub also sends each new topic.
    pub(super) subscribed: Prefixes,
    /// These, and the written prefixes under which the hub has left nothing out so far.
    pub(super) mirrored: Prefixes,
}

impl EdgeValues {
    /// Opens the internal clients that watch the edge's last values and publish the hub's.
    pub(super) fn open(context: &mut Context<'_>, rules: &EdgeRules) -> Self {
        let mut watcher = Subscriber::open(context, &Owner::default());
        let prefixes = rules
            .hub()
            .keeping()
            .clone()
            .limited(context.base.router().limits().subscriptions / 3);
        // Subscribe to all last values. If that exceeds a limit, this node misses deletions, so it
        // must not make the hub's values conditional on the edge's current ones.
        let subscribed = watcher.change(
            context,
            &prefixes.iter().cloned().collect::<Vec<_>>(),
            Vec::new(),
        );
        Self {
            watcher,
            is_watching: subscribed.is_ok(),
            opened_at: context.now,
            publisher: context.open(ClientKind::Publisher, &Owner::default()),
            phase: Phase::Reading,
            mirror: Mirror::default(),
            writes: Writes::default(),
            interest: Interest::default(),
            following: Following::default(),
            wanted: Rc::default(),
            must_restart: false,
            comparison: Comparison::default(),
            compared: None,
            stepped_by: None,
            next_retry: context.now + VALUES_RETRY_EVERY,
        }
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        context.close(self.watcher.client());
        context.close(self.publisher);
    }

    pub(super) fn writes(&self) -> &Writes {
        &self.writes
    }

    /// Whether this node has read all values of the edge.
    pub(super) fn knows_all(&self) -> bool {
        self.is_watching && self.phase != Phase::Reading
    }

    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.mirror.has(name)
    }

    /// Whether the edge has a value or a write of a topic that is longer than this prefix of it.
    fn has_longer(&self, prefix: &[u8]) -> bool {
        let values = self.mirror.changes_within(prefix).map(|(name, _)| name);
        values
            .chain(self.writes.names_within(prefix))
            .any(|it| it.len() > prefix.len())
    }

    /// The edge's topics with this prefix, each with a lower bound for the age of its value. They
    /// can include values that have expired.
    pub(super) fn ages_within<'a>(
        &'a self,
        prefix: &[u8],
        now: Time,
    ) -> impl Iterator<Item = (&'a Bytes, Time)> {
        let changes = self.mirror.changes_within(prefix);
        changes.map(move |(name, at)| (name, now.saturating_sub(at.unwrap_or(self.opened_at))))
    }

    pub(super) fn has_stored(&self, base: &Base) -> bool {
        self.phase == Phase::Storing && base.router().has_published_all(self.publisher)
    }

    /// Returns the prefixes that the hub has confirmed, as soon as the edge has stored all values
    /// that the hub has sent for them. Each confirmation is returned only once.
    pub(super) fn take_confirmed(&mut self, base: &Base) -> Option<Confirmed> {
        if !self.has_stored(base) {
            return None;
        }
        self.phase = Phase::Running;
        let subscribed = self.interest.confirmed().clone();
        let mirrored = subscribed.or(&self.following.complete());
        Some(Confirmed {
            subscribed,
            mirrored,
        })
    }

    /// Whether the exchange must begin anew. It must if `writes`, the index of the outbox, no
    /// longer matches the outbox, because an operator or a merge of the queue's copies has changed
    /// it. Call it right after reading the outbox, or new writes would count as a mismatch.
    pub(super) fn is_outdated(&self, base: &Base) -> bool {
        self.must_restart
            || self.writes.is_reordered()
            || base.queues().owner().waiting_in(VALUES_OUTBOX) != self.writes.len()
            || self.following.may_lack_value(&self.writes)
    }

    /// Reads the values that were newly published at the edge, and the new writes in the outbox.
    /// Returns the written topics that had no write in the outbox before.
    pub(super) fn read_local_writes(
        &mut self,
        context: &mut Context<'_>,
        rules: &EdgeRules,
        clock: &HubClock,
        is_online: bool,
    ) -> Vec<Bytes> {
        while let Some(frame) = self.watcher.take(context, PIECE_BYTES) {
            match frame {
                Frame::Messages(chunk) => {
                    let at = (self.phase != Phase::Reading).then_some(context.now);
                    for span in spans(&chunk, WIDEST).unwrap_or_default() {
                        if rules.keep_of(span.topic(&chunk)) > 0 {
                            self.mirror.note_at_edge(&chunk, &span, at);
                        }
                    }
                }
                Frame::Subscribed(_) => self.phase = Phase::Read,
                _ => {}
            }
        }

        let nodes = context.base.mesh().live().len() + 1;
        self.mirror.set_guarded(nodes > 1 && self.is_watching);
        self.mirror
            .limit_memory(context.base.rules.kept_size().saturating_mul(2 * nodes));

        let names = self.writes.read(context, rules, clock, is_online);
        self.following.note_written(&names);
        names
    }

    /// Puts the values that the edge had before its first contact with the hub into the outbox.
    /// They get the oldest stamp, so they replace none of the hub's values. Returns `false` if this
    /// node has not finished reading the edge's values.
    pub(super) fn offer_initial_values(&self, context: &mut Context<'_>) -> bool {
        if self.phase == Phase::Reading {
            return false;
        }
        for (name, value) in self.mirror.values() {
            if !self.writes.has(name) {
                write::append(context, value, WrittenAt::Oldest);
            }
        }
        true
    }

    /// Publishes the hub's values where the edge's differ. Periodically retries postponed writes
    /// and unconfirmed subscriptions.
    pub(super) fn handle_tick(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        wanted: &Rc<Wanted>,
        written: &Prefixes,
        clock: &HubClock,
    ) {
        if self.phase != Phase::Running || !context.base.may_read(self.publisher) {
            return;
        }
        self.reconcile(written, context.now);
        self.publish(context, written, clock);
        if self.next_retry <= context.now {
            self.next_retry = context.now + VALUES_RETRY_EVERY;
            self.writes.retry(context, stream);
            if !self.is_confirmed() {
                self.request_values(context, stream, wanted);
            }
        }
    }

    fn is_confirmed(&self) -> bool {
        self.following.is_confirmed() && self.interest.confirmed() == self.interest.asked()
    }

    fn reconcile(&mut self, written: &Prefixes, now: Time) {
        let interest = &self.interest;
        let own = self.following.topics();
        // Drop the value of another site that nobody reads any more, as if the hub lacked it. It
        // would count as an own topic in the next session.
        let is_left_over = |name: &[u8]| own.excludes(name) && !interest.asked().covers(name);
        let is_confirmed = |name: &[u8]| {
            if own.has(name) {
                self.following.confirms(name)
            } else {
                interest.confirmed().covers(name) || is_left_over(name)
            }
        };
        let is_written = |name: &[u8]| written.covers(name) && !own.excludes(name);
        self.mirror
            .reconcile(&self.writes, is_confirmed, is_written, now);
    }

    /// Asks the hub for the `wanted` values, unless it has confirmed them. Does nothing while an
    /// earlier request is unanswered.
    fn request_values(&mut self, context: &Context<'_>, stream: &mut Stream, wanted: &Rc<Wanted>) {
        if self.interest.is_waiting() || self.compared.is_some() {
            return;
        }
        self.wanted = Rc::clone(wanted);
        let Some(request) = self.next_request(stream) else {
            self.must_restart = true;
            return;
        };
        let is_same = request.subscribed == *self.interest.asked()
            && request.followed == *self.following.topics().prefixes();
        if is_same && self.is_confirmed() && self.phase != Phase::Read {
            return;
        }

        self.begin_comparison(context, stream, &request);
        self.following
            .set_prefixes(request.followed, &self.comparison);
        self.compared = Some(Rc::new(request.subscribed));
        self.ask_if_compared(stream);
    }

    fn next_request(&self, stream: &Stream) -> Option<Request> {
        let wanted = &self.wanted;
        let (subscribed, followed) = match self.phase {
            _ if !stream.speaks(5) => (wanted.all.clone(), Prefixes::default()),
            Phase::Read => (wanted.subscribed.clone(), wanted.written.clone()),
            _ => {
                let has_longer = |prefix: &[u8]| self.has_longer(prefix);
                return self
                    .following
                    .next_request(wanted, self.interest.asked(), has_longer);
            }
        };
        Some(Request {
            subscribed,
            followed,
        })
    }

    /// Tells the hub which values the edge has under the new prefixes of a request.
    fn begin_comparison(&mut self, context: &Context<'_>, stream: &mut Stream, request: &Request) {
        let asked = self.interest.asked();
        let own = self.following.topics();
        let subscribed = request.subscribed.iter().filter(|it| !asked.covers(it));
        let followed = Prefixes::from_iter(request.followed.without(own.prefixes()));
        let added = Prefixes::from_iter(subscribed.cloned()).or(&followed);
        if !stream.speaks(2) || added.is_empty() {
            return;
        }

        // A topic whose deletion is on its way is the edge's own, too. No value equals this one.
        let nothing = Bytes::new();
        let deleted = followed
            .iter()
            .flat_map(|it| self.writes.names_within(it))
            .filter(|it| !self.mirror.has(it));
        let is_new = |name: &[u8]| added.covers(name) && !asked.covers(name) && !own.has(name);
        let values = self.mirror.values().filter(|(name, _)| is_new(name));
        let values = deleted.map(|it| (it, &nothing)).chain(values);

        let salt = Salt(mix(context.base.mesh().me().0 ^ context.clock()));
        let prefixes = added.iter().cloned().collect();
        self.comparison = Comparison::begin(salt, prefixes, values, stream);
    }

    fn ask_if_compared(&mut self, stream: &mut Stream) {
        if !self.comparison.is_asking()
            && let Some(wanted) = self.compared.take()
        {
            self.following.send(stream);
            self.interest.request_subscriptions(&wanted, stream);
        }
    }

    /// Asks the hub for the `wanted` values if they have changed, and sends the writes in the
    /// outbox. Sends nothing until this node has read the edge's values.
    pub(super) fn send(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        wanted: &Rc<Wanted>,
        terms: &Terms,
        clock: &HubClock,
        eras: &[Era],
    ) {
        match self.phase {
            Phase::Reading => return,
            Phase::Read => {
                self.request_values(context, stream, wanted);
                self.phase = Phase::Running;
            }
            Phase::Running if !Rc::ptr_eq(&self.wanted, wanted) => {
                self.request_values(context, stream, wanted)
            }
            Phase::Running | Phase::Storing => {}
        }
        // Send writes only once the hub's clock is known, and no subscription waits to be sent.
        // Subscribing first makes the hub send a topic's value before it acks the write.
        if self.knows_time(context, clock) && self.compared.is_none() {
            self.writes.send(context, stream, terms, clock, eras);
        }
    }

    fn knows_time(&self, context: &Context<'_>, clock: &HubClock) -> bool {
        match (self.stepped_by, clock.measured_at(context)) {
            (Some(stepped_by), Some(measured_at)) => stepped_by <= measured_at,
            _ => false,
        }
    }

    /// Handles the hub's frames, and publishes its values at the edge. Pauses while the internal
    /// publisher is under back-pressure.
    pub(super) fn receive(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        rules: &EdgeRules,
        clock: &mut HubClock,
        written: &Prefixes,
    ) -> Result<(), Broken> {
        while self.phase == Phase::Running
            && stream.has_frame()
            && context.base.may_read(self.publisher)
            && let Some(frame) = stream.take()?
        {
            match frame {
                Frame::Steady(millis) => {
                    self.stepped_by = Some(nanos(context.now) - nanos(Time::from_millis(millis)));
                }
                Frame::Clock(reading) if self.knows_time(context, clock) => {
                    clock.advance_to(context, reading)
                }
                // Ignore this reading of the hub's clock, because no ping has measured that clock
                // since its last jump. Adjusting the estimate now would hide the jump from the next
                // ping.
                Frame::Clock(_) => {}
                Frame::Messages(chunk) => self.take_values(&chunk, rules, context.now)?,
                Frame::Compare(step) => {
                    if let Some(value) = self.comparison.handle(step, stream)? {
                        self.take_values(&value, rules, context.now)?;
                    }
                    self.ask_if_compared(stream);
                }
                Frame::Echo(id) => {
                    let message = &self.writes.sent(id).ok_or(Broken)?.message;
                    for span in spans(message, WIDEST)? {
                        self.mirror.note_at_hub(message, &span);
                        self.following.note_echo(name_of(&span, message));
                    }
                }
                Frame::Withheld(prefix) => {
                    if self.following.handle_withheld(prefix) {
                        self.phase = Phase::Storing;
                    }
                }
                Frame::Written(id, answer) => self.writes.handle_answer(context, id, answer),
                Frame::Subscribed(is_complete) => {
                    for value in self.comparison.finish() {
                        self.take_values(&value, rules, context.now)?;
                    }
                    self.interest.handle_answer(is_complete);
                    self.following.handle_subscribed(is_complete);
                    let asked = self.interest.asked();
                    let own = self.following.topics();
                    let is_subscribed = |name: &[u8]| asked.covers(name) || own.has(name);
                    self.mirror.handle_subscribed(is_subscribed);
                    self.reconcile(written, context.now);
                    self.phase = if is_complete {
                        Phase::Storing
                    } else {
                        Phase::Running
                    };
                }
                _ => return Err(Broken),
            }
            self.publish(context, written, clock);
        }
        Ok(())
    }

    fn take_values(&mut self, chunk: &[u8], rules: &EdgeRules, now: Time) -> Result<(), Broken> {
        let name = |span: &Span| name_of(span, chunk);
        for run in spans(chunk, WIDEST)?.chunk_by(|a, b| name(a) == name(b)) {
            if let keep @ 1.. = rules.keep_of(run[0].topic(chunk)) {
                self.writes.note_known(name(&run[0]));
                let is_written = self.writes.is_moving(name(&run[0]));
                self.mirror.handle_run(chunk, run, is_written, keep, now);
            }
        }
        Ok(())
    }

    fn publish(&mut self, context: &mut Context<'_>, written: &Prefixes, clock: &HubClock) {
        for (name, value) in self.mirror.take_offers() {
            if written.covers(&name) && !self.following.topics().excludes(&name) {
                let time = time_of(context, &name, &value, clock);
                write::offer(context, &value, time);
            }
        }
        self.mirror.take_due().publish(context, self.publisher);
    }
}

/// The stamp that this `value` of the topic `name` has at the edge, converted to the hub's clock.
fn time_of(context: &Context<'_>, name: &[u8], value: &[u8], clock: &HubClock) -> Option<Stamp> {
    let stamp = context.base.router().stamp_of(name, value)?.get();
    let latest = context
        .clock()
        .saturating_sub(MIN_OFFER_AGE.as_nanos() as u64);
    stamp
        .min(latest)
        .checked_add_signed(clock.offset(context)?)
        .map(Stamp::new)
}
