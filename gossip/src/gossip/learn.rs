//! Handles a received record: merges it, and informs the mechanisms that it concerns.

use super::Gossip;
use super::context::Context;
use crate::member::{MAX_EPOCH, Member, State};

impl Gossip {
    /// Handles a record from any source.
    pub(super) fn learn(&mut self, record: Member) {
        let context = &mut self.context;
        if !context.id_matches_name(&record) {
            context.stats.records_rejected += 1;
            return;
        }
        let id = record.id;
        if id == context.id {
            self.learn_own_record(record);
            return;
        }
        if record.is_live() && !context.me().supports_any(record.versions) {
            context.stats.records_rejected += 1;
            return;
        }
        let Some(change) = context.merge(&record) else {
            return;
        };

        if let Some(probed_at) = change.refuted {
            // The member was alive all the time, so the lost answer counts as a late one.
            context.note_lateness(id, probed_at);
        }

        if change.died {
            self.reconnects.schedule(context, id);
        }
        self.invitations.schedule(context, id);
        if change.is_new_process {
            context.send_old_deaths(&record.gossip);
        }
        if change.joined {
            self.probes.targets.include(id, &mut context.rng);
        }
    }

    fn learn_own_record(&mut self, record: Member) {
        let context = &mut self.context;
        if record.epoch >= MAX_EPOCH {
            // This claim is damaged. A refutation would need values that other nodes reject.
            context.stats.records_rejected += 1;
        } else if record.nonce == context.nonce {
            context.refute(&record);
        } else if !context.announced {
            inherit_returns(context, &record);
            self.join.found_older(record);
        } else if record.instance() > context.me().instance() {
            self.conflict.contest(context, &record);
        }
    }
}

/// Takes over the count of returns from this node's `older` process. A start after a crash adds one
/// return. If the older process has left or was leaving, the count begins at 0.
fn inherit_returns(context: &mut Context, older: &Member) {
    let mut role = context.me().role();
    role.returns = if older.leaving || older.state == State::Left {
        0
    } else {
        older.role().returns.saturating_add(1)
    };
    if role != context.me().role() {
        context.amend_own_record(|me| me.set_role(role));
    }
}
