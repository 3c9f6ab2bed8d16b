"""Publishing without an ack, from the caller's thread."""

import atexit
import threading
import time
from collections import deque
from multiprocessing.util import Finalize
from weakref import WeakSet

import zmq

from . import sockets
from .connection import POLL_SECONDS, RETRY_SECONDS, Connection, Options, State, unflushed
from .frames import Frames
from .nodes import Nodes, Turns
from .process import PerProcess
from .sockets import Socket

# A look at the connection costs more than a message, so a burst has only one in this time.
CHECK_SECONDS = 0.001
FLUSH_SECONDS = 10.0
OPTIONS: Options = {zmq.XPUB_NODROP: 1}


class Publisher:
    """An XPUB socket at one node at a time. It accepts messages only while that node subscribes."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes, self._turns = nodes, Turns(nodes)
        self._lock = threading.RLock()
        self._connection: Connection | None = None
        self._subscribed: Socket | None = None
        self._check_at = 0.0
        self._is_sending = self._should_disconnect = False
        # Messages of signal handlers that have interrupted another message.
        self._deferred: deque[Frames] = deque()

    def send(self, message: Frames) -> bool:
        """Returns false while there is no connection, or no room in it."""
        with self._lock:
            if self._is_sending:
                self._deferred.append(message)
                return True
            try:
                self._is_sending = True
                if (now := time.monotonic()) >= self._check_at:
                    self._check(now)
                socket = self._subscribed
                is_sent = socket is not None and sockets.send(socket, message)
                while self._deferred and socket and sockets.send(socket, self._deferred[0]):
                    self._deferred.popleft()
            except BaseException:
                # After a KeyboardInterrupt, the next message would continue the unfinished one.
                self._linger()
                raise
            finally:
                self._is_sending = False
        if self._should_disconnect:
            self.disconnect()
        return is_sent

    def disconnect(self) -> Connection | None:
        """Returns the connection, which may still be writing. A running `send` does it instead."""
        self._should_disconnect = True
        if not self._lock.acquire(blocking=False):
            return None
        try:
            return None if self._is_sending else self._linger()
        finally:
            self._lock.release()

    def _linger(self) -> Connection | None:
        connection, self._connection, self._subscribed = self._connection, None, None
        self._should_disconnect = False
        if connection:
            connection.linger(FLUSH_SECONDS)
        return connection

    def _check(self, now: float) -> None:
        self._check_at = now + CHECK_SECONDS
        if not (connection := self._connection):
            _publishers.get().add(self)
            if self._turns.must_wait():
                return
            if endpoint := self._turns.next():
                self._connection = Connection(self._nodes, endpoint, zmq.XPUB, OPTIONS)
            else:
                self._check_at = now + RETRY_SECONDS
        elif connection.state() not in (State.DIALING, State.OPEN):
            self._connection = self._subscribed = None
            connection.close()
        elif not self._subscribed and sockets.is_readable(connection.socket):
            self._subscribed = connection.socket
            self._turns.restart()


def _flush() -> None:
    for publisher in list(_publishers.get()):
        publisher.disconnect()
    while unflushed():
        time.sleep(POLL_SECONDS)


def _flushed_at_exit() -> WeakSet[Publisher]:
    atexit.register(_flush)
    # The processes of multiprocessing skip `atexit`.
    Finalize(None, _flush, exitpriority=0)
    return WeakSet()


_publishers = PerProcess(_flushed_at_exit)
