//! A watcher of a library, which reconciles its values with the snapshots of its nodes. The oracle
//! compares the values with which it ends to those of the mesh.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::subscriber::REPORTS;
use super::subscription::{Item, Source, Subscription};
use super::{Context, Part};
use crate::oracle::{self, Change};
use crate::sim::network::HostId;
use crate::sim::patterns::values::KEPT;
use crate::sim::watch::Watch;

const CURRENT: &str = "$zmesh.current";

/// After so many marks `complete` in a row, no other node delivers.
const MARKS_ALONE: u32 = 3;

/// How far the current source has come with a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Unsure,
    Asked,
    Begun,
    Reconciled,
}

struct Value {
    change: Change,
    /// Whether it has arrived since the last snapshot began.
    is_confirmed: bool,
}

pub(super) struct Watcher {
    subscription: Subscription,
    values: BTreeMap<String, Value>,
    source: Option<Source>,
    phase: Phase,
    marks: u32,
}

impl Watcher {
    pub(super) fn new(hosts: &[HostId], name: &str) -> Self {
        let topics = [&[CURRENT], &REPORTS[..], &[KEPT]].concat();
        Self {
            subscription: Subscription::new(hosts, name, &topics),
            values: BTreeMap::new(),
            source: None,
            phase: Phase::Unsure,
            marks: 0,
        }
    }

    fn take(&mut self, source: Source, frames: &[Bytes], watch: &Watch) -> Option<()> {
        if self.source.replace(source) != Some(source) {
            self.phase = Phase::Unsure;
            self.marks = 0;
        }

        if frames[0] == CURRENT {
            watch.trace(|| format!("{:?} gets the mark {:?}", source.client, frames[1]));
            self.take_mark(source, frames.get(1)?);
        } else if REPORTS.iter().all(|it| frames[0] != it) {
            let change = watch.change_of(frames)?;
            watch.trace(|| format!("{:?} gets {change:?}", source.client));
            let value = Value {
                change,
                is_confirmed: true,
            };
            self.values.insert(value.change.topic.clone(), value);
        }
        Some(())
    }

    fn take_mark(&mut self, source: Source, word: &[u8]) {
        match word {
            b"begin" => {
                self.phase = Phase::Begun;
                (self.values.values_mut()).for_each(|it| it.is_confirmed = false);
            }
            b"complete" => {
                self.marks += 1;
                if self.marks >= MARKS_ALONE || !self.subscription.is_named() {
                    self.reconcile(source);
                }
            }
            b"no-rule" => self.phase = Phase::Unsure,
            _ => {}
        }
    }

    /// Deletes the topics that a complete snapshot lacks, or asks for one.
    fn reconcile(&mut self, source: Source) {
        match self.phase {
            Phase::Begun => {
                self.values.retain(|_, it| it.is_confirmed);
                self.phase = Phase::Reconciled;
            }
            Phase::Unsure => {
                self.subscription.renew(source.client, CURRENT);
                self.phase = Phase::Asked;
            }
            Phase::Asked | Phase::Reconciled => {}
        }
    }
}

impl Part for Watcher {
    fn run(&mut self, context: &mut Context<'_, '_>) {
        for item in self.subscription.poll(context) {
            if let Item::Message(source, frames) = item {
                let taken = self.take(source, &frames, context.outside.watch);
                context.expect(taken, source.client, &frames);
            }
        }
    }

    fn finish(&mut self, context: &mut Context<'_, '_>) {
        if !self.subscription.is_connected() {
            return;
        }
        let changes = std::mem::take(&mut self.values).into_values();
        let changes = changes.map(|it| it.change).filter(|it| it.value.is_some());
        context
            .outside
            .watch
            .history
            .watchers
            .push(oracle::Watcher {
                node: self.source.map_or(0, |it| it.client.0.0),
                prefix: KEPT.into(),
                changes: changes.collect(),
                ..oracle::Watcher::default()
            });
    }
}
