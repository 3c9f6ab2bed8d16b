//! Protects the topics with `when-full = refuse`. Their values are never evicted. Instead, new
//! messages on them are refused while these values fill the `kept-size` of any node.
//!
//! The members share the prefixes of these topics with their rules, and each announces when it is
//! full. So one rule protects the values at all nodes, and a message is refused before any
//! subscriber gets it.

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

/// Refuses messages on topics with `when-full = refuse` while the values of such topics fill the
/// `kept-size` of any live member.
///
/// Invariant: this node announces to its peers that it is full exactly while `is_full` is true.
#[derive(Debug, Default)]
pub(crate) struct Protection {
    /// The topic prefixes with `when-full = refuse`, from the rules of all members.
    prefixes: Vec<Vec<u8>>,
    /// The version of the merged rules from which `prefixes` were taken.
    rules_version: u64,
    /// The version of the members' announcements when this node last checked which members have no
    /// room for last values.
    version: u64,
    is_full: bool,
    is_any_full: bool,
    refused: u64,
}

impl Protection {
    pub(crate) fn refused(&self) -> u64 {
        self.refused
    }

    /// Updates the topic prefixes with `when-full = refuse`. Calls `protected` to get them only if
    /// the `version` of the mesh's topic rules has changed.
    pub(crate) fn handle_rules(
        &mut self,
        router: &Router,
        values: &mut LastValues,
        mesh: &Mesh,
        version: u64,
        protected: impl FnOnce() -> Vec<Vec<u8>>,
    ) {
        if self.rules_version == version {
            return;
        }
        self.rules_version = version;
        let prefixes = protected();
        if prefixes != self.prefixes {
            values.handle_protected(prefixes.clone());
            self.prefixes = prefixes;
            self.review(router, mesh);
        }
    }

    /// Tells the peers whether topics with `when-full = refuse` fill this node's `kept-size`, and
    /// checks whether a peer says so of itself. The call is cheap if nothing has changed.
    pub(crate) fn update(&mut self, router: &mut Router, values: &LastValues, mesh: &Mesh) {
        if self.is_full != values.is_full() {
            self.is_full = !self.is_full;
            if self.is_full {
                router.announce(FULL)
            } else {
                router.retract(FULL)
            }
        }
        if router
            .changed_announcements(FULL, &mut self.version)
            .is_some()
        {
            self.review(router, mesh);
        }
    }

    /// Checks again whether topics with `when-full = refuse` fill the `kept-size` of any live
    /// member, for example after a member has died.
    pub(crate) fn review(&mut self, router: &Router, mesh: &Mesh) {
        let is_other_full = || router.announcers_of(FULL).any(|it| mesh.is_live(it));
        self.is_any_full = !self.prefixes.is_empty() && (self.is_full || is_other_full());
    }

    /// Whether `when-full = refuse` rejects a message whose publisher wants an ack. `rest` has the
    /// message's encoded frames after the topic.
    pub(crate) fn refuses(&mut self, router: &Router, topic: &[u8], rest: &[u8]) -> bool {
        // Never refuse a deletion, because it frees memory. A deletion is either a single frame
        // with only the topic, or a topic followed by empty frames. An empty frame is encoded as a
        // byte of flags and the length 0.
        self.refuses_unless(router, topic, || {
            if rest.is_empty() {
                topic.len() <= stem(topic).len() + 1
            } else {
                rest.chunks(2).all(|it| matches!(it, [0 | 1, 0]))
            }
        })
    }

    /// Removes from `spans` the published messages that `when-full = refuse` rejects. Returns
    /// whether there were any.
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
        if is_refused {
            self.refused += 1;
        }
        is_refused
    }
}
