"""Closes a connection so that the node confirms having read all of it.

libzmq tells only when it has written a message. But a node closes its side when it has read the end
of the stream. So this keeps a copy of the descriptor, ends the stream on it, and waits for that.
"""

import contextlib
import socket
import time

from .connection import Connection, State
from .process import when_dropped


class Closing:
    def __init__(self, connection: Connection, seconds: float) -> None:
        self.connection, self._deadline = connection, time.monotonic() + seconds
        self._is_read: bool | None = False
        self._has_ended_stream = False
        with contextlib.suppress(OSError):
            self._stream = socket.socket(fileno=socket.dup(connection.descriptor))
            self._release = when_dropped(self, self._stream.close)
            # libzmq reports a loss before it closes the descriptor, so this is still the same one.
            if connection.state() is State.OPEN:
                self._stream.setblocking(False)
                self._is_read = None
        connection.linger(seconds)

    def is_read(self) -> bool | None:
        """Whether the node has read everything, or `None` while that is open. Never waits."""
        if self._is_read is None:
            self._is_read = self._look()
            if self._is_read is not None:
                self._release()
        return self._is_read

    def _look(self) -> bool | None:
        if not self.connection.is_flushed():
            return None
        written_at = self.connection.flushed_at
        if self.connection.last_state is not State.OPEN or written_at >= self._deadline:
            return False
        try:
            if not self._has_ended_stream:
                self._has_ended_stream = True
                self._stream.shutdown(socket.SHUT_WR)
            # These are answers to heartbeats.
            while self._stream.recv(4096):
                pass
        except BlockingIOError:
            return None if time.monotonic() < self._deadline else False
        except OSError:
            return False
        return True
