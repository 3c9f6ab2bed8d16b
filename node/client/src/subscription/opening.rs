//! The ways to subscribe, and what each asks of the nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::feed::Feed;
use super::gaps::{Coverage, Gaps};
use super::terms::Terms;
use super::{
    CURRENT, DENIED, DROPPED, Kind, MAX_PREFIX_BYTES, READY, SYSTEM, Subscription, TERM, Watcher,
};
use crate::client::Lane;
use crate::link::{Dialer, Link};
use crate::{Client, ErrorKind, Frames, Result};

/// How long [`Client::subscribe_all`] waits to learn whether the client may have a name.
const NAME_TIMEOUT: Duration = Duration::from_secs(1);

/// Tells a hub that the outboxes of its edges need not wait for this subscriber.
const CASUAL: &[u8] = b"$zmesh.casual";

impl Client {
    /// Subscribes to the topics with a prefix. Returns when every node knows the subscription, or
    /// when 16 MiB of messages wait. One node delivers, and another takes over without loss.
    pub async fn subscribe(&self, prefix: impl AsRef<[u8]>) -> Result<Subscription> {
        self.subscribe_many([prefix.as_ref()]).await
    }

    /// Like [`Self::subscribe`], for several prefixes. The messages of a publisher keep their order
    /// across them. A message that matches several arrives once.
    pub async fn subscribe_many(
        &self,
        prefixes: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Subscription> {
        let prefixes: BTreeSet<_> = prefixes
            .into_iter()
            .map(|it| it.as_ref().to_vec())
            .collect();
        if prefixes.is_empty() {
            let text = "a subscription needs a prefix: \"\" matches all topics";
            return Err(ErrorKind::BadRequest.because(text));
        }
        let prefixes: Vec<_> = prefixes.iter().map(Vec::as_slice).collect();
        // Open a connection with notices. Only they reveal that a node is cut off from the mesh.
        self.session.lane(Lane::Calls);
        self.subscribe_as(Kind::Subscriber, &prefixes).await
    }

    /// Like [`Self::subscribe`], but returns the last values, a mark, and then each change.
    /// After a reconnect or a takeover, it returns what has changed meanwhile, also deletions.
    pub async fn watch(&self, prefix: impl AsRef<[u8]>) -> Result<Watcher> {
        let subscription = self.subscribe_as(Kind::Watcher, &[prefix.as_ref()]).await;
        subscription.map(Watcher)
    }

    /// Shares the messages of a prefix with the other members of a group, without acks. If a member
    /// is dropped, its unread messages are lost. [`Subscription::drain`] reads them first, and
    /// [`Self::work`] loses none.
    pub async fn subscribe_group(
        &self,
        prefix: impl AsRef<[u8]>,
        group: impl AsRef<[u8]>,
    ) -> Result<Subscription> {
        let feed = Feed::for_member(prefix.as_ref(), group.as_ref());
        let links = vec![(self.dialer("DEALER"), feed)];
        let mut member = self.build_subscription(Kind::Member, links, &[prefix.as_ref()]);
        member.wait_until_ready(self.timeout).await?;
        Ok(member)
    }

    /// Subscribes like a SUB socket at one node at a time, so a failover loses messages. It does
    /// not wait, and passes on system topics such as `$zmesh.ready`.
    pub fn subscribe_raw(
        &self,
        prefixes: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Subscription> {
        let prefixes = Vec::from_iter(prefixes);
        let prefixes: Vec<_> = prefixes.iter().map(AsRef::as_ref).collect();
        let links = with_feeds(vec![self.dialer("SUB")], &prefixes)?;
        Ok(self.build_subscription(Kind::Raw, links, &prefixes))
    }

    /// Like [`Self::subscribe_raw`] with the topics `$zmesh.denied`, `$zmesh.dropped` and
    /// `$zmesh.ready`, but subscribes at all nodes if the client may have a name. No edge's outbox
    /// waits for this subscriber.
    #[doc(hidden)]
    pub async fn subscribe_all(&self, prefixes: &[&[u8]]) -> Result<Subscription> {
        let dialers = self.dialer("SUB").split_per_node().await;
        let name = self.subscriber_name();
        if dialers.len() > 1 {
            // Nodes of 0.2.0 report denials only for the topics that precede the name.
            let topics = [&[CASUAL, DENIED, DROPPED], prefixes, &[&name, TERM, READY]].concat();
            let mut all =
                self.build_subscription(Kind::Raw, with_feeds(dialers, &topics)?, prefixes);
            all.name = Some(name);
            // Ignore other errors here, because the first read returns them again.
            let ready = all.wait_until_ready(NAME_TIMEOUT).await;
            if ready.is_ok() || !all.is_name_denied {
                all.is_ready = true;
                return Ok(all);
            }
        }
        self.subscribe_raw([&[CASUAL, DENIED, DROPPED, READY], prefixes].concat())
    }

    async fn subscribe_as(&self, kind: Kind, prefixes: &[&[u8]]) -> Result<Subscription> {
        let dialers = self.dialer("SUB").split_per_node().await;
        let name = self.subscriber_name();
        let topics = [&[CURRENT, DENIED, READY, DROPPED], &widest(prefixes)[..]].concat();
        // Only a watcher needs the first topic, `$zmesh.current`.
        let topics = if kind == Kind::Watcher {
            &topics[..]
        } else {
            &topics[1..]
        };
        if dialers.len() > 1 {
            let links = with_feeds(dialers, &[&[&name, TERM], topics].concat())?;
            let mut all = self.build_subscription(kind, links, prefixes);
            all.name = Some(name);
            let ready = all.wait_until_ready(self.timeout).await;
            // If the program lists one address and its name is denied, use a single link.
            if !all.is_name_denied || self.session.nodes.count() > 1 {
                return ready.map(|()| all);
            }
        }

        let links = with_feeds(vec![self.dialer("SUB")], topics)?;
        let mut one = self.build_subscription(kind, links, prefixes);
        one.wait_until_ready(self.timeout).await?;
        Ok(one)
    }

    fn build_subscription(
        &self,
        kind: Kind,
        links: Vec<(Dialer, Feed)>,
        prefixes: &[&[u8]],
    ) -> Subscription {
        let coverage = Arc::new(Coverage::new(&self.session.nodes));
        // A watcher repairs its gaps, and a raw subscription has no confirmation to end one.
        let reports_gaps = matches!(kind, Kind::Subscriber | Kind::Member);
        let open = |(position, (dialer, feed)): (usize, (Dialer, Feed))| {
            if reports_gaps {
                Link::open(dialer, feed.covering(&coverage, position))
            } else {
                Link::open(dialer, feed)
            }
        };
        let terms = Terms::new(links.into_iter().enumerate().map(open));
        let gaps = Gaps::new(coverage);
        Subscription::new(kind, terms, gaps, prefixes, self.session.new_id())
    }

    fn subscriber_name(&self) -> Vec<u8> {
        let session = &self.session;
        format!("$zmesh.client.{}.{:032x}", session.name, session.new_id()).into()
    }
}

fn with_feeds(dialers: Vec<Dialer>, prefixes: &[&[u8]]) -> Result<Vec<(Dialer, Feed)>> {
    if prefixes.iter().any(|it| it.len() > MAX_PREFIX_BYTES) {
        return Err(ErrorKind::BadRequest.because("a prefix has at most 4096 bytes"));
    }
    let subscribe_messages: Vec<_> = prefixes.iter().map(|it| subscribe_message(it)).collect();
    let with_feed = |dialer| (dialer, Feed::for_subscriber(&subscribe_messages));
    Ok(dialers.into_iter().map(with_feed).collect())
}

/// Leaves out each prefix that a shorter prefix covers, because its last values would arrive twice.
/// System topics come first, so that the confirmation of the other prefixes also covers them.
pub(super) fn widest(prefixes: &[impl AsRef<[u8]>]) -> Vec<&[u8]> {
    let is_system = |it: &[u8]| it.starts_with(SYSTEM);
    let mut widest: Vec<_> = prefixes.iter().map(AsRef::as_ref).collect();
    widest.sort_by_key(|it| (!is_system(it), *it));
    widest.dedup_by(|it, former| it.starts_with(former) && is_system(it) == is_system(former));
    widest
}

/// The message with which a SUB socket subscribes to a prefix.
pub(super) fn subscribe_message(prefix: &[u8]) -> Frames {
    Frames::new([&[1], prefix].concat())
}

/// The message with which a SUB socket unsubscribes from a prefix.
pub(super) fn unsubscribe_message(prefix: &[u8]) -> Frames {
    Frames::new([&[0], prefix].concat())
}

/// The messages that unsubscribe from a topic and subscribe again, so that the node sends its
/// notice anew.
pub(super) fn resubscribe_messages(topic: &[u8]) -> [Frames; 2] {
    [unsubscribe_message(topic), subscribe_message(topic)]
}
