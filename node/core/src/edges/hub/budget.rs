//! Keeps the buffers of all uplinks within this hub node's memory budget. Above the budget, it
//! closes the uplink sessions or connections that use the most.

use std::collections::{BTreeMap, BinaryHeap};

use super::Hub;
use crate::edges::context::{Common, Context, SessionId};
use crate::invariants::invariant;
use crate::mesh::ClientId;
use crate::output::Output;

/// A hub node checks its memory budget for uplinks whenever their buffers have grown by `budget /
/// CHECKS` bytes.
const CHECKS: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Buffer {
    Session(SessionId),
    Unwritten(ClientId),
}

/// The buffered bytes of one client rule or one uplink. `parts` breaks them down into the rule's
/// uplinks, or the uplink's buffers.
#[derive(Default)]
struct Usage<T> {
    bytes: usize,
    parts: T,
}

/// The buffers of each uplink, with their sizes. The key `None` collects the uplink sessions that
/// have lost their connection.
type Connections = BTreeMap<Option<ClientId>, Usage<BinaryHeap<(usize, Buffer)>>>;

impl Hub {
    /// The memory of the buffers of all uplinks.
    pub(in crate::edges) fn memory(&self, common: &Common) -> usize {
        let sessions = self.sessions.values().map(|it| it.memory());
        let unwritten = self
            .connections
            .keys()
            .filter_map(|it| common.unwritten(*it));
        sessions.chain(unwritten).sum()
    }

    pub(super) fn check_growth(&mut self, context: &mut Context<'_>) {
        if context.common.grown > context.common.settings.budget / CHECKS {
            self.check_budget(context);
        }
    }

    /// Ends uplink sessions and closes connections until their buffers fit the memory budget.
    pub(super) fn check_budget(&mut self, context: &mut Context<'_>) {
        invariant("internal clients end with their sessions", || {
            !self.sessions.is_empty() || context.common.internal_clients() == 0
        });
        context.common.grown = 0;
        for buffer in self.buffers_to_drop(context) {
            match buffer {
                Buffer::Session(id) => self.end_session(context, id),
                Buffer::Unwritten(client) => {
                    self.disconnect(context, client);
                    context.output(Output::CloseClient(client));
                }
            }
        }
    }

    /// Chooses buffers of uplinks to drop until the rest fits the memory budget. Each time, it
    /// picks the client rule that uses the most memory, that rule's largest connection, and that
    /// connection's largest buffer.
    fn buffers_to_drop(&self, context: &Context<'_>) -> Vec<Buffer> {
        let sessions = self.sessions.iter().map(|(id, session)| {
            (
                session.memory(),
                Buffer::Session(*id),
                session.connection(),
                &session.owner().rule,
            )
        });

        let all = sessions.chain(self.connections.iter().map(|(id, connection)| {
            let bytes = context.common.unwritten(*id).unwrap_or(0);
            (bytes, Buffer::Unwritten(*id), Some(*id), &connection.rule)
        }));
        let mut total = all.clone().map(|(bytes, ..)| bytes).sum::<usize>();
        let mut excess = Vec::new();
        if total <= context.common.settings.budget {
            return excess;
        }

        let mut rules: BTreeMap<_, Usage<Connections>> = BTreeMap::new();
        for (bytes, buffer, connection, rule) in all.filter(|(bytes, ..)| *bytes > 0) {
            let rule = rules.entry(rule.as_ref().map(|it| &it.name)).or_default();
            let connection = rule.parts.entry(connection).or_default();
            connection.parts.push((bytes, buffer));
            connection.bytes += bytes;
            rule.bytes += bytes;
        }

        while total > context.common.settings.budget
            && let Some(rule) = rules.values_mut().max_by_key(|it| it.bytes)
            && let Some(connection) = rule.parts.values_mut().max_by_key(|it| it.bytes)
            && let Some((bytes, buffer)) = connection.parts.pop()
        {
            connection.bytes -= bytes;
            rule.bytes -= bytes;
            total -= bytes;
            excess.push(buffer);
        }

        excess
    }
}
