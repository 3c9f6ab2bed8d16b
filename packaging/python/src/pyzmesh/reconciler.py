"""Compares the snapshots of the nodes with what a watcher has passed on.

The program's state is right if one node has sent everything since the beginning of a complete
snapshot, and the topics that it has not named are deleted. Otherwise, the watcher asks again.
"""

from collections import deque
from enum import Enum

from .frames import Frames, readable
from .link import log
from .reader import READY

# Follows the first values of a watch. It is recognized by its identity.
CAUGHT_UP = [READY]
# After so many marks in a row, which come once a second, no other node delivers.
MARKS_ALONE = 3
# A watcher remembers so many topics beyond twice those of its last snapshot.
SPARE_TOPICS = 1_000_000

# While it is UNSURE, the current source has begun no snapshot.
Phase = Enum("Phase", "UNSURE ASKED BEGUN RECONCILED")


class Reconciler:
    """It remembers the values that the program has after `changes`."""

    def __init__(self, prefix: bytes, has_rivals: bool) -> None:
        self.changes: deque[Frames] = deque()
        self.is_caught_up = self._is_repeating = False
        self._prefix, self._has_rivals = prefix, has_rivals
        # The hash of each value, and the number of the last snapshot that has begun before it.
        self._topics: dict[bytes, tuple[int, int]] = {}
        self._snapshot = self._marks = self._reconciled_topics = 0
        self._phase, self._source = Phase.UNSURE, b""
        # Until it has caught up: the sources that have announced a snapshot, or have begun one.
        self._pending: set[bytes] = set()
        self._begun: set[bytes] = set()

    def handle_source(self, source: bytes) -> None:
        """The next messages are from another source."""
        self._source, self._phase, self._marks, self._is_repeating = source, Phase.UNSURE, 0, False

    def handle_message(self, message: Frames) -> bool:
        """Returns whether to ask for a snapshot."""
        # A message of one frame has its value after the first space.
        topic, *value = message = message if len(message) > 1 else message[0].split(b" ", 1)
        if not any(value):
            self._topics.pop(topic, None)
            self.changes.append([topic])
            return False
        digest, (known, snapshot) = hash(tuple(value)), self._topics.get(topic, (None, 0))
        has_room = len(self._topics) < 2 * self._reconciled_topics + SPARE_TOPICS
        if known != digest or not (self._is_repeating or snapshot < self._snapshot):
            self.changes.append(message)
        if has_room or known is not None or self._phase is not Phase.UNSURE:
            self._topics[topic] = digest, self._snapshot
        # Values can expire without a deletion. A snapshot shows which topics are left.
        return not has_room and self._ask_in(Phase.RECONCILED)

    def handle_ready(self, is_last: bool) -> None:
        """Nodes of 0.2.1 and earlier send no snapshots, so this ends their first values."""
        if self._source not in self._pending and is_last:
            self._catch_up()
        self._pending.discard(self._source)

    def handle_mark(self, word: bytes) -> bool:
        """Returns whether to ask for a snapshot."""
        first = [] if self.is_caught_up else [self._source]
        self._is_repeating = word == b"begin" and self._snapshot > 0
        if word == b"begin":
            self._phase, self._snapshot = Phase.BEGUN, self._snapshot + 1
            self._begun.update(first)
        elif word == b"pending":
            self._pending.update(first)
        elif word == b"no-rule":
            log.warning(
                "no topic with the prefix %r has `keep`, so its watcher gets no last values: "
                "correct the prefix, or add a [[topic]] rule without `feed`",
                readable(self._prefix),
            )
            self._phase = Phase.UNSURE
            self._catch_up()
        return word == b"complete" and self._handle_complete()

    def _handle_complete(self) -> bool:
        self._marks += 1
        is_alone = not self._has_rivals or self._marks >= MARKS_ALONE
        if self._phase is Phase.BEGUN and (is_alone or not self.is_caught_up):
            for topic in [it for it, (_, seen) in self._topics.items() if seen < self._snapshot]:
                self.handle_message([topic, b""])
            self._phase, self._reconciled_topics = Phase.RECONCILED, len(self._topics)
        if self._source in self._begun:
            self._catch_up()
        return is_alone and self._ask_in(Phase.UNSURE)

    def _ask_in(self, phase: Phase) -> bool:
        if asks := self._phase is phase:
            self._phase = Phase.ASKED
        return asks

    def _catch_up(self) -> None:
        if not self.is_caught_up:
            self.is_caught_up = True
            self.changes.append(CAUGHT_UP)
