//! Acts on the outputs of a simulated node's core.

use std::collections::BTreeSet;

use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::output::Output;
use zmesh_gossip::Member;

use super::Data;
use crate::sim::Time;
use crate::sim::gossiper::Gossiper;
use crate::sim::links::DialError;
use crate::sim::outside::Outside;
use crate::sim::watch::Strain;

/// Links and clients that the last outputs of the core affect.
#[derive(Default)]
pub(super) struct Dirty {
    links: BTreeSet<Instance>,
    accepted: BTreeSet<Instance>,
    closing: Vec<ClientId>,
}

impl Data {
    /// Handles all outputs of the core.
    pub fn settle(&mut self, now: Time, gossiper: &mut Gossiper, outside: &mut Outside<'_>) {
        loop {
            let mut any = false;
            while let Some(output) = self.core.poll_output() {
                any = true;
                self.act_on(output, now, gossiper, outside);
            }
            for peer in std::mem::take(&mut self.dirty.links) {
                self.links.write(peer, &mut self.core, now, outside);
            }
            for peer in std::mem::take(&mut self.dirty.accepted) {
                self.links.reply(peer, &mut self.core, now, outside);
            }
            for client in std::mem::take(&mut self.dirty.closing) {
                self.close_client(client, now, outside);
            }
            for error in std::mem::take(&mut self.links.errors) {
                match error {
                    DialError::Refused(address) => gossiper.machine.handle_refused(&address, now),
                    DialError::Reset(address) => gossiper.machine.handle_reset(&address, now),
                }
            }
            while let Some(line) = self.core.take_decision() {
                (outside.watch).trace(|| format!("{:?}: {line}", self.process));
            }
            if !any {
                return;
            }
        }
    }

    fn act_on(
        &mut self,
        output: Output,
        now: Time,
        gossiper: &mut Gossiper,
        outside: &mut Outside<'_>,
    ) {
        match output {
            Output::Link(peer) => _ = self.dirty.links.insert(peer),
            Output::Accepted(peer) => {
                self.dirty.accepted.insert(peer);
            }
            Output::Client(client) => self.wake_client(client, now, outside),
            Output::CloseClient(client) | Output::Replaced(client) => {
                self.dirty.closing.push(client);
            }
            Output::Learned(record) => {
                if let Ok(member) = Member::decode(&record) {
                    gossiper.machine.handle_record(member, now);
                }
            }
            Output::Dropped(_, text) if text.contains("kept-size") => {
                outside.watch.counts.note(Strain::ValueRefused);
            }
            Output::Evicting => outside.watch.counts.note(Strain::Eviction),
            Output::Dropped(_, text) => outside.watch.refused(self.process, &text),
            Output::Disk => {
                if let Some(disk) = &mut self.disk {
                    disk.begin(&mut self.core, now, outside);
                }
            }
            Output::Restoring { .. } | Output::PassedOver(_) | Output::JoinedWithout(_) => {
                (outside.watch).trace(|| format!("{:?}: {output:?}", self.process));
            }
            // No client has permissions here.
            Output::Denied(..)
            | Output::SubscriptionReady(_)
            | Output::Grouped(_)
            | Output::Slow(..)
            | Output::SlowLink(_)
            | Output::Hop(..)
            | Output::Failed { .. }
            | Output::TooManyQueues(_)
            | Output::StrayQueue(_)
            | Output::RuleRemoved(..)
            | Output::TasksDropped(..)
            | Output::BacklogDropped { .. }
            | Output::GroupExpired(_)
            | Output::MemberEmptied(_)
            | Output::EdgeEmptied(_)
            | Output::RouterBlocked(_)
            | Output::Edge(..)
            | Output::Tunnel(_)
            | Output::DialTunnel(..)
            | Output::TaskTimeout(..)
            | Output::Outage(..)
            | Output::Inner(_) => {}
        }
    }

    fn wake_client(&mut self, client: ClientId, now: Time, outside: &mut Outside<'_>) {
        if let Some(publisher) = self.publishers.get_mut(&client) {
            publisher.wake(now);
        }
        if let Some(subscriber) = self.subscribers.get_mut(&client) {
            subscriber.wake(now);
        }
        if let Some(program) = self.programs.get_mut(&client) {
            program.wake(now);
        }
        self.serve_session(client, now, outside);
        self.write_uplink(client, now, outside);
    }
}
