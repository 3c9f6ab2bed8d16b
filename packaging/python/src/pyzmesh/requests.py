"""Messages that expect an answer: matches the answers by id, and resends."""

import asyncio
import enum
import time
from collections.abc import Callable

from . import errors
from .channel import Channel
from .connection import Connection
from .errors import Busy, Error, NodeLost, Timeout
from .frames import ERROR, Frames
from .lanes import FIRST_PAUSE, MAX_PAUSE, Attempt, Lane
from .link import Link
from .loops import BATCH
from .nodes import Nodes
from .notices import NodeState, is_about_stop

# Most answers arrive within this time, so only older attempts get a timer.
UNTIMED_SECONDS = 0.1
# A node accepts 100 gets of a client, and 1000 in all.
MAX_GETS = 32
# The unanswered pushes to one queue. A node refuses only more than these.
MAX_PUSHES, MAX_PUSH_BYTES = 4000, 2 << 20
# A node accepts 1000 reads of a client. The rest is for followers that begin or have just ended.
MAX_WAITING_READS = 900
READ, RESUME = b"$zmesh.read", b"$zmesh.resume"


class Kind(enum.IntEnum):
    """Each kind has its own connection, since a node stops reading one that it throttles."""

    CALLS = enum.auto()
    ACKED = enum.auto()
    GETS = enum.auto()
    READS = enum.auto()


class Requests:
    """The messages of one kind in one event loop. Its first use determines the kind."""

    def __init__(
        self, nodes: Nodes, name: bytes, on_state: Callable[[str | None], None] | None
    ) -> None:
        self.loop = asyncio.get_running_loop()
        self.link = Link(nodes, self._receive, self._handle_change, name)
        self.kind: Kind | None = None
        self.waiting_reads = asyncio.Semaphore(MAX_WAITING_READS)
        self._nodes, self._on_state = nodes, on_state
        self._announced: str | None = None
        self._number = 0
        # The lane of each queue with attempts, and under `None` that of all other messages.
        self._lanes: dict[bytes | None, Lane] = {}
        self._waiting: dict[Lane, None] = {}
        self._open: dict[bytes, list[Attempt]] = {}
        # The deadline and the timeout of each attempt without a timer.
        self._untimed: dict[Attempt, tuple[float, float]] = {}
        self._will_set_timers = self._will_flush = self._is_closed = self._has_gets = False

    def assign(self, kind: Kind) -> None:
        self.kind, self._has_gets = kind, kind is Kind.GETS
        self._lanes[None] = Lane(False, MAX_GETS) if self._has_gets else Lane(kind is Kind.ACKED)

    async def ask(
        self,
        message: Frames,
        seconds: float,
        retry_on: tuple[type[Error], ...],
        last: bytes | None = None,
        queue: bytes | None = None,
        for_old: Frames | Error | None = None,
    ) -> list[Frames]:
        """Sends a message whose second frame is its id, and returns the answers.

        `queue` is that of a push. `for_old` replaces a message that an old node does not know.
        """
        until, pause = time.monotonic() + seconds, FIRST_PAUSE
        while not self._is_closed:
            if not (lane := self._lanes.get(queue)):
                lane = self._lanes[queue] = Lane(True, MAX_PUSHES, MAX_PUSH_BYTES, queue)
            self._number += 1
            attempt = Attempt(self.loop.create_future(), self._number, lane, message, last, for_old)
            self._limit(attempt, until, seconds)
            try:
                channel = self.link.current
                has_room = channel and not lane.waiting and lane.has_room(channel)
                if not (has_room and channel and self._send(attempt, channel)):
                    lane.waiting[attempt] = self._waiting[lane] = None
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

    def close(self, flush: bool = False) -> list[Connection]:
        self._is_closed = True
        if not self.loop.is_closed():
            for lane in self._lanes.values():
                for attempt in [*lane.waiting, *lane.open]:
                    attempt.fail(Error("the client is closed"))
        return self.link.close(flush)

    def _send(self, attempt: Attempt, channel: Channel) -> bool:
        """Returns whether the attempt need not wait any longer."""
        message, lane, limits = attempt.message, attempt.lane, channel.limits
        if channel.is_old and attempt.for_old:
            if isinstance(attempt.for_old, Error):
                attempt.fail(attempt.for_old)
                return True
            message = attempt.for_old
        if self._has_gets:
            # A value does not name its get. So a get has a proxy address, which answers repeat.
            attempt.id = (attempt.number % 2**32).to_bytes(5, "big")
            message = [attempt.id, *message]
        is_large = attempt.size > limits.safe_size or len(message) > limits.frames
        if is_large and (error := limits.excess(message)):
            attempt.fail(error)
            return True
        if lane.refused_at:
            self._resume(lane)
        if not channel.send(message):
            return False
        lane.note_sent(attempt, channel)
        self._open.setdefault(attempt.id, []).append(attempt)
        return True

    def _resume(self, lane: Lane) -> None:
        if lane.refused_at and lane.queue:
            lane.refused_at.send([RESUME, lane.queue])
        lane.refused_at = None

    def _flush_soon(self) -> None:
        if not (self._will_flush or self._is_closed or self.loop.is_closed()):
            self._will_flush = True
            self.loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._will_flush = False
        if channel := self.link.current:
            for lane in list(self._waiting):
                self._flush_lane(lane, channel)
        if self.link.retired:
            used = {it.channel for same in self._open.values() for it in same}
            for channel in [it for it in self.link.retired if it not in used]:
                self.link.release(channel)

    def _flush_lane(self, lane: Lane, channel: Channel) -> None:
        for _ in range(BATCH):
            if not lane.waiting:
                del self._waiting[lane]
                return
            if not lane.has_room(channel):
                return
            attempt = next(iter(lane.waiting))
            if not (attempt.ended.done() or self._send(attempt, channel)):
                return
            del lane.waiting[attempt]
        self._flush_soon()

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

    def _expire(self, attempt: Attempt, seconds: float) -> None:
        text = f"no answer from {', '.join(self._nodes.addresses)} within {seconds} s"
        if not self.link.current:
            attempt.fail(self.link.key_error() or Timeout(f"{text}: check the addresses and keys"))
        elif attempt.lane.queue:
            attempt.fail(Timeout(f"{text}: see `zmesh queues` whether the queue is full"))
        else:
            attempt.fail(Timeout(text))

    def _forget(self, attempt: Attempt) -> None:
        if attempt.timer:
            attempt.timer.cancel()
        else:
            del self._untimed[attempt]
        if attempt.channel:
            self._unlist(attempt)
        lane = attempt.lane
        lane.remove(attempt)
        if lane.queue is not None and not (lane.open or lane.waiting):
            self._drop(lane)
        if self._waiting or self.link.retired:
            self._flush_soon()

    def _drop(self, lane: Lane) -> None:
        if self._lanes.get(lane.queue) is lane:
            del self._lanes[lane.queue]
        self._waiting.pop(lane, None)
        if lane.refused_at:
            lane.end_pause()
            self._resume(lane)

    def _unlist(self, attempt: Attempt) -> None:
        same = self._open[attempt.id]
        same.remove(attempt)
        if not same:
            del self._open[attempt.id]

    def _take_back(self, attempt: Attempt) -> None:
        """The attempt was not executed, or is safe to repeat. It waits again in its place."""
        if not attempt.ended.done():
            self._unlist(attempt)
            attempt.lane.take_back(attempt)
            self._waiting[attempt.lane] = None
            self._flush_soon()

    def _handle_change(self) -> None:
        for channel in self.link.retired:
            has_ended = channel.state in (NodeState.CLOSED, NodeState.GONE, NodeState.UNREACHABLE)
            # A read that waits for news would only delay a leaving node.
            if has_ended or self.kind is Kind.READS:
                self._vacate(channel)
        if self.link.key_error():
            for attempt in [it for lane in self._waiting for it in lane.waiting]:
                self._expire(attempt, 0)
        if self._on_state and (address := self.link.address) != self._announced:
            self._announced = address
            self.loop.call_soon(self._on_state, address)
        self._flush_soon()

    def _vacate(self, channel: Channel) -> None:
        for attempt in [it for same in self._open.values() for it in same if it.channel is channel]:
            if self.kind is not Kind.CALLS or channel.state is NodeState.CLOSED:
                self._take_back(attempt)
            elif channel.state is NodeState.GONE:
                attempt.fail(NodeLost(f"lost the connection to {channel.endpoint.address}"))

    def _receive(self, channel: Channel, message: Frames) -> None:
        id = message.pop(0) if self._has_gets else message[3 if message[0] == ERROR else 1]
        if not (attempts := self._open.get(id)):
            if message[0] == ERROR and message[2].startswith(READ + b" is not a command"):
                self._leave_old_node(channel)
            return
        if message[0] == ERROR:
            return self._refuse(channel, [it for it in attempts if it.channel is channel], message)
        for attempt in attempts:
            if attempt.channel is channel:
                attempt.receive(message)

    def _leave_old_node(self, channel: Channel) -> None:
        """A node that does not know reads cannot name their ids either."""
        if channel is self.link.current:
            text = "the node is too old for following: upgrade all nodes to 0.2.2 or later"
            for attempt in self._lanes[None].open:
                attempt.fail(Busy(text))
            self.link.abandon(channel)

    def _refuse(self, channel: Channel, attempts: list[Attempt], error: Frames) -> None:
        if is_about_stop(error):
            self.link.abandon(channel)
        is_busy = error[1] == b"busy"
        if is_busy and error[4:5] == [b"full"]:
            # Of several pushes with one id, the node has taken the earlier ones.
            for attempt in attempts[-1:]:
                self._take_back(attempt)
                self._hold(attempt.lane, channel)
            return
        for attempt in attempts:
            if is_busy and channel is not self.link.current:
                self._take_back(attempt)
            elif error[1] == b"timeout" and attempt.lane.queue:
                self.loop.call_later(FIRST_PAUSE, self._repeat, attempt, channel)
            else:
                attempt.fail(errors.from_frames(error[1], error[2]))

    def _hold(self, lane: Lane, channel: Channel) -> None:
        if seconds := lane.note_full(channel):
            lane.pause = self.loop.call_later(seconds, self._end_pause, lane)

    def _end_pause(self, lane: Lane) -> None:
        lane.end_pause()
        self._flush_soon()

    def _repeat(self, attempt: Attempt, channel: Channel) -> None:
        """The node still has this push, so it keeps its place, and asks for the ack again."""
        if attempt.channel is channel and not (
            channel is self.link.current and channel.send(attempt.message)
        ):
            self._take_back(attempt)
