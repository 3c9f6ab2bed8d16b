"""Messages that expect an answer: matches the answers by id, and resends."""

import asyncio
import enum
import time
from collections.abc import Callable

from . import errors
from .acked import AckedSends
from .channel import Channel
from .connection import Connection
from .errors import Busy, Error, NodeLost, Timeout
from .frames import ERROR, Frames
from .lanes import FIRST_PAUSE, MAX_PAUSE, Attempt, Lane
from .link import Link
from .loops import BATCH
from .nodes import Nodes
from .notices import NodeState, is_about_stop
from .sockets import ADDRESS_BYTES
from .status import Health

# Most answers arrive within this time, so only older attempts get a timer.
UNTIMED_SECONDS = 0.1
# A node accepts 100 gets of a client, and 1000 in all.
MAX_GETS = 32
# The unanswered pushes to one queue. A node refuses only more than these.
MAX_PUSHES, MAX_PUSH_BYTES = 4000, 2 << 20
# A node accepts 1000 reads of a client. The rest is for followers that begin or have just ended.
MAX_WAITING_READS = 900
# A node's `timeout` this close to the end of the caller's own timeout stands for that.
RACE_SECONDS = 0.005
READ, RESUME, WITHDRAW = b"$zmesh.read", b"$zmesh.resume", b"$zmesh.withdraw"
NO_REPLY = b"$zmesh.no-reply"


class Kind(enum.IntEnum):
    """Each kind has its own connection, since a node stops reading one that it throttles."""

    CALLS = enum.auto()
    ACKED = enum.auto()
    GETS = enum.auto()
    READS = enum.auto()


class Requests:
    """The messages of one kind in one event loop. Its first use determines the kind."""

    def __init__(
        self,
        nodes: Nodes,
        health: Health,
        name: bytes,
        on_state: Callable[[str | None], None] | None,
    ) -> None:
        self.loop = asyncio.get_running_loop()
        self.link = Link(nodes, health, self._receive, self._handle_change, name)
        self.kind: Kind | None = None
        self.acked: AckedSends | None = None
        self.waiting_reads = asyncio.Semaphore(MAX_WAITING_READS)
        self._nodes, self._on_state = nodes, on_state
        self._announced: str | None = None
        self._number = 0
        # The lane of each queue with attempts, and under `None` that of all other messages.
        self._lanes: dict[bytes | None, Lane] = {}
        self._waiting: dict[Lane, None] = {}
        self._open: dict[bytes, list[Attempt]] = {}
        self._untimed: dict[Attempt, None] = {}
        self._will_set_timers = self._will_flush = self._is_closed = False
        self._has_gets = self._has_calls = False

    def assign(self, kind: Kind) -> None:
        self.kind, self._has_gets, self._has_calls = kind, kind is Kind.GETS, kind is Kind.CALLS
        self.acked = AckedSends() if kind is Kind.ACKED else None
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
        acked, first, left = self.acked, self._number, seconds
        if acked:
            acked.open.add(first)
        try:
            while not self._is_closed:
                if not (lane := self._lanes.get(queue)):
                    lane = self._lanes[queue] = Lane(True, MAX_PUSHES, MAX_PUSH_BYTES, queue)
                self._number += 1
                ended: asyncio.Future[list[Frames] | Error] = self.loop.create_future()
                attempt = Attempt(ended, self._number, lane, message, last, for_old, until, seconds)
                self._untimed[attempt] = None
                if left < UNTIMED_SECONDS or not self._will_set_timers:
                    self._plan_timers(left)
                try:
                    channel = self.link.current
                    has_room = channel and not lane.waiting and lane.has_room(channel)
                    if not (has_room and channel and self._send(attempt, channel, left)):
                        lane.waiting[attempt] = self._waiting[lane] = None
                    outcome = await ended
                except asyncio.CancelledError:
                    self._withdraw(attempt)
                    raise
                finally:
                    self._forget(attempt)
                if not isinstance(outcome, Error):
                    return outcome
                if type(outcome) not in retry_on or time.monotonic() + pause >= until:
                    raise outcome
                await asyncio.sleep(pause)
                pause, left = min(2 * pause, MAX_PAUSE), until - time.monotonic()
            raise Error("the client is closed")
        except asyncio.CancelledError:
            if acked and not self._is_closed:
                acked.note_cancelled()
            raise
        finally:
            if acked:
                acked.open.discard(first)

    def trouble(self) -> str | None:
        """What is known about the cause of missing answers."""
        is_full = any(it.is_full for it in list(self._lanes.values()))
        return self.link.trouble() or ("a queue is full: see `zmesh queues`" if is_full else None)

    def close(self, flush: bool = False) -> list[Connection]:
        self._is_closed = True
        if not self.loop.is_closed():
            for lane in self._lanes.values():
                for attempt in [*lane.waiting, *lane.open]:
                    attempt.fail(Error("the client is closed"))
        return self.link.close(flush)

    def _send(self, attempt: Attempt, channel: Channel, left: float) -> bool:
        """Returns whether the attempt need not wait any longer. `left` is its caller's time."""
        message, lane, limits = attempt.message, attempt.lane, channel.limits
        if left <= 0 and self._has_calls:
            self._expire(attempt)
            return True
        if channel.is_old and attempt.for_old:
            if isinstance(attempt.for_old, Error):
                attempt.fail(attempt.for_old)
                return True
            message = attempt.for_old
        if self._has_gets:
            # A value does not name its get. So a get has a proxy address, which answers repeat.
            attempt.id = _address(attempt)
            message = [attempt.id, *message]
        is_large = attempt.size + ADDRESS_BYTES > limits.safe_size or len(message) >= limits.frames
        if is_large and (error := limits.excess(message)):
            attempt.fail(error)
            return True
        if lane.refused_at:
            self._resume(lane)
        if self._has_calls and channel.has_deadlines:
            # A withdrawal names the proxy address. A request at the limits does without one.
            addressed = [_address(attempt), *message]
            fits = not (is_large and limits.excess(addressed))
            if not channel.send_request(addressed if fits else message, left):
                return False
        elif not channel.send(message):
            return False
        lane.note_sent(attempt, channel)
        self._open.setdefault(attempt.id, []).append(attempt)
        return True

    def _withdraw(self, attempt: Attempt) -> None:
        if self._has_calls and attempt.channel and attempt.channel.has_deadlines:
            attempt.channel.send([_address(attempt), WITHDRAW])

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
            left = attempt.until - time.monotonic()
            if not (attempt.ended.done() or self._send(attempt, channel, left)):
                return
            del lane.waiting[attempt]
        self._flush_soon()

    def _plan_timers(self, left: float) -> None:
        if left < UNTIMED_SECONDS:
            self._set_timers()
        else:
            self._will_set_timers = True
            self.loop.call_later(UNTIMED_SECONDS, self._set_timers)

    def _set_timers(self) -> None:
        now, self._will_set_timers = time.monotonic(), False
        for attempt in self._untimed:
            attempt.timer = self.loop.call_later(attempt.until - now, self._expire, attempt)
        self._untimed.clear()

    def _expire(self, attempt: Attempt) -> None:
        text = f"no answer from {', '.join(self._nodes.addresses)} within {attempt.seconds} s"
        if trouble := self.link.trouble():
            text += f": {trouble}"
        elif attempt.lane.is_full:
            text += ": the queue is full, see `zmesh queues`"
        elif attempt.lane.queue:
            text += ": see `zmesh queues` whether the queue is full"
        attempt.fail(self.link.key_error() or Timeout(text))

    def _has_timed_out(self, attempt: Attempt, code: bytes) -> bool:
        """A node with `deadlines` also ends a call at its timeout, and can be the first."""
        is_timeout = self._has_calls and code == b"timeout"
        return is_timeout and time.monotonic() >= attempt.until - RACE_SECONDS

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
                self._expire(attempt)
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
                if message[0] == NO_REPLY and self._has_timed_out(attempt, message[2]):
                    self._expire(attempt)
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
            # That takes reads back.
            attempts = [it for it in attempts if it.channel is channel]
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
            elif self._has_timed_out(attempt, error[1]):
                self._expire(attempt)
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


def _address(attempt: Attempt) -> bytes:
    return (attempt.number & 0xFFFF_FFFF).to_bytes(ADDRESS_BYTES, "big")
