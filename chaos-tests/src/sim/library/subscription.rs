//! A subscription of a library. With several nodes, it connects to all under one name, and reads
//! them in the order of their terms.

use std::collections::VecDeque;

use bytes::Bytes;

use super::Context;
use super::link::{Event, Link};
use super::pipe::Command;
use crate::sim::Time;
use crate::sim::network::HostId;
use crate::sim::watch::ClientAt;

const TERM: &str = "$zmesh.term";

/// How long later terms wait for a silent node that has not ended its own.
const SILENT_TERM: Time = Time::from_millis(750);

/// Where a message is from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Source {
    pub(super) client: ClientAt,
    term: u64,
}

/// What a subscription passes on.
pub(super) enum Item {
    Opened(ClientAt),
    Message(Source, Vec<Bytes>),
    Closed(ClientAt),
}

/// The connections to one address.
struct Feed {
    link: Link,
    /// The term that its node has begun and not ended.
    term: Option<u64>,
    /// Since when a later term has been waiting for that one.
    awaited_since: Option<Time>,
    unread: VecDeque<(Source, Vec<Bytes>)>,
}

pub(super) struct Subscription {
    feeds: Vec<Feed>,
    topics: Vec<String>,
    highest_term: u64,
}

impl Subscription {
    /// Subscribes to these topics, which include system topics.
    pub(super) fn new(hosts: &[HostId], name: &str, topics: &[&str]) -> Self {
        let feed = |host: &HostId| Feed {
            link: Link::new(Command::Sub, &[*host]),
            term: None,
            awaited_since: None,
            unread: VecDeque::new(),
        };
        let mut all = Vec::new();
        if hosts.len() > 1 {
            all.extend([format!("$zmesh.client.{name}"), TERM.into()]);
        }
        all.extend(topics.iter().map(|it| it.to_string()));
        Self {
            feeds: hosts.iter().map(feed).collect(),
            topics: all,
            highest_term: 0,
        }
    }

    pub(super) fn is_named(&self) -> bool {
        self.feeds.len() > 1
    }

    pub(super) fn poll(&mut self, context: &mut Context<'_, '_>) -> Vec<Item> {
        let mut items = Vec::new();
        for index in 0..self.feeds.len() {
            for event in self.feeds[index].link.poll(context) {
                items.extend(self.handle(index, event, context));
            }
            self.feeds[index].link.flush(context);
        }
        items.extend(std::iter::from_fn(|| self.next(context.outside.now)));
        items
    }

    fn handle(&mut self, feed: usize, event: Event, context: &mut Context<'_, '_>) -> Option<Item> {
        let feed = &mut self.feeds[feed];
        match event {
            Event::Connected(client) => {
                let connection = feed.link.connection(client)?;
                for topic in &self.topics {
                    context.outside.watch.counts.note_words(&[topic]);
                    connection.command(&Command::Subscribe(topic.clone().into()));
                }
                Some(Item::Opened(client))
            }
            Event::Lost(client, _) | Event::Retired(client, _) => {
                feed.term = None;
                Some(Item::Closed(client))
            }
            Event::Message(client, frames) if frames[0] == TERM => {
                feed.term = String::from_utf8_lossy(&frames[1]).parse().ok();
                feed.awaited_since = None;
                self.highest_term = self.highest_term.max(feed.term.unwrap_or(0));
                context.trace(|| format!("{client:?} has the term {:?}", feed.term));
                None
            }
            Event::Message(client, frames) => {
                let term = *feed.term.get_or_insert_with(|| {
                    self.highest_term += 1;
                    self.highest_term
                });
                feed.unread.push_back((Source { client, term }, frames));
                None
            }
        }
    }

    /// The next message of the lowest term, unless an earlier term may still go on.
    fn next(&mut self, now: Time) -> Option<Item> {
        let feeds = self.feeds.iter().enumerate();
        let heads = feeds.filter_map(|(index, it)| Some((it.unread.front()?.0.term, index)));
        let (term, index) = heads.min()?;

        for feed in &mut self.feeds {
            let is_earlier = feed.term.is_some_and(|it| it < term);
            if is_earlier && now < *feed.awaited_since.get_or_insert(now) + SILENT_TERM {
                return None;
            }
        }
        let (source, frames) = self.feeds[index].unread.pop_front()?;
        Some(Item::Message(source, frames))
    }

    /// Cancels a topic on a connection, and subscribes to it again.
    pub(super) fn renew(&mut self, client: ClientAt, topic: &'static str) {
        let mut links = self.feeds.iter_mut().map(|it| &mut it.link);
        if let Some(connection) = links.find_map(|it| it.connection(client)) {
            connection.command(&Command::Cancel(topic.into()));
            connection.command(&Command::Subscribe(topic.into()));
        }
    }

    /// Whether any of its nodes still answers. A connection to a lost host stays open for ever.
    pub(super) fn is_connected(&self) -> bool {
        let mut links = self.feeds.iter().map(|it| &it.link);
        links.any(|it| it.current().is_some() && !it.is_silent())
    }
}
