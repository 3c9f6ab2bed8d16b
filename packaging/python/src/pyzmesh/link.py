"""Chooses the node for new work, and moves on when it leaves, is unreachable or is lost."""

import asyncio
import logging
from collections.abc import Callable

import zmq

from .addresses import Endpoint
from .channel import Channel, Receiver
from .connection import POLL_SECONDS, RETRY_SECONDS, Connection, Options, State
from .errors import Error
from .nodes import Nodes, Turns
from .notices import SEARCH_SECONDS, NodeState
from .refusals import Refusals
from .status import NOT_CONNECTED, ClientState, Health, Status

log = logging.getLogger("pyzmesh")

FLUSH_SECONDS = 2.0
# Nobody waits for a connection that is left behind, so a large reply on a slow line gets longer.
MOVE_FLUSH_SECONDS = 10.0
# A silent node delays the next one only this long. At first, the order of the list counts more.
FIRST_STAGGER_SECONDS, STAGGER_SECONDS = 1.0, 0.25
LEAVING = "the node at {} is about to stop, and no other is ready"
UNREACHABLE = (
    "the node at {} can ack nothing, as it is alone or its links fail: `zmesh check` tells why"
)


class Link:
    """New work belongs on `current`. Former channels are `retired` until the owner releases them.

    It calls `changed` when these or their states change, and when it has tried all nodes in vain.
    It searches exactly while `current` is not ready. Until `close`, its loop holds it by a reader
    or a timer. It has no task, so it is freed with a loop that is dropped.
    """

    def __init__(
        self,
        nodes: Nodes,
        health: Health,
        receive: Receiver,
        changed: Callable[[], None],
        name: bytes | None = None,
    ) -> None:
        self.current: Channel | None = None
        self.retired: list[Channel] = []
        self._refusals = Refusals(nodes)
        self._nodes, self._receive, self._changed = nodes, receive, changed
        # A socket at its high-water mark cannot answer heartbeats. Credits limit what arrives.
        self._options: Options = {zmq.SNDHWM: 0, zmq.RCVHWM: 0}
        if name:
            self._options[zmq.ROUTING_ID] = name
        self._turns, self._stagger = Turns(nodes), FIRST_STAGGER_SECONDS
        self._dialing: dict[Endpoint, Channel] = {}
        self._failed: set[Endpoint] = set()
        # A node that is not ready, which is used if this round finds no better one.
        self._fallback: Channel | None = None
        self._lingering: list[Connection] = []
        self._warnings: set[str] = set()
        self._health, self._report = health, health.new_report()
        # The channel that was current last, and whether a round has ended since it was ready.
        self._last: Channel | None = None
        self._has_searched = False
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.Handle | None = self._loop.call_soon(self._dial)

    @property
    def address(self) -> str | None:
        current = self.current
        return current.endpoint.address if current else None

    def key_error(self) -> Error | None:
        return None if self.current else self._refusals.error()

    def trouble(self) -> str | None:
        """Why an answer may be missing, unless the node is ready."""
        return None if (status := self._status()).ready else status.reason

    def abandon(self, channel: Channel) -> None:
        """The node refuses new work, because it is about to stop or is too old."""
        if channel is self.current:
            channel.state = NodeState.LEAVING
            self._report.is_orderly = True
            self._use(None)
            self._changed()

    def release(self, channel: Channel, flush: bool = False) -> None:
        self.retired.remove(channel)
        self._lingering = [it for it in self._lingering if not it.is_flushed()]
        if flush and channel.is_open:
            self._lingering.append(channel.connection)
        seconds = MOVE_FLUSH_SECONDS if self.current else FLUSH_SECONDS
        channel.close(seconds if flush else 0)

    def close(self, flush: bool = False) -> list[Connection]:
        """Returns the connections that may still be writing."""
        self._stop_search()
        self._report.status = NOT_CONNECTED
        self.retired += filter(None, [self.current])
        self.current = None
        for channel in self.retired.copy():
            self.release(channel, flush)
        return self._lingering

    def _handle_state(self, channel: Channel) -> None:
        if channel is self.current:
            log.debug("the node at %s is %s", self.address, channel.state.name.lower())
            self._report.is_orderly |= channel.state in (NodeState.LEAVING, NodeState.CLOSED)
            self._use(None if channel.state in (NodeState.CLOSED, NodeState.GONE) else channel)
        elif channel is self._fallback:
            self._fallback = None
            self._judge(channel)
        elif self._dialing.get(channel.endpoint) is channel:
            del self._dialing[channel.endpoint]
            self._dial_after(0)
            self._judge(channel)
        elif channel not in self.retired:
            return
        self._changed()

    def _judge(self, channel: Channel) -> None:
        if channel.state is NodeState.GONE:
            self._failed.add(channel.endpoint)
            is_refused = channel.connection.last_state is State.REFUSED
            self._refusals.note_failure(channel.endpoint, is_refused)
        else:
            self._refusals.note_success(channel.endpoint)
        if channel.state.is_ready:
            self._use(channel)
        elif channel.state.is_last_resort and not self._fallback:
            self._fallback = channel
        else:
            channel.close()

    def _use(self, channel: Channel | None) -> None:
        if self.current and self.current is not channel:
            self.retired.append(self.current)
        self.current = channel
        if channel:
            self._stagger = STAGGER_SECONDS
            self._warnings.clear()
        if channel and channel.state.is_ready:
            self._stop_search()
            self._turns.restart(channel.endpoint)
        elif not self._timer:
            self._dial_after(0)
        self._update_report()

    def _update_report(self) -> None:
        report, current, status = self._report, self.current, self._status()
        if current and status.ready:
            if report.status.ready and self._last and self._last is not current:
                former, new = self._last.endpoint.target, current.endpoint.target
                why = "is about to stop" if report.is_orderly else "has failed"
                self._health.note_move(report, f"the node at {former} {why}: moved to {new}")
            report.is_orderly = self._has_searched = False
        elif current and current.state is NodeState.LEAVING:
            report.is_orderly = True
        self._last = current or self._last
        # A readiness probe must not fail in the moment that it takes to move to another node.
        may_move = report.status.ready and not self._has_searched
        if status.ready or not (may_move and len(self._nodes.endpoints()) > 1):
            report.status = status
            self._health.update()

    def _status(self) -> Status:
        if current := self.current:
            if current.state is NodeState.LEAVING:
                return Status(ClientState.LEAVING, LEAVING.format(self.address))
            if current.state is NodeState.UNREACHABLE:
                return Status(ClientState.UNREACHABLE, UNREACHABLE.format(self.address))
            return Status(ClientState.READY, f"the node at {self.address} works")
        if error := self._refusals.error():
            return Status(ClientState.REFUSED, str(error))
        cause = None
        if self._last:
            fate = "has stopped" if self._report.is_orderly else "was lost"
            cause = f"the node at {self._last.endpoint.address} {fate}"
        return Status(ClientState.DISCONNECTED, self._nodes.silence(cause))

    def _stop_search(self) -> None:
        if self._timer:
            self._timer.cancel()
        for channel in filter(None, [*self._dialing.values(), self._fallback]):
            channel.close()
        self._timer = self._fallback = None
        self._dialing.clear()
        self._failed.clear()
        self._refusals.clear()

    def _dial_after(self, seconds: float) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = self._loop.call_later(seconds, self._dial)

    def _dial(self) -> None:
        if self._turns.must_wait():
            return self._dial_after(POLL_SECONDS)
        # The current address has its turn, too: behind a load balancer, it leads to another node.
        while endpoint := self._turns.next():
            if endpoint in self._dialing:
                continue
            try:
                connection = Connection(self._nodes, endpoint, zmq.DEALER, self._options)
            except Error as error:
                self._warn(str(error))
                continue
            self._dialing[endpoint] = Channel(connection, self._receive, self._handle_state)
            return self._dial_after(self._stagger)
        self._end_round()

    def _end_round(self) -> None:
        fallback, self._fallback = self._fallback, None
        self._has_searched = True
        if fallback and self.current:
            fallback.close()
        elif fallback:
            self._use(fallback)
        # A first handshake that is slow is no failure yet.
        if self._last or self._failed >= self._dialing.keys():
            self._update_report()
        is_settled = self.current and self.current.state is NodeState.UNREACHABLE
        self._dial_after(SEARCH_SECONDS if is_settled else RETRY_SECONDS)
        self._changed()

    def _warn(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            log.warning("%s", text)
