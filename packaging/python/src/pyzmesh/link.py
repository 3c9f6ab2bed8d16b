"""A DEALER connection to one node at a time. It moves to the next node when that one is lost."""

import asyncio
import contextvars
import logging
import time
from collections.abc import Callable

import zmq

from . import sockets
from .connection import POLL_SECONDS, RETRY_SECONDS, Connection, Options, State
from .errors import Error, NodeLost
from .frames import Frames
from .loops import SLICE_SECONDS
from .nodes import Nodes, Turns
from .refusals import Refusals

log = logging.getLogger("pyzmesh")

FLUSH_SECONDS = 2.0
# Other tasks run after this number of messages.
BATCH = 64


class Link:
    """Calls `receive` with each message, and with `NodeLost` when a connection ends.

    It calls `dialed` when it has connected, or has tried all nodes in vain. Until `close`, its loop
    holds it by a reader or a timer. It has no task, so it is freed with a loop that is dropped.
    """

    def __init__(
        self,
        nodes: Nodes,
        receive: Callable[[Frames | Error], None],
        dialed: Callable[[], None],
        name: bytes | None = None,
    ) -> None:
        self.address: str | None = None
        self.refusals = Refusals(nodes)
        self._nodes, self._receive, self._dialed = nodes, receive, dialed
        # A socket at its high-water mark cannot answer heartbeats. Credits limit what arrives.
        self._options: Options = {zmq.SNDHWM: 0, zmq.RCVHWM: 0}
        if name:
            self._options[zmq.ROUTING_ID] = name
        self._turns = Turns(nodes)
        self._warnings: set[str] = set()
        self._connection: Connection | None = None
        self._will_read = False
        # What is sent while a read is due. Each single message would wake the thread of libzmq.
        self._batch: list[Frames] = []
        self._write_at = 0.0
        self._loop, self._context = asyncio.get_running_loop(), contextvars.copy_context()
        self._timer = self._loop.call_soon(self._dial)

    def send(self, frames: Frames) -> bool:
        """Returns whether there was a connection."""
        if not (self.address and self._connection):
            return False
        socket = self._connection.socket
        if self._will_read:
            self._batch.append(frames)
            if time.monotonic() >= self._write_at:
                self._write(socket)
            return True
        is_sent = sockets.send(socket, frames)
        # Sending can consume the signal of an incoming message.
        if sockets.is_readable(socket):
            self._read_soon()
        return is_sent

    def close(self, flush: bool = False) -> Connection | None:
        """Returns the connection, which with `flush` may still be writing."""
        self.refusals.clear()
        connection = self._detach()
        if connection and flush:
            connection.linger(FLUSH_SECONDS)
        elif connection:
            connection.close()
        return connection

    def _detach(self) -> Connection | None:
        self._timer.cancel()
        connection, self._connection, self.address = self._connection, None, None
        if connection:
            self._write(connection.socket)
        if connection and not self._loop.is_closed():
            self._loop.remove_reader(connection.monitor.fileno())
            self._loop.remove_reader(connection.socket.fileno())
        return connection

    def _dial(self) -> None:
        if self._turns.must_wait():
            return self._dial_after(POLL_SECONDS)
        if not (endpoint := self._turns.next()):
            self._dial_after(RETRY_SECONDS)
            self._warn(str(self.refusals.error() or self._nodes.silence()))
            return self._dialed()
        try:
            connection = Connection(self._nodes, endpoint, zmq.DEALER, self._options)
        except Error as error:
            self._warn(str(error))
            return self._dial_after(0)
        self._connection = connection
        self._loop.add_reader(connection.monitor.fileno(), self._check, connection)
        self._check(connection)

    def _check(self, connection: Connection) -> None:
        self._timer.cancel()
        state = connection.state()
        if state is State.DIALING:
            self._timer = self._loop.call_later(RETRY_SECONDS, self._check, connection)
        elif state is not State.OPEN:
            self._end(connection, state)
        elif not self.address:
            self.address = connection.endpoint.address
            self._turns.restart()
            self.refusals.note_success(connection.endpoint)
            self._warnings.clear()
            self._loop.add_reader(connection.socket.fileno(), self._handle_signal)
            self._read_soon()
            self._dialed()

    def _end(self, connection: Connection, state: State) -> None:
        address = self.address
        self._detach()
        while address and sockets.is_readable(connection.socket):
            self._receive(sockets.receive(connection.socket))
        connection.close()
        if address:
            log.info("lost the connection to %s", address)
            self._timer = self._loop.call_soon(self._dial)
            self._receive(NodeLost(f"lost the connection to {address}"))
        else:
            self.refusals.note_failure(connection.endpoint, state is State.REFUSED)
            self._dial_after(0)

    def _dial_after(self, seconds: float) -> None:
        self._timer = self._loop.call_later(seconds, self._dial)

    def _warn(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            log.warning("%s", text)

    def _handle_signal(self) -> None:
        if not self._will_read:
            self._read()

    def _read_soon(self) -> None:
        self._will_read = True
        # A handler must not inherit the context variables of the one that has just replied.
        self._loop.call_soon(self._read, context=self._context)

    def _read(self) -> None:
        self._will_read = False
        if not (self.address and self._connection):
            return
        socket = self._connection.socket
        messages: list[Frames] = []
        self._write(socket)
        try:
            # Asking costs less than one exception, but more than a receive.
            while len(messages) < BATCH and (len(messages) > 1 or sockets.is_readable(socket)):
                messages.append(sockets.receive(socket))
        except zmq.Again:
            pass
        for message in messages:
            self._receive(message)
        # The tasks that these messages wake run first, so what they send goes out together.
        if len(messages) > 1 and not self._will_read:
            self._read_soon()

    def _write(self, socket: sockets.Socket) -> None:
        batch, self._batch = self._batch, []
        self._write_at = time.monotonic() + SLICE_SECONDS
        for frames in batch:
            sockets.send(socket, frames)
