//! How far a named client has received each stream, and which of that is new to its other nodes. A
//! stream is a series of messages that one origin numbers together.

use std::collections::{BTreeMap, HashMap};

use foldhash::fast::FixedState;

use crate::wire::pubsub::{OriginStream, Position};

/// How far a named client has received each stream: a series of messages that one origin numbers.
#[derive(Debug, Default)]
pub(crate) struct Positions {
    /// For each stream: how far the client has received it, and the value of `version` when that
    /// entry was last scheduled to be reported to the client's other nodes.
    positions: HashMap<OriginStream, (Position, u64), FixedState>,
    by_version: BTreeMap<u64, OriginStream>,
    version: u64,
}

impl Positions {
    pub(crate) fn get(&self, stream: OriginStream) -> Position {
        let known = self.positions.get(&stream);
        known.map_or(Position::default(), |(position, _)| *position)
    }

    /// Records that the client has received `stream` up to `position`. If that is an advance, it
    /// will be reported to the client's other nodes.
    pub(crate) fn confirm(&mut self, stream: OriginStream, position: Position) {
        let (known, changed_in) = self.positions.entry(stream).or_default();
        if *known < position {
            self.by_version.remove(changed_in);
            self.version += 1;
            *known = position;
            *changed_in = self.version;
            self.by_version.insert(self.version, stream);
        }
    }

    /// Records another node's report that the client has received `stream` up to `position`.
    pub(crate) fn learn(&mut self, stream: OriginStream, position: Position) {
        match self.positions.get_mut(&stream) {
            // Advance the position without raising `version`, so that this node does not pass the
            // change on. The reporting node tells the client's other nodes itself.
            Some((known, _)) => *known = position.max(*known),
            None => self.confirm(stream, position),
        }
    }

    /// Lists how far the client has received each stream whose entry has changed since `version` of
    /// this table, for up to `limit` streams. Also returns the version to pass next time.
    pub(crate) fn changed_since(
        &self,
        version: u64,
        limit: usize,
    ) -> (Vec<(OriginStream, Position)>, u64) {
        let changes: Vec<_> = self.by_version.range(version + 1..).take(limit).collect();
        let last = match changes.last() {
            Some((last, _)) if changes.len() == limit => **last,
            // All changes are listed, so return the table's current version. The version of the
            // last listed change can be lower, if a stream that changed later has been removed.
            _ => self.version,
        };
        let positions = changes
            .iter()
            .map(|(_, stream)| (**stream, self.get(**stream)));
        (positions.collect(), last)
    }

    /// A counter that rises with each change that the client's other nodes must be told about.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn forget(&mut self, stream: OriginStream) {
        if let Some((_, version)) = self.positions.remove(&stream) {
            self.by_version.remove(&version);
        }
    }

    /// Forgets the streams for which `is_needed` returns `false`.
    pub(crate) fn retain(&mut self, is_needed: impl Fn(OriginStream) -> bool) {
        self.positions.retain(|stream, _| is_needed(*stream));
        self.by_version.retain(|_, stream| is_needed(*stream));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::Instance;
    use crate::wire::{MessageSeq, StreamId};

    const STREAM: OriginStream = (Instance(1), StreamId::new(7));

    #[test]
    fn forgotten_positions_are_not_reported() {
        let mut positions = Positions::default();
        let position = Position {
            last: MessageSeq::FIRST,
            messages: 1,
        };
        let gone = (Instance(2), StreamId::new(7));
        positions.confirm(STREAM, position);
        positions.confirm(gone, position);
        positions.retain(|it| it != gone);
        assert_eq!(
            positions.changed_since(0, 9),
            (vec![(STREAM, position)], positions.version())
        );
    }
}
