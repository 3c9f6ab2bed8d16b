"""A DEALER connection in an event loop, which knows the state of its node."""

import asyncio
import contextvars
import math
import time
from collections.abc import Callable

import zmq

from . import sockets
from .connection import RETRY_SECONDS, Connection, State
from .frames import Frames
from .limits import Limits, receive_first
from .loops import BATCH, SLICE_SECONDS
from .notices import ANSWER_SECONDS, ASK, NOTICE, NodeState

Receiver = Callable[["Channel", Frames], None]

TIMEOUT = b"$zmesh.timeout"
# A caller that waits for more than a year has no limit.
MAX_TIMEOUT_SECONDS = 366 * 86_400


class Channel:
    """Calls `receive` with each message, and `changed` after each change of `state`."""

    def __init__(
        self, connection: Connection, receive: Receiver, changed: Callable[[Channel], None]
    ) -> None:
        self.connection, self.endpoint = connection, connection.endpoint
        self.state, self.limits = NodeState.UNKNOWN, Limits()
        self.is_open = self.is_old = self.has_deadlines = self.has_serial = False
        # What the node was last told about the timeout of requests, in hundredths of a second.
        self._timeout: int | None = None
        self._next_message = sockets.receive
        self._socket, self._receive, self._changed = connection.socket, receive, changed
        self._deadline = time.monotonic() + ANSWER_SECONDS
        self._will_read = self._is_detached = False
        # What is sent while a read is due. Each single message would wake the thread of libzmq.
        self._batch: list[Frames] = []
        self._write_at = self._ask_at = 0.0
        # Callbacks must not inherit the context variables of whoever has just sent.
        self._loop, self._context = asyncio.get_running_loop(), contextvars.copy_context()
        self._timer = self._loop.call_soon(self._check)
        self._loop.add_reader(connection.monitor.fileno(), self._check)
        self._loop.add_reader(self._socket.fileno(), self._handle_signal)
        sockets.send(self._socket, [ASK])

    def send(self, frames: Frames) -> bool:
        """Returns whether the connection was still open."""
        if not self.is_open:
            return False
        if self._will_read:
            self._batch.append(frames)
            if time.monotonic() >= self._write_at:
                self._write()
            return True
        # The socket accepts messages also after a loss.
        if time.monotonic() >= self._write_at and self._is_lost():
            return False
        is_sent = sockets.send(self._socket, frames)
        # Sending can consume the signal of an incoming message.
        if sockets.is_readable(self._socket):
            self._read_soon()
        return is_sent

    def send_request(self, frames: Frames, seconds: float) -> bool:
        """For a node with `deadlines`. Proxy addresses are then removed from all answers."""
        timeout = math.ceil(seconds * 100) if seconds < MAX_TIMEOUT_SECONDS else 0
        if timeout != self._timeout:
            self._timeout, self._next_message = timeout, sockets.receive_without_address
            if not self.send([TIMEOUT, b"%d0" % timeout if timeout else b""]):
                return False
        return self.send(frames)

    def has_ended(self) -> bool:
        """Asks libzmq at most once in a time slice, because each job calls this."""
        if self.is_open and (now := time.monotonic()) >= self._ask_at:
            if self._is_lost():
                return True
            self._ask_at = now + SLICE_SECONDS
        return not self.is_open

    def close(self, linger_seconds: float = 0) -> None:
        if self._is_detached:
            return
        self._detach()
        if linger_seconds:
            self.connection.linger(linger_seconds)
        else:
            self.connection.close()

    def _is_lost(self) -> bool:
        """Finds a loss that a blocked loop has not seen yet."""
        if self.connection.state() is not State.LOST:
            return False
        self._timer.cancel()
        self._timer = self._loop.call_soon(self._check, context=self._context)
        return True

    def _detach(self) -> None:
        self._timer.cancel()
        self._write()
        self.is_open, self._is_detached = False, True
        if not self._loop.is_closed():
            self._loop.remove_reader(self.connection.monitor.fileno())
            self._loop.remove_reader(self._socket.fileno())

    def _check(self) -> None:
        self._timer.cancel()
        if self.connection.state() not in (State.DIALING, State.OPEN):
            self._end()
        elif self.is_open:
            return
        elif sockets.is_readable(self._socket):
            answer, self.limits, features = receive_first(self._socket)
            self.has_deadlines, self.has_serial = "deadlines" in features, "serial" in features
            state = self.state.after(answer)
            self.is_open, self.is_old = True, state is NodeState.OLD
            self._read_soon()
            self._set(NodeState.GONE if state is NodeState.UNKNOWN else state)
        elif time.monotonic() >= self._deadline:
            self._end()
        else:
            self._timer = self._loop.call_later(RETRY_SECONDS, self._check)

    def _end(self) -> None:
        was_open, messages = self.is_open, []
        self._detach()
        while was_open and sockets.is_readable(self._socket):
            messages.append(self._next_message(self._socket))
        self.connection.close()
        self._dispatch(messages)
        self._set(NodeState.GONE)

    def _set(self, state: NodeState) -> None:
        if state is not self.state:
            self.state = state
            self._changed(self)

    def _handle_signal(self) -> None:
        if not self.is_open:
            self._check()
        elif not self._will_read:
            self._read()

    def _read_soon(self) -> None:
        self._will_read = True
        self._loop.call_soon(self._read, context=self._context)

    def _read(self) -> None:
        self._will_read = False
        if not self.is_open:
            return
        socket, receive = self._socket, self._next_message
        messages: list[Frames] = []
        self._write()
        try:
            # Asking costs less than one exception, but more than a receive.
            while len(messages) < BATCH and (len(messages) > 1 or sockets.is_readable(socket)):
                messages.append(receive(socket))
        except zmq.Again:
            pass
        self._dispatch(messages)
        # The tasks that these messages wake run first, so what they send goes out together.
        if len(messages) > 1 and not self._will_read:
            self._read_soon()

    def _dispatch(self, messages: list[Frames]) -> None:
        for message in messages:
            if message[0] == NOTICE:
                self._set(self.state.after(message))
            else:
                self._receive(self, message)

    def _write(self) -> None:
        batch, self._batch = self._batch, []
        self._write_at = time.monotonic() + SLICE_SECONDS
        for frames in batch:
            sockets.send(self._socket, frames)
