//! The connection to the hub, at the node that holds it.

use std::collections::BTreeMap;

use super::clock::{HubClock, Probe};
use crate::edges::Broken;
use crate::edges::context::Context;
use crate::edges::pings::Pings;
use crate::edges::timers::BACKLOG_PING_AFTER;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::Output;
use crate::wire::edges::custody::Custody;
use crate::wire::edges::{Backlog, Notice, Packet, Step, Terms, UPLINK_PROTOCOL};

/// One connection from this edge to a node of the hub.
///
/// Invariant: the uplink counts as up only once the hub has sent its rules and limits, and pings
/// have measured the hub's clock.
#[derive(Debug, Default)]
pub(super) struct Uplink {
    connection: Option<ClientId>,
    terms: Option<Terms>,
    round_trip: Option<Time>,
    /// The measurement of the hub's clock from the pings so far, while it is still too imprecise to
    /// be used.
    probe: Option<Probe>,
    heard_at: Time,
    pings: Pings,
    /// When the last ping was sent, or `None` if a ping is due at once.
    pinged_at: Option<Time>,
    reported: Backlog,
    aliases: Vec<String>,
    /// What the hub was last told about the edge's stored data.
    custody: Option<CustodyReport>,
    /// The edge's nodes that have sessions on this uplink, each with its highest session number.
    nodes: BTreeMap<Instance, u64>,
    /// The hub's node has said that it drains.
    is_leaving: bool,
    /// Why the hub or the edge has refused the last connection.
    refusal: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CustodyReport {
    /// Whether the edge may hold acked data that the hub lacks.
    is_open: bool,
    is_outbox_full: bool,
}

impl Uplink {
    pub(super) fn connection(&self) -> Option<ClientId> {
        self.connection
    }

    pub(super) fn terms(&self) -> Option<&Terms> {
        self.round_trip.and(self.terms.as_ref())
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.is_leaving && self.terms().is_some()
    }

    pub(super) fn nodes(&self) -> &BTreeMap<Instance, u64> {
        &self.nodes
    }

    pub(super) fn round_trip(&self) -> Option<Time> {
        self.round_trip
    }

    pub(super) fn refusal(&self) -> Option<String> {
        self.refusal.clone()
    }

    pub(super) fn connect(&mut self, context: &mut Context<'_>, client: ClientId, name: &str) {
        *self = Self {
            connection: Some(client),
            heard_at: context.now,
            ..Self::default()
        };
        let version = context.common.settings.version.clone();
        context.write(
            client,
            &Packet::Hello {
                protocol: UPLINK_PROTOCOL,
                name: name.into(),
                version,
            },
        );
        self.handle_tick(context, Backlog::default());
    }

    /// Closes a connection to the hub that the edge must not use, and records the `reason` for
    /// operators.
    pub(super) fn refuse(&mut self, context: &mut Context<'_>, client: ClientId, reason: &str) {
        self.refusal = Some(reason.into());
        context.output(Output::CloseClient(client));
    }

    pub(super) fn report_aliases(&mut self, context: &mut Context<'_>, aliases: Vec<String>) {
        if self.terms().is_some()
            && let Some(connection) = self.connection
            && self.aliases != aliases
        {
            context.write(connection, &Packet::Aliases(aliases.clone()));
            self.aliases = aliases;
        }
    }

    pub(super) fn report_custody(&mut self, context: &mut Context<'_>, custody: Custody) {
        let report = CustodyReport {
            is_open: custody.is_open,
            is_outbox_full: custody.is_outbox_full,
        };
        if self.terms().is_some_and(|it| it.protocol >= 3)
            && let Some(connection) = self.connection
            && self.custody != Some(report)
        {
            self.custody = Some(report);
            context.write(connection, &Packet::Custody(custody));
        }
    }

    pub(super) fn disconnect(&mut self, client: ClientId) {
        if self.connection == Some(client) {
            *self = Self {
                refusal: self.refusal.take(),
                ..Self::default()
            };
        }
    }

    /// Handles a packet of the hub. If it belongs to an uplink session of this node, returns the
    /// session's number and the packet's content.
    pub(super) fn handle(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        packet: Packet,
        clock: &mut HubClock,
    ) -> Result<Option<(u64, Step)>, Broken> {
        self.heard_at = context.now;
        if self.connection != Some(client) {
            return Err(Broken);
        }

        match packet {
            Packet::Welcome(terms) => {
                self.choose_pings(context, client, terms.protocol);
                if self.terms.replace(terms).is_some() {
                    self.pinged_at = None;
                }
            }
            Packet::Pong(sent, reading, steady) => {
                let sent = Time::from_nanos(sent);
                let now = context.now;
                let probe = Probe::new(sent, now, reading, Time::from_millis(steady));
                let probe = self
                    .probe
                    .take()
                    .map_or(probe, |it| probe.combined_with(it));
                if clock.is_settled_by(context, &probe) {
                    self.round_trip = Some(now.saturating_sub(sent));
                    clock.apply_probe(context, &probe);
                } else {
                    self.probe = Some(probe);
                    self.pinged_at = None;
                }
            }
            Packet::Session(node, number, step) if node == context.base.mesh().me().0 => {
                return Ok(Some((number, step)));
            }
            Packet::Session(node, number, step) => {
                context.common.members.send(
                    context.base,
                    Instance(node),
                    Notice::FromHub(number, step),
                );
            }
            Packet::Leaving => self.is_leaving = true,
            Packet::Refused(text) => {
                self.refusal = Some(text);
                return Err(Broken);
            }
            _ => return Err(Broken),
        }
        Ok(None)
    }

    /// Applies the configured ping interval, and tells the hub. `hub` is the hub's protocol
    /// version. Version 1 has a fixed timeout, so such a hub is pinged at least at the default
    /// rate.
    fn choose_pings(&mut self, context: &mut Context<'_>, client: ClientId, hub: u16) {
        let wanted = context.common.pings;
        if hub < 2 {
            self.pings = wanted.at_most_default();
        } else if self.pings != wanted {
            self.pings = wanted;
            context.write(client, &Packet::Pings(wanted.every()));
        }
    }

    /// Sends the hub one packet of an uplink session, which can belong to any node of the edge.
    pub(super) fn send(
        &mut self,
        context: &mut Context<'_>,
        node: Instance,
        number: u64,
        step: Step,
    ) {
        if self.terms().is_some()
            && let Some(connection) = self.connection
        {
            let highest = self.nodes.entry(node).or_default();
            *highest = number.max(*highest);
            context.write(connection, &Packet::Session(node.0, number, step));
        }
    }

    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>, backlog: Backlog) {
        let Some(connection) = self.connection else {
            return;
        };
        if self.heard_at + self.pings.silence() <= context.now {
            return context.output(Output::CloseClient(connection));
        }

        let new_backlog = (backlog != self.reported).then_some(backlog);
        let pause = match new_backlog {
            Some(_) => BACKLOG_PING_AFTER,
            // Ping at least at the default rate while values wait in the outbox. After a jump of
            // the hub's clock, no value can be sent until a ping has measured that clock again.
            None if backlog.values > 0 => self.pings.at_most_default().every(),
            None => self.pings.every(),
        };
        if self.pinged_at.is_none_or(|at| at + pause <= context.now) {
            self.pinged_at = Some(context.now);
            self.reported = backlog;
            context.write(
                connection,
                &Packet::Ping(context.now.as_nanos() as u64, new_backlog),
            );
        }

        self.nodes.retain(|node, _| {
            let is_live = context.base.mesh().is_live(*node);
            if !is_live {
                context.write(connection, &Packet::Gone(node.0));
            }
            is_live
        });
    }
}
