"""A worker's registration at its current node, and its end at the former ones."""

import time
from collections.abc import Callable

from .channel import Channel
from .frames import Frames

SYNC, SYNCED = b"$zmesh.sync", b"$zmesh.synced"
# An edge without its uplink never answers a sync.
SYNC_SECONDS = 5.0


class Registration:
    """After its end at a node, jobs can arrive from there until that node has answered a sync."""

    def __init__(
        self,
        join: bytes,
        leave: bytes,
        subjects: list[Frames],
        options: Callable[[Channel], Frames] = lambda _: [],
    ) -> None:
        self._join, self._leave, self._subjects, self._options = join, leave, subjects, options
        self._credits: dict[Channel, int] = {}
        self._sync_deadlines: dict[Channel, float] = {}

    def credit(self, channel: Channel | None) -> int:
        return self._credits.get(channel, 0) if channel else 0

    def renew(self, channel: Channel, credit: int) -> None:
        self._credits[channel] = credit
        for subject in self._subjects:
            channel.send([self._join, *subject, b"%d" % credit, *self._options(channel)])

    def end(self, channel: Channel, has_node_ended_it: bool) -> None:
        if not self._credits.pop(channel, 0):
            return
        for subject in [] if has_node_ended_it else self._subjects:
            channel.send([self._leave, *subject])
        if channel.send([SYNC, b"end"]):
            self._sync_deadlines[channel] = time.monotonic() + SYNC_SECONDS

    def prolong(self, channel: Channel) -> None:
        """A job from there still runs. Requests that wait for its credit come before the answer."""
        if channel in self._sync_deadlines:
            self._sync_deadlines[channel] = time.monotonic() + SYNC_SECONDS

    def note_synced(self, channel: Channel) -> None:
        self._sync_deadlines.pop(channel, None)

    def forget(self, channel: Channel) -> None:
        self._credits.pop(channel, None)
        self.note_synced(channel)

    def is_ending(self, channel: Channel) -> bool:
        return time.monotonic() < self._sync_deadlines.get(channel, 0)
