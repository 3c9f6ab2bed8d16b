//! Failover: a library uses one node, and moves when that node fails or asks it to.

use bytes::Bytes;

use super::Context;
use super::connection::{Connection, Notice};
use super::pipe::Command;
use crate::sim::Time;
use crate::sim::network::HostId;
use crate::sim::watch::ClientAt;

/// How long a node has to greet a new connection.
const DIAL_TIMEOUT: Time = Time::from_secs(2);

/// The least time between two dials.
const DIAL_EVERY: Time = Time::from_millis(200);

/// What has happened to the connections of a link.
pub(super) enum Event {
    /// New work goes to this connection.
    Connected(ClientAt),
    Message(ClientAt, Vec<Bytes>),
    /// The connection stays only for its open work, because of this notice.
    Retired(ClientAt, Notice),
    /// The connection has ended, after this notice.
    Lost(ClientAt, Notice),
}

/// Invariant: the current connection and the retired ones have a name and a notice.
pub(super) struct Link {
    hello: Command,
    /// The hosts of the nodes, in the order in which they are dialed next.
    hosts: Vec<HostId>,
    candidate: Option<Connection>,
    current: Option<Connection>,
    retired: Vec<Connection>,
    dial_at: Time,
    polled_at: Time,
}

impl Link {
    pub(super) fn new(hello: Command, hosts: &[HostId]) -> Self {
        Self {
            hello,
            hosts: hosts.into(),
            candidate: None,
            current: None,
            retired: Vec::new(),
            dial_at: Time::ZERO,
            polled_at: Time::ZERO,
        }
    }

    /// The connection for new work.
    pub(super) fn current(&self) -> Option<ClientAt> {
        self.current.as_ref()?.client
    }

    /// Whether the node is silent. A library stays with it until another node answers, so it can
    /// wait for a lost host for ever.
    pub(super) fn is_silent(&self) -> bool {
        (self.current.as_ref()).is_some_and(|it| it.is_silent(self.polled_at))
    }

    /// The connection with this name, unless it has ended.
    pub(super) fn connection(&mut self, client: ClientAt) -> Option<&mut Connection> {
        let mut all = self.current.iter_mut().chain(&mut self.retired);
        all.find(|it| it.client == Some(client))
    }

    pub(super) fn send(&mut self, to: ClientAt, frames: &[&[u8]], context: &mut Context<'_, '_>) {
        if let Some(connection) = self.connection(to) {
            connection.send(frames, context);
        }
    }

    /// Reads all connections, and moves to another node if that is due.
    pub(super) fn poll(&mut self, context: &mut Context<'_, '_>) -> Vec<Event> {
        let mut events = Vec::new();
        for connection in self.retired.iter_mut().chain(&mut self.current) {
            let messages = connection.receive(context).into_iter();
            events.extend(messages.map(|it| Event::Message(name(connection), it)));
        }

        if let Some(ended) = self.current.take_if(|it| it.has_ended) {
            lose(ended, &mut events, context);
        }
        let now = context.outside.now;
        self.polled_at = now;
        for ended in (self.retired).extract_if(.., |it| it.has_ended || it.is_silent(now)) {
            lose(ended, &mut events, context);
        }

        self.review_candidate(&mut events, context);
        self.dial(context);
        events
    }

    fn wants_another_node(&self, now: Time) -> bool {
        let is_bad = |it: &Connection| it.notice != Some(Notice::Ready) || it.is_silent(now);
        self.current.as_ref().is_none_or(is_bad)
    }

    fn dial(&mut self, context: &mut Context<'_, '_>) {
        let now = context.outside.now;
        if self.candidate.is_some() || now < self.dial_at || !self.wants_another_node(now) {
            return;
        }
        let host = self.hosts[0];
        self.hosts.rotate_left(1);

        let is_connected = |it: &Connection| it.host == host && !it.is_silent(now);
        if !self.current.as_ref().is_some_and(is_connected) {
            self.dial_at = now + DIAL_EVERY;
            self.candidate = Some(Connection::dial(host, &self.hello, context));
        }
    }

    /// Moves to the dialed node if it is ready, or if there is no other.
    fn review_candidate(&mut self, events: &mut Vec<Event>, context: &mut Context<'_, '_>) {
        let Some(mut candidate) = self.candidate.take() else {
            return;
        };
        let now = context.outside.now;
        candidate.receive(context);
        let is_late = now >= candidate.opened_at + DIAL_TIMEOUT;
        if candidate.has_ended || is_late || !self.wants_another_node(now) {
            return candidate.close(context);
        }
        let Some(notice) = candidate.notice else {
            self.candidate = Some(candidate);
            return;
        };

        if let Some(silent) = self.current.take_if(|it| it.is_silent(now)) {
            lose(silent, events, context);
        }
        if notice != Notice::Ready && self.current.is_some() {
            return candidate.close(context);
        }
        events.extend(self.retire());
        context.trace(|| format!("uses {:?}", name(&candidate)));
        events.push(Event::Connected(name(&candidate)));
        self.current = Some(candidate);
    }

    /// Gives the current connection no new work, so that the link opens another.
    pub(super) fn retire(&mut self) -> Option<Event> {
        let connection = self.current.take()?;
        let event = Event::Retired(name(&connection), connection.notice?);
        self.retired.push(connection);
        Some(event)
    }

    /// Closes the retired connections that have no open work.
    pub(super) fn close_retired(
        &mut self,
        is_done: impl Fn(ClientAt) -> bool,
        context: &mut Context<'_, '_>,
    ) {
        for connection in self.retired.extract_if(.., |it| is_done(name(it))) {
            connection.close(context);
        }
    }

    pub(super) fn flush(&mut self, context: &mut Context<'_, '_>) {
        let others = self.candidate.iter_mut().chain(&mut self.retired);
        for connection in others.chain(&mut self.current) {
            connection.flush(context);
        }
    }

    /// Records the end of all connections, because the application's host is lost.
    pub(super) fn crash(&self, context: &mut Context<'_, '_>) {
        for connection in self.current.iter().chain(&self.retired) {
            context.outside.watch.closed(name(connection));
        }
    }
}

fn name(connection: &Connection) -> ClientAt {
    connection.client.expect("the node has greeted it")
}

fn lose(connection: Connection, events: &mut Vec<Event>, context: &mut Context<'_, '_>) {
    let client = name(&connection);
    events.extend(connection.notice.map(|it| Event::Lost(client, it)));
    connection.close(context);
}
