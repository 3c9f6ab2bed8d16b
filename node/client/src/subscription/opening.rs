//! The ways to subscribe, and what each asks of the nodes.

use std::time::Duration;

use super::feed::Feed;
use super::terms::Terms;
use super::{CURRENT, DENIED, DROPPED, Kind, MAX_PREFIX_BYTES, READY, Subscription, TERM, Watcher};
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
        self.subscribe_as(Kind::Subscriber, prefix.as_ref()).await
    }

    /// Like [`Self::subscribe`], but returns the last values, a mark, and then each change.
    /// After a reconnect or a takeover, it returns what has changed meanwhile, also deletions.
    pub async fn watch(&self, prefix: impl AsRef<[u8]>) -> Result<Watcher> {
        let subscription = self.subscribe_as(Kind::Watcher, prefix.as_ref()).await;
        subscription.map(Watcher)
    }

    /// Shares the messages of a prefix with the other members of a group, without acks: messages
    /// that a member has not read are lost when it is dropped. [`Subscription::drain`] reads them,
    /// and [`Self::work`] loses none.
    pub async fn subscribe_group(
        &self,
        prefix: impl AsRef<[u8]>,
        group: impl AsRef<[u8]>,
    ) -> Result<Subscription> {
        let feed = Feed::member(prefix.as_ref(), group.as_ref());
        let terms = Terms::new([Link::open(self.dialer("DEALER"), feed)]);
        let mut member = self.subscription(Kind::Member, terms, &[prefix.as_ref()]);
        member.ready(self.timeout).await?;
        Ok(member)
    }

    /// Subscribes like a SUB socket at one node at a time, so a failover loses messages. It does
    /// not wait, and passes on system topics such as `$zmesh.ready`.
    pub fn subscribe_raw(
        &self,
        prefixes: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Subscription> {
        let prefixes = Vec::from_iter(prefixes);
        let prefixes = Vec::from_iter(prefixes.iter().map(AsRef::as_ref));
        let terms = open(vec![self.dialer("SUB")], &prefixes)?;
        Ok(self.subscription(Kind::Raw, terms, &prefixes))
    }

    /// Like [`Self::subscribe_raw`] with the topics `$zmesh.denied`, `$zmesh.dropped` and
    /// `$zmesh.ready`, but at all nodes if the client may have a name. No edge waits for it.
    #[doc(hidden)]
    pub async fn subscribe_all(&self, prefixes: &[&[u8]]) -> Result<Subscription> {
        let (dialers, name) = (self.dialer("SUB").each().await, self.subscriber_name());
        if dialers.len() > 1 {
            // Nodes of 0.2.0 report only the denials before the name.
            let topics = [&[CASUAL, DENIED, DROPPED], prefixes, &[&name, TERM, READY]].concat();
            let mut all = self.subscription(Kind::Raw, open(dialers, &topics)?, prefixes);
            all.name = Some(name);
            // Other errors come again with the first read.
            if !(all.ready(NAME_TIMEOUT).await).is_err_and(|_| all.is_name_denied) {
                all.is_ready = true;
                return Ok(all);
            }
        }
        self.subscribe_raw([&[CASUAL, DENIED, DROPPED, READY], prefixes].concat())
    }

    async fn subscribe_as(&self, kind: Kind, prefix: &[u8]) -> Result<Subscription> {
        let (dialers, name) = (self.dialer("SUB").each().await, self.subscriber_name());
        let topics = [CURRENT, DENIED, READY, DROPPED, prefix];
        let topics = &topics[usize::from(kind != Kind::Watcher)..];
        if dialers.len() > 1 {
            let terms = open(dialers, &[&[&name, TERM], topics].concat())?;
            let mut all = self.subscription(kind, terms, &[prefix]);
            all.name = Some(name);
            let ready = all.ready(self.timeout).await;
            // A program that lists one address needs no permission for its name.
            if !all.is_name_denied || self.session.nodes.count() > 1 {
                return ready.map(|()| all);
            }
        }
        let terms = open(vec![self.dialer("SUB")], topics)?;
        let mut one = self.subscription(kind, terms, &[prefix]);
        one.ready(self.timeout).await?;
        Ok(one)
    }

    fn subscription(&self, kind: Kind, terms: Terms, prefixes: &[&[u8]]) -> Subscription {
        Subscription::new(kind, terms, prefixes, self.session.new_id())
    }

    fn subscriber_name(&self) -> Vec<u8> {
        let session = &self.session;
        format!("$zmesh.client.{}.{:032x}", session.name, session.new_id()).into()
    }
}

fn open(dialers: Vec<Dialer>, prefixes: &[&[u8]]) -> Result<Terms> {
    if prefixes.iter().any(|it| it.len() > MAX_PREFIX_BYTES) {
        return Err(ErrorKind::BadRequest.because("a prefix has at most 4096 bytes"));
    }
    let greeting = Vec::from_iter(prefixes.iter().map(|it| subscription(it, true)));
    let open = |dialer| Link::open(dialer, Feed::subscriber(&greeting));
    Ok(Terms::new(dialers.into_iter().map(open)))
}

/// The message that subscribes to a prefix, or cancels that.
pub(super) fn subscription(prefix: &[u8], subscribes: bool) -> Frames {
    Frames::new([&[u8::from(subscribes)], prefix].concat())
}
