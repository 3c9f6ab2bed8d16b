//! Avoids sending an edge the last values that it already has.
//!
//! The edge divides its values into buckets, and sends a checksum of each. The hub reads its own
//! values once to compute the same checksums, which is called a *survey*. Where they match, the hub
//! knows that the edge has the same values. For the other buckets, the edge sends a hash of each
//! value. The edge's subscription then reads the hub's values again, and skips those whose hashes
//! match the edge's. So a value that changes between the two reads is still sent.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_zmtp::frames::{Span, WIDEST};

use crate::edges::Broken;
use crate::edges::context::{Context, Owner, spans};
use crate::edges::interest::Subscriber;
use crate::edges::stream::{PIECE_BYTES, Stream};
use crate::edges::terms::HubRules;
use crate::mesh::Time;
use crate::names::{deletes, name_of};
use crate::wire::edges::comparison::{Compare, Digest, Key, MAX_VALUES, Salt, bucket_of, sums};
use crate::wire::edges::{Frame, MAX_ITEMS};

/// The estimated memory for the hashes by which the hub remembers that an edge has one value.
const VALUE_BYTES: usize = 24;

/// While the hub compares its values with an edge's, it yields to other work after reading this
/// many bytes. Back-pressure would not stop it, because equal values are not sent. Each message
/// counts [`MESSAGE_BYTES`] extra.
const TURN_BYTES: usize = 8 << 20;
const MESSAGE_BYTES: usize = 256;

/// The hashes of the last values that an edge already has, so that the hub need not send them.
///
/// Invariant: only the messages with which a topic begins in a new subscription are skipped. Before
/// any later message of that topic, the edge is told that its value was current.
#[derive(Debug, Default)]
pub(super) struct Known {
    salt: Salt,
    values: BTreeMap<Key, (Digest, State)>,
    survey: Option<Survey>,
    /// When the hub last read values to compare them.
    turn_at: Time,
    /// How many bytes it has read at that same instant. This limits the work that is done without
    /// yielding.
    turn_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Unseen,
    Skipped,
    Sent,
}

#[derive(Debug)]
struct Survey {
    subscriber: Subscriber,
    sums: Vec<Digest>,
    /// The hub stops reading its values for the checksums when it has found more than this many. It
    /// then has so many more values than the edge that hardly any checksum would match.
    max_values: usize,
}

impl Known {
    pub(super) fn is_comparing(&self) -> bool {
        self.survey.is_some() || !self.values.is_empty()
    }

    pub(super) fn is_surveying(&self) -> bool {
        self.survey.is_some()
    }

    /// The topics that the edge has a value of, among those that are being compared.
    pub(super) fn keys(&self) -> impl Iterator<Item = Key> {
        self.values.keys().copied()
    }

    pub(super) fn memory(&self) -> usize {
        VALUE_BYTES * self.values.len()
    }

    pub(super) fn has_turn(&self, now: Time) -> bool {
        self.turn_at != now || self.turn_bytes < TURN_BYTES
    }

    /// Finds the messages in `chunk`, and counts that work against the current turn.
    pub(super) fn read(&mut self, chunk: &[u8], now: Time) -> Result<Vec<Span>, Broken> {
        let all = spans(chunk, WIDEST)?;
        if self.turn_at != now {
            self.turn_at = now;
            self.turn_bytes = 0;
        }
        self.turn_bytes += chunk.len() + MESSAGE_BYTES * all.len();
        Ok(all)
    }

    /// Handles the edge's step in a comparison of last values: its checksums, or a list of the
    /// values that it has. A step out of order is a protocol error.
    pub(super) fn handle(
        &mut self,
        context: &mut Context<'_>,
        owner: &Owner,
        step: Compare,
    ) -> Result<(), Broken> {
        match step {
            Compare::Sums {
                salt,
                prefixes,
                count,
                sums,
            } if !self.is_comparing() && !sums.is_empty() => {
                self.salt = salt;
                let survey = self.survey.insert(Survey {
                    subscriber: Subscriber::open(context, owner),
                    sums,
                    max_values: 2 * MAX_VALUES.min(count as usize),
                });
                survey.subscriber.change(context, &prefixes, Vec::new())
            }
            Compare::Known(salt, values)
                if self.survey.is_none() && self.values.len() + values.len() <= MAX_VALUES =>
            {
                self.salt = salt;
                let values = values.into_iter();
                self.values
                    .extend(values.map(|(key, digest)| (key, (digest, State::Unseen))));
                Ok(())
            }
            _ => Err(Broken),
        }
    }

    /// Reads more of the hub's last values, to compare them with the checksums that the edge has
    /// sent. When all are read, tells the edge which checksums differ from the hub's.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        rules: &HubRules,
    ) -> Result<(), Broken> {
        while self.has_turn(context.now)
            && let Some(survey) = &mut self.survey
            && let Some(frame) = survey.subscriber.take(context, PIECE_BYTES)
        {
            let max_values = survey.max_values;
            if let Frame::Messages(chunk) = &frame {
                for span in self.read(chunk, context.now)? {
                    let key = self.salt.hash(name_of(&span, chunk));
                    if deletes(&span, chunk) {
                        self.values.remove(&key);
                    } else if rules.keep_of(span.topic(chunk)) > 0 {
                        let digest = self.salt.hash(&chunk[span.range()]);
                        self.values.insert(key, (digest, State::Unseen));
                    }
                }
            }
            if self.values.len() > max_values || matches!(frame, Frame::Subscribed(_)) {
                self.report_differences(context, stream);
            }
        }
        Ok(())
    }

    fn report_differences(&mut self, context: &mut Context<'_>, stream: &mut Stream) {
        let survey = self.survey.take().expect("it has ended");
        context.close(survey.subscriber.client());
        let at_edge = &survey.sums;
        let buckets = survey.sums.len();
        let at_hub = sums(
            self.values.iter().map(|(key, (digest, _))| (*key, *digest)),
            buckets,
        );
        let is_equal = |bucket: usize| at_hub[bucket] == at_edge[bucket];
        self.values
            .retain(|key, _| is_equal(bucket_of(*key, buckets)));
        let differing = (0..buckets)
            .filter(|it| !is_equal(*it))
            .map(|it| it as u16)
            .collect();
        stream.send(&Frame::Compare(Compare::Differing(differing)));
    }

    /// Removes the values that the edge already has from a chunk of messages.
    pub(super) fn filter(
        &mut self,
        chunk: &Bytes,
        stream: &mut Stream,
        now: Time,
    ) -> Result<Bytes, Broken> {
        if self.values.is_empty() || self.survey.is_some() {
            return Ok(chunk.clone());
        }

        let mut crossing = Vec::new();
        let name = |span: &Span| name_of(span, chunk);
        for run in self.read(chunk, now)?.chunk_by(|a, b| name(a) == name(b)) {
            let key = self.salt.hash(name(&run[0]));
            let mut first = 0;
            match self.values.get_mut(&key) {
                Some((digest, state @ State::Unseen)) => {
                    let is_known = |it: &Span| self.salt.hash(&chunk[it.range()]) == *digest;
                    let known = run.iter().rposition(is_known);
                    if known == Some(run.len() - 1) {
                        *state = State::Skipped;
                        continue;
                    }
                    // Send the topic's history from the last message that the edge already has. The
                    // edge recognises that message, and publishes only those after it.
                    *state = State::Sent;
                    first = known.unwrap_or(0);
                }
                Some((_, State::Skipped)) => {
                    self.values.remove(&key);
                    // The topic's earlier value was skipped because the edge has it. Say so before
                    // the new messages. This may overtake other topics in `chunk`, which is
                    // harmless.
                    stream.send(&Frame::Compare(Compare::Unchanged(key)));
                }
                Some((_, State::Sent)) | None => {}
            }

            let end = run[run.len() - 1].range().end;
            crossing.extend_from_slice(&chunk[run[first].range().start..end]);
        }

        Ok(crossing.into())
    }

    /// Ends the comparison of last values. Tells the edge which of the edge's values are different
    /// or missing at the hub.
    pub(super) fn finish(&mut self, stream: &mut Stream) {
        let changed = std::mem::take(&mut self.values)
            .into_iter()
            .filter(|(_, (_, state))| *state != State::Skipped);
        for part in changed
            .map(|(key, _)| key)
            .collect::<Vec<_>>()
            .chunks(MAX_ITEMS)
        {
            stream.send(&Frame::Compare(Compare::Changed(part.to_vec())));
        }
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        if let Some(survey) = self.survey {
            context.close(survey.subscriber.client());
        }
    }
}
