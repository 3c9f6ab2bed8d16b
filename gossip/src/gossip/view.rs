//! The view: which members share the partitions, published once it is stable.

use alloc::vec::Vec;
use core::time::Duration;

use super::context::Context;
use crate::config::Config;
use crate::id::{NodeId, first_eight};
use crate::output::Output;

/// The last published view, and changes since then.
#[derive(Debug, Default)]
pub(super) struct View {
    published: Option<u64>,
    /// First and last change since then.
    changed: Option<(Duration, Duration)>,
}

impl View {
    /// 0 before the first view.
    pub(super) fn hash(&self) -> u64 {
        self.published.unwrap_or(0)
    }

    /// Notes that the members in the view have changed.
    pub(super) fn touch(&mut self, now: Duration) {
        let first = self.changed.map_or(now, |(first, _)| first);
        self.changed = Some((first, now));
    }

    pub(super) fn deadline(&self, config: &Config) -> Duration {
        self.changed.map_or(Duration::MAX, |(first, last)| {
            (last + config.view_quiet).min(first + config.view_latest)
        })
    }
}

/// Publishes the view if it is stable and differs from the last one.
pub(super) fn due(context: &mut Context) {
    if context.now < context.view.deadline(&context.config) {
        return;
    }

    context.view.changed = None;
    let mut hasher = blake3::Hasher::new_derive_key("zmesh v1 view");
    let mut ids: Vec<NodeId> = Vec::new();
    let members = context.table.entries().map(|entry| &entry.member);
    for member in members.filter(|member| member.in_view()) {
        hasher.update(&member.id.0);
        hasher.update(&member.nonce.to_le_bytes());
        hasher.update(&[member.weight]);
        ids.push(member.id);
    }

    let hash = first_eight(&hasher);
    if context.view.published != Some(hash) {
        context.view.published = Some(hash);
        context.output(Output::View { hash, ids });
    }
}
