"""Messages that expect an answer: matches the answers by id, and resends."""

import asyncio
import sys
import time
from collections import OrderedDict
from collections.abc import Callable

from . import errors
from .connection import Connection
from .errors import Error, Timeout
from .frames import ERROR, Frames
from .link import BATCH, Link
from .loops import Loop
from .nodes import Nodes

FIRST_PAUSE = 0.05
MAX_PAUSE = 1.0
# Most answers arrive within this time, so only older attempts get a timer.
UNTIMED_SECONDS = 0.1


class Attempt:
    """Collects the answers to one message, up to the verb `last`. Without it, there is only one."""

    def __init__(self, loop: Loop, id: bytes, message: Frames, last: bytes | None) -> None:
        self.id, self.message = id, message
        self.ended: asyncio.Future[list[Frames] | Error] = loop.create_future()
        self.is_sent = False
        self.timer: asyncio.TimerHandle | None = None
        self._last = last
        self._answers: list[Frames] = []

    def receive(self, answer: Frames | Error) -> None:
        if self.ended.done():
            return
        if isinstance(answer, Error):
            return self.ended.set_result(answer)
        self._answers.append(answer)
        if self._last in (None, answer[0]):
            self.ended.set_result(self._answers)


class Requests:
    """The requests of one event loop. Each attempt is unsent or open, and they go out in order."""

    max_open = sys.maxsize

    def __init__(
        self, nodes: Nodes, name: bytes | None, on_state: Callable[[str | None], None] | None
    ) -> None:
        self.loop = asyncio.get_running_loop()
        self.link = Link(nodes, self._receive, self._dialed, name)
        self._nodes, self._on_state = nodes, on_state
        self._unsent: OrderedDict[Attempt, None] = OrderedDict()
        self._open: dict[bytes, list[Attempt]] = {}
        # The deadline and the timeout of each attempt without a timer.
        self._untimed: dict[Attempt, tuple[float, float]] = {}
        self._will_set_timers = self._is_closed = False

    async def ask(
        self,
        message: Frames,
        seconds: float,
        retry_on: tuple[type[Error], ...],
        last: bytes | None = None,
    ) -> list[Frames]:
        """Sends a message whose second frame is its id, and returns the answers."""
        until, pause = time.monotonic() + seconds, FIRST_PAUSE
        while not self._is_closed:
            attempt = self._attempt(message, last)
            self._limit(attempt, until, seconds)
            try:
                if self._unsent or not self._send(attempt):
                    self._unsent[attempt] = None
                outcome = await attempt.ended
            finally:
                self._forget(attempt)
            if not isinstance(outcome, Error):
                return outcome
            if type(outcome) not in retry_on or time.monotonic() + pause >= until:
                raise outcome
            await asyncio.sleep(pause)
            pause = min(2 * pause, MAX_PAUSE)
        raise Error("the client is closed")

    def close(self, flush: bool = False) -> Connection | None:
        self._is_closed = True
        if not self.loop.is_closed():
            for attempt in [*self._unsent, *self._sent()]:
                attempt.receive(Error("the client is closed"))
        return self.link.close(flush)

    def _attempt(self, message: Frames, last: bytes | None) -> Attempt:
        return Attempt(self.loop, message[1], message, last)

    def _take_id(self, answer: Frames) -> bytes:
        return answer[3 if answer[0] == ERROR else 1]

    def _sent(self) -> list[Attempt]:
        return [attempt for same in self._open.values() for attempt in same]

    def _send(self, attempt: Attempt) -> bool:
        if len(self._open) < self.max_open and self.link.send(attempt.message):
            attempt.is_sent = True
            self._open.setdefault(attempt.id, []).append(attempt)
        return attempt.is_sent

    def _send_unsent(self, count: int) -> bool:
        """Returns whether more could be sent."""
        for _ in range(count):
            attempt = next(iter(self._unsent), None)
            if not attempt or not (attempt.ended.done() or self._send(attempt)):
                return False
            del self._unsent[attempt]
        return True

    def _flush(self) -> None:
        if self._send_unsent(BATCH):
            self.loop.call_soon(self._flush)

    def _limit(self, attempt: Attempt, until: float, seconds: float) -> None:
        self._untimed[attempt] = until, seconds
        if until - time.monotonic() < UNTIMED_SECONDS:
            self._set_timers()
        elif not self._will_set_timers:
            self._will_set_timers = True
            self.loop.call_later(UNTIMED_SECONDS, self._set_timers)

    def _set_timers(self) -> None:
        now, self._will_set_timers = time.monotonic(), False
        for attempt, (until, seconds) in self._untimed.items():
            attempt.timer = self.loop.call_later(until - now, self._expire, attempt, seconds)
        self._untimed.clear()

    def _forget(self, attempt: Attempt) -> None:
        if attempt.timer:
            attempt.timer.cancel()
        else:
            del self._untimed[attempt]
        if attempt.is_sent:
            self._open[attempt.id].remove(attempt)
            if not self._open[attempt.id]:
                del self._open[attempt.id]
        else:
            self._unsent.pop(attempt, None)
        if self._unsent:
            self._send_unsent(1)

    def _expire(self, attempt: Attempt, seconds: float) -> None:
        nodes = ", ".join(self._nodes.addresses)
        remedy = "" if self.link.address else ": check the addresses and keys"
        timeout = Timeout(f"no answer from {nodes} within {seconds} s{remedy}")
        attempt.receive(self.link.refusals.error() or timeout)

    def _dialed(self) -> None:
        if self.link.address:
            self._announce()
            return self._flush()
        for attempt in self._unsent:
            if not (error := self.link.refusals.error()):
                break
            attempt.receive(error)

    def _announce(self) -> None:
        if self._on_state:
            self.loop.call_soon(self._on_state, self.link.address)

    def _receive(self, message: Frames | Error) -> None:
        if isinstance(message, Error):
            self._announce()
            attempts = self._sent()
        else:
            attempts = self._open.get(self._take_id(message), [])
            if message[0] == ERROR:
                message = errors.from_frames(message[1], message[2])
        for attempt in attempts:
            attempt.receive(message)


class Gets(Requests):
    """A value does not name its get. So each get has a proxy address, which its answers repeat."""

    # A node accepts 100 gets of a client, and 1000 in all.
    max_open = 32
    _number = 0

    def _attempt(self, message: Frames, last: bytes | None) -> Attempt:
        self._number = (self._number + 1) % 2**32
        address = self._number.to_bytes(5, "big")
        return Attempt(self.loop, address, [address, *message], last)

    def _take_id(self, answer: Frames) -> bytes:
        return answer.pop(0)
