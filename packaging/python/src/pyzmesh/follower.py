"""Followers: the messages of one topic after a cursor."""

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, NamedTuple

from .errors import PASSING, Error, Timeout
from .frames import Frames, readable
from .loops import SLICE_SECONDS, soon
from .requests import READ, Kind
from .session import Session

log = logging.getLogger("pyzmesh")

OLDEST, NOW = "", "now"
# A node answers each read within 10 s.
READ_SECONDS = 15.0


class Entry(NamedTuple):
    """A message as `[topic, frames…]`, and the cursor with which `follow` resumes after it.

    `message` is `None` for a gap: messages may be missing here. All stored messages follow, also
    those that the follower has had before.
    """

    message: Frames | None
    cursor: str


class Pages:
    """The unread entries of a follower. One task at a time adds a page, and only if none is left.

    The task outlasts a receiver that gives up, so short timeouts do not pile up reads at the node.
    """

    def __init__(
        self, session: Callable[[], Session], has_ended: Callable[[], bool], topic: bytes
    ) -> None:
        self._session, self._has_client_ended, self._topic = session, has_ended, topic
        self._entries: deque[Entry] = deque()
        # The cursors before and after the entries.
        self._start = self._end = OLDEST
        self._reading: asyncio.Task[Error | None] | None = None
        self._is_closed = self._is_stalled = False

    @property
    def cursor(self) -> str:
        # Another thread adds the entries before it moves the end.
        end = self._end
        return self._start if self._entries else end

    @property
    def is_closed(self) -> bool:
        return self._is_closed or self._has_client_ended()

    async def open(self, after: str, seconds: float) -> None:
        if self._topic.endswith((b".", b"*")):
            log.warning("%r is followed as one topic, not as a prefix", readable(self._topic))
        self._end = after
        if after in (OLDEST, NOW):
            await self._read(seconds)

    def take(self) -> Entry | None:
        if self._is_closed:
            return None
        try:
            entry = self._entries.popleft()
        except IndexError:
            return None
        self._start = entry.cursor
        return entry

    async def wait(self, seconds: float) -> None:
        """Returns when there is an entry, or the follower is closed."""
        loop, until = asyncio.get_running_loop(), time.monotonic() + seconds
        while not (self._entries or self.is_closed):
            reading = self._reading
            if not reading or reading.get_loop() is not loop:
                self._reading = loop.create_task(self._read_in_turn())
                # Another thread may have closed the follower without seeing this task.
                continue
            left = max(0, until - time.monotonic())
            await asyncio.wait([reading], timeout=left if left < math.inf else None)
            if not reading.done():
                raise Timeout(f"no message has arrived within {seconds} s")
            if self._reading is reading:
                self._reading = None
            if not (self.is_closed or reading.cancelled()) and (error := reading.result()):
                raise error

    def close(self) -> None:
        self._is_closed = True
        if (reading := self._reading) and not reading.get_loop().is_closed():
            soon(reading.get_loop(), reading.cancel)

    async def _read_in_turn(self) -> Error | None:
        """Returns an error that will not pass."""
        try:
            async with self._session().requests(Kind.READS).waiting_reads:
                await self._read(READ_SECONDS)
        except Error as error:
            if type(error) not in PASSING:
                return error
            if not self._is_stalled:
                log.warning("the follower of %r keeps trying: %s", readable(self._topic), error)
            self._is_stalled = True
        return None

    async def _read(self, seconds: float) -> None:
        session, cursor = self._session(), self._end
        message = [READ, session.new_id(), self._topic, cursor.encode()]
        [answer] = await session.requests(Kind.READS).ask(message, seconds, PASSING)
        # The task of another loop may have taken over.
        if self._end == cursor:
            self._start, self._is_stalled = cursor, False
            self._entries.extend(list(_entries(answer)))
            self._end = answer[3].decode()


class Follower:
    """Yields an `Entry` for each message and each gap, until it or its client is closed."""

    def __init__(self, pages: Pages) -> None:
        self._pages, self._yield_at = pages, 0.0

    @property
    def cursor(self) -> str:
        """The position after the last received entry, or the start before the first entry."""
        return self._pages.cursor

    async def receive(self, timeout: float | None = None) -> Entry:
        """Returns the next entry. A timeout or a cancellation loses none."""
        try:
            return await self.__anext__(math.inf if timeout is None else timeout)
        except StopAsyncIteration:
            raise Error("the follower is closed") from None

    def close(self) -> None:
        self._pages.close()

    async def __aenter__(self) -> Follower:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def __aiter__(self) -> Follower:
        return self

    async def __anext__(self, seconds: float = math.inf) -> Entry:
        if time.monotonic() >= self._yield_at:
            await asyncio.sleep(0)
            self._yield_at = time.monotonic() + SLICE_SECONDS
        while not (entry := self._pages.take()):
            if self._pages.is_closed:
                raise StopAsyncIteration
            await self._pages.wait(seconds)
        return entry


class BlockingFollower:
    """Like `Follower`, but it blocks. It keeps its client open."""

    def __init__(self, pages: Pages, run: Callable[[Coroutine[Any, Any, None]], None]) -> None:
        self._pages, self._run = pages, run

    @property
    def cursor(self) -> str:
        """The position after the last received entry, or the start before the first entry."""
        return self._pages.cursor

    def receive(self, timeout: float | None = None) -> Entry:
        """Returns the next entry. A timeout loses none."""
        try:
            return self.__next__(math.inf if timeout is None else timeout)
        except StopIteration:
            raise Error("the follower is closed") from None

    def close(self) -> None:
        """Ends the iteration. Other threads and signal handlers can call it."""
        self._pages.close()

    def __enter__(self) -> BlockingFollower:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> BlockingFollower:
        return self

    def __next__(self, seconds: float = math.inf) -> Entry:
        while not (entry := self._pages.take()):
            if self._pages.is_closed:
                raise StopIteration
            self._run(self._pages.wait(seconds))
        return entry


def _entries(answer: Frames) -> Iterator[Entry]:
    if answer[2] != b"ok":
        yield Entry(None, answer[3].decode())
    start = 4
    while start < len(answer):
        end = start + 2 + int(answer[start + 1])
        yield Entry(answer[start + 2 : end], answer[start].decode())
        start = end
