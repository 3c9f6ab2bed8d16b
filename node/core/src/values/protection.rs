//! Topics with `when-full = refuse`: their values stay, and new ones are refused while a node is
//! full.
//!
//! The protected prefixes travel with the rules, and each member announces when it is full. So one
//! rule protects the values at all nodes, and a message is refused before any subscriber gets it.

use std::borrow::Cow;

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::LastValues;
use crate::mesh::Mesh;
use crate::names::{deletes, stem};
use crate::pubsub::Router;

const FULL: &str = "values full";

pub(crate) const REFUSAL: &str = "the protected last values fill the kept-size of a node: \
                                  delete some, raise kept-size, or add nodes";

/// Decides whether messages on topics with `when-full = refuse` are refused.
///
/// Invariant: this node announces that it is full exactly while `is_full` holds.
#[derive(Debug, Default)]
pub(crate) struct Protection {
    /// The protected prefixes in the rules of all members.
    prefixes: Vec<Vec<u8>>,
    /// The version of the merged rules from which `prefixes` were taken.
    rules_version: u64,
    /// The version of the members' announcements that was last checked.
    version: u64,
    is_full: bool,
    is_any_full: bool,
    refused: u64,
}

impl Protection {
    pub(crate) fn refused(&self) -> u64 {
        self.refused
    }

    /// The merged rules have this version, and protect these prefixes.
    pub(crate) fn handle_rules(
        &mut self,
        (router, values): (&Router, &mut LastValues),
        mesh: &Mesh,
        version: u64,
        protected: impl FnOnce() -> Vec<Vec<u8>>,
    ) {
        if std::mem::replace(&mut self.rules_version, version) == version {
            return;
        }
        let prefixes = protected();
        if prefixes != self.prefixes {
            values.handle_protected(prefixes.clone());
            self.prefixes = prefixes;
            self.review(router, mesh);
        }
    }

    /// Announces whether this node is full, and checks the other members' announcements. The call
    /// is cheap if nothing has changed.
    pub(crate) fn update(&mut self, router: &mut Router, values: &LastValues, mesh: &Mesh) {
        if self.is_full != values.is_full() {
            self.is_full = !self.is_full;
            match self.is_full {
                true => router.announce(FULL),
                false => router.retract(FULL),
            }
        }
        if router
            .changed_announcements(FULL, &mut self.version)
            .is_some()
        {
            self.review(router, mesh);
        }
    }

    /// Checks again whether any live member is full, for example after a member has died.
    pub(crate) fn review(&mut self, router: &Router, mesh: &Mesh) {
        let is_other_full = || router.announcers_of(FULL).any(|it| mesh.is_live(it));
        self.is_any_full = !self.prefixes.is_empty() && (self.is_full || is_other_full());
    }

    /// Whether an acked message is refused. `rest` are its encoded frames after the topic.
    pub(crate) fn refuses(&mut self, router: &Router, topic: &[u8], rest: &[u8]) -> bool {
        // Let deletions pass: one frame with nothing after the topic, or only empty frames after
        // it. An empty frame is a byte of flags and the length 0.
        self.refuses_unless(router, topic, || match rest.is_empty() {
            true => topic.len() <= stem(topic).len() + 1,
            false => rest.chunks(2).all(|it| matches!(it, [0 | 1, 0])),
        })
    }

    /// Removes the refused messages of a publisher. Returns whether there were any.
    pub(crate) fn filter(
        &mut self,
        router: &Router,
        chunk: &Bytes,
        spans: &mut Cow<'_, [Span]>,
    ) -> bool {
        let count = spans.len();
        if self.is_any_full {
            let stays =
                |it: &Span| !self.refuses_unless(router, it.topic(chunk), || deletes(it, chunk));
            spans.to_mut().retain(stays);
        }
        spans.len() < count
    }

    fn refuses_unless(
        &mut self,
        router: &Router,
        topic: &[u8],
        deletes: impl Fn() -> bool,
    ) -> bool {
        let is_refused = self.is_any_full
            && self.prefixes.iter().any(|it| topic.starts_with(it))
            && router.may_keep(topic)
            && !deletes();
        self.refused += u64::from(is_refused);
        is_refused
    }
}
