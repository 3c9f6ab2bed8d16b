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

log = logging.getLogger("pyzmesh")

FLUSH_SECONDS = 2.0
# Nobody waits for a connection that is left behind, so a large reply on a slow line gets longer.
MOVE_FLUSH_SECONDS = 10.0
# A silent node delays the next one only this long. At first, the order of the list counts more.
FIRST_STAGGER_SECONDS, STAGGER_SECONDS = 1.0, 0.25


class Link:
    """New work belongs on `current`. Former channels are `retired` until the owner releases them.

    It calls `changed` when these or their states change, and when it has tried all nodes in vain.
    It searches exactly while `current` is not ready. Until `close`, its loop holds it by a reader
    or a timer. It has no task, so it is freed with a loop that is dropped.
    """

    def __init__(
        self,
        nodes: Nodes,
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
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.Handle | None = self._loop.call_soon(self._dial)

    @property
    def address(self) -> str | None:
        current = self.current
        return current.endpoint.address if current else None

    def key_error(self) -> Error | None:
        return None if self.current else self._refusals.error()

    def abandon(self, channel: Channel) -> None:
        """The node refuses new work, because it is about to stop or is too old."""
        if channel is self.current:
            channel.state = NodeState.LEAVING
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
        self.retired += filter(None, [self.current])
        self.current = None
        for channel in self.retired.copy():
            self.release(channel, flush)
        return self._lingering

    def _handle_state(self, channel: Channel) -> None:
        if channel is self.current:
            if channel.state is not NodeState.READY:
                log.info("the node at %s is %s", self.address, channel.state.name.lower())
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
        if fallback and self.current:
            fallback.close()
        elif fallback:
            self._use(fallback)
        elif not self.current and self._failed >= self._dialing.keys():
            self._warn(str(self._refusals.error() or self._nodes.silence()))
        is_settled = self.current and self.current.state is NodeState.UNREACHABLE
        self._dial_after(SEARCH_SECONDS if is_settled else RETRY_SECONDS)
        self._changed()

    def _warn(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            log.warning("%s", text)
