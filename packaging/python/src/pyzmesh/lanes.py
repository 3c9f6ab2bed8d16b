"""Messages that wait for an answer, and the order in which they may be sent."""

import asyncio
import operator
import sys
from collections import OrderedDict

from .channel import Channel
from .errors import Error
from .frames import Frames

FIRST_PAUSE, MAX_PAUSE = 0.05, 1.0


class Attempt:
    """Collects the answers to one message, up to the verb `last`. Without it, there is only one."""

    __slots__ = (
        "answers",
        "channel",
        "ended",
        "for_old",
        "id",
        "lane",
        "last",
        "message",
        "number",
        "seconds",
        "size",
        "timer",
        "until",
    )

    def __init__(
        self,
        ended: asyncio.Future[list[Frames] | Error],
        number: int,
        lane: Lane,
        message: Frames,
        last: bytes | None,
        for_old: Frames | Error | None,
        until: float,
        seconds: float,
    ) -> None:
        self.ended, self.number, self.lane = ended, number, lane
        self.id, self.message, self.size = message[1], message, sum(map(len, message))
        self.last, self.for_old = last, for_old
        # When its caller stops waiting, and the timeout that this results from.
        self.until, self.seconds = until, seconds
        # Set while it is open.
        self.channel: Channel | None = None
        self.timer: asyncio.TimerHandle | None = None
        self.answers: list[Frames] = []

    def receive(self, answer: Frames) -> None:
        if not self.ended.done():
            self.answers.append(answer)
            if self.last in (None, answer[0]):
                self.ended.set_result(self.answers)

    def fail(self, error: Error) -> None:
        if not self.ended.done():
            self.ended.set_result(error)


class Lane:
    """Attempts that share a window. Each is `waiting` or `open`, and they go out by their numbers.

    In an ordered lane, none overtakes an earlier one that is refused, or open at another node.
    """

    def __init__(
        self,
        is_ordered: bool,
        max_count: int = sys.maxsize,
        max_size: int = sys.maxsize,
        queue: bytes | None = None,
    ) -> None:
        self.queue = queue
        self.waiting: OrderedDict[Attempt, None] = OrderedDict()
        self.open: dict[Attempt, None] = {}
        # The channel on which the node refuses this queue until it is told to resume.
        self.refused_at: Channel | None = None
        # Whether the node has refused a push for lack of room, and has acked none since.
        self.is_full = False
        self.pause: asyncio.TimerHandle | None = None
        self._is_ordered, self._max_count, self._max_size = is_ordered, max_count, max_size
        self._window, self._size = max_count, 0
        self._pause_seconds = FIRST_PAUSE
        self._channel: Channel | None = None
        # The lowest number that has come back. The open attempts after it will follow.
        self._returned: int | None = None

    def has_room(self, channel: Channel) -> bool:
        if self._returned is not None and not self._restore_order(self._returned):
            return False
        if self.open and self._is_ordered and channel is not self._channel:
            return False
        return len(self.open) < self._window and self._size < self._max_size and not self.pause

    def note_sent(self, attempt: Attempt, channel: Channel) -> None:
        attempt.channel = self._channel = channel
        self.open[attempt] = None
        self._size += attempt.size

    def remove(self, attempt: Attempt) -> None:
        if not attempt.channel:
            self.waiting.pop(attempt, None)
            return
        attempt.channel = None
        del self.open[attempt]
        self._size -= attempt.size
        if self._window < self._max_count and attempt.answers:
            self._window += 1
            self.is_full = False
            self._pause_seconds = FIRST_PAUSE
            self.end_pause()

    def take_back(self, attempt: Attempt) -> None:
        attempt.answers.clear()
        self.remove(attempt)
        self.waiting[attempt] = None
        if self._returned is None or attempt.number < self._returned:
            self._returned = attempt.number

    def note_full(self, channel: Channel) -> float | None:
        """Shrinks the window to what the node has taken. Returns the length of a new pause."""
        self.refused_at, self._window = channel, max(1, len(self.open))
        self.is_full = True
        if self.pause:
            return None
        seconds, self._pause_seconds = self._pause_seconds, min(2 * self._pause_seconds, MAX_PAUSE)
        return seconds

    def end_pause(self) -> None:
        if self.pause:
            self.pause.cancel()
            self.pause = None

    def _restore_order(self, returned: int) -> bool:
        if self._is_ordered and self.open and next(reversed(self.open)).number > returned:
            return False
        self.waiting = OrderedDict.fromkeys(sorted(self.waiting, key=operator.attrgetter("number")))
        self._returned = None
        return True
