"""Publishing without an ack, from the caller's thread."""

import atexit
import math
import threading
import time
from collections import deque
from collections.abc import Callable
from multiprocessing.util import Finalize
from weakref import WeakSet

import zmq

from . import sockets
from .closing import Closing
from .connection import POLL_SECONDS, RETRY_SECONDS, Connection, Options, State, unflushed
from .errors import NodeLost
from .frames import Frames
from .limits import Limits, receive_first
from .nodes import Nodes
from .notices import ASK, NodeState, Observer, Search
from .process import PerProcess
from .sockets import Socket

# A look at the connection costs more than a message, so a burst has only one in this time.
CHECK_SECONDS = 0.001
# How long `close` and the exit of the process wait for unwritten messages.
FLUSH_SECONDS = 10.0
# How long a node may take to read the rest after a flush or a move.
FLUSH_CLOSING_SECONDS, MOVE_CLOSING_SECONDS = 600.0, 60.0
# After a move, new messages wait this long for the former node to read the earlier ones.
ORDER_SECONDS = 1.0
OPTIONS: Options = {zmq.XPUB_NODROP: 1}


class Publisher:
    """An XPUB socket at one node at a time. It accepts messages only while that node subscribes."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes, self._search = nodes, Search(nodes)
        self._lock = threading.RLock()
        # The chosen node, and whether it was chosen for lack of a ready one.
        self._node: Observer | None = None
        self._is_fallback = False
        self._connection: Connection | None = None
        self._subscribed: Socket | None = None
        self._limits = Limits()
        self._closing: list[Closing] = []
        self._check_at = self._hold_until = 0.0
        self._is_sending = self._should_disconnect = self._has_lost = False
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
                socket, limits = self._subscribed, self._limits
                is_large = sum(map(len, message)) > limits.safe_size or len(message) > limits.frames
                error = limits.excess(message) if is_large and socket else None
                is_sent = socket is not None and not error and sockets.send(socket, message)
                while self._deferred and socket and sockets.send(socket, self._deferred[0]):
                    self._deferred.popleft()
            except BaseException:
                # After a KeyboardInterrupt, the next message would continue the unfinished one.
                self._end_connection()
                raise
            finally:
                self._is_sending = False
        if self._should_disconnect:
            self.disconnect()
        if error:
            raise error
        return is_sent

    def flush(self) -> Callable[[], bool]:
        """Returns a function that tells whether the messages so far are read, or raises a loss."""
        awaited: list[Closing] | None = None

        def is_done() -> bool:
            nonlocal awaited
            # The holder may be interrupted by a signal handler, which waits for this flush.
            if not self._lock.acquire(timeout=CHECK_SECONDS):
                return False
            try:
                if awaited is None:
                    if self._subscribed:
                        self._hold_until = math.inf
                        self._end_connection(FLUSH_CLOSING_SECONDS)
                    awaited = self._closing.copy()
                return self._are_read(awaited)
            finally:
                self._lock.release()

        return is_done

    def write_buffer(self) -> int:
        """Writes what it can of the messages in a buffer. Returns how many are left."""
        return 0

    def discard_buffer(self) -> int:
        """Returns how many messages are lost."""
        return 0

    def has_lost(self) -> bool:
        """Whether a connection has ended with messages that may be unread, since the last flush."""
        # Its holder may be a `send` that a signal handler has interrupted to close the client.
        if not self._lock.acquire(blocking=False):
            return self._has_lost
        try:
            connection = self._connection if self._subscribed and not self._is_sending else None
            has_ended = connection is not None and connection.state() is not State.OPEN
            return self._has_lost or (has_ended and self._is_node_gone())
        finally:
            self._lock.release()

    def release(self) -> None:
        """The program has dropped the client."""
        self.disconnect()

    def disconnect(self) -> list[Connection]:
        """Returns the connections that may still be writing. A running `send` does it instead."""
        self._should_disconnect = True
        if not self._lock.acquire(blocking=False):
            return []
        try:
            return [] if self._is_sending else self._linger()
        finally:
            self._lock.release()

    def _linger(self) -> list[Connection]:
        connection, self._connection, self._subscribed = self._connection, None, None
        self._should_disconnect = False
        self._search.stop()
        self._choose(None)
        if connection:
            connection.linger(FLUSH_SECONDS)
        closing, self._closing = self._closing, []
        return [*filter(None, [connection]), *(it.connection for it in closing)]

    def _check(self, now: float) -> None:
        self._check_at = now + CHECK_SECONDS
        self._check_node(now)
        if self._closing:
            self._check_closing()
        if not (connection := self._connection):
            if self._node and not (self._closing and now < self._hold_until):
                self._connection = Connection(self._nodes, self._node.endpoint, zmq.XPUB, OPTIONS)
        elif connection.state() not in (State.DIALING, State.OPEN):
            if not self._subscribed:
                self._check_at = now + RETRY_SECONDS
            self._move(now)
        elif not self._subscribed and sockets.is_readable(connection.socket):
            _, self._limits, _ = receive_first(connection.socket)
            self._subscribed = connection.socket
            if self._node and self._node.state() is not NodeState.OLD:
                # A leaving node then lets this side close first, so libzmq drops nothing.
                sockets.send(connection.socket, [ASK])

    def _check_node(self, now: float) -> None:
        state = self._node.state() if self._node else NodeState.GONE
        if state.is_ready:
            if self._is_fallback:
                self._is_fallback = False
                self._search.stop()
            return
        if state.is_last_resort and not self._is_told_to_close():
            self._is_fallback = True
        elif self._node:
            self._move(now)
        _publishers.get().add(self)
        if not (found := self._search.poll()):
            return
        if self._node and not found.state().is_ready:
            return found.close()
        if self._node:
            self._move(now)
        self._choose(found)

    def _is_told_to_close(self) -> bool:
        """A leaving node sends a second subscription before it ends the connection."""
        return self._subscribed is not None and sockets.is_readable(self._subscribed)

    def _move(self, now: float) -> None:
        self._hold_until = now + ORDER_SECONDS
        self._end_connection()
        # A node that hangs confirms nothing.
        if self._node and self._node.state() is NodeState.GONE:
            self._check_closing()
            self._has_lost |= bool(self._closing)
            self._closing.clear()
        self._choose(None)

    def _choose(self, node: Observer | None) -> None:
        if self._node:
            self._node.close()
        self._node, self._is_fallback = node, bool(node and not node.state().is_ready)

    def _end_connection(self, seconds: float = MOVE_CLOSING_SECONDS) -> None:
        connection, was_used = self._connection, self._subscribed is not None
        self._connection = self._subscribed = None
        if connection and was_used and connection.state() is State.OPEN:
            self._closing.append(Closing(connection, seconds))
        elif connection:
            connection.close()
            self._has_lost |= was_used and self._is_node_gone()

    def _is_node_gone(self) -> bool:
        """A leaving node ends its side of a connection first, but reads on."""
        state = self._node.state() if self._node else NodeState.GONE
        return state not in (NodeState.LEAVING, NodeState.CLOSED)

    def _are_read(self, awaited: list[Closing]) -> bool:
        self._check_closing()
        if self._closing and self._node and self._node.state() is NodeState.GONE:
            self._move(time.monotonic())
        if self._has_lost:
            self._has_lost = False
            raise NodeLost("a connection has ended, and its node may not have read all messages")
        return not any(it in self._closing for it in awaited)

    def _check_closing(self) -> None:
        outcomes = {it: it.is_read() for it in self._closing}
        self._closing = [it for it, is_read in outcomes.items() if is_read is None]
        self._has_lost |= False in outcomes.values()


def _flush() -> None:
    publishers, until = list(_publishers.get()), time.monotonic() + FLUSH_SECONDS
    while sum(it.write_buffer() for it in publishers) and time.monotonic() < until:
        time.sleep(POLL_SECONDS)
    for publisher in publishers:
        publisher.disconnect()
    while unflushed() and time.monotonic() < until:
        time.sleep(POLL_SECONDS)


def _flushed_at_exit() -> WeakSet[Publisher]:
    atexit.register(_flush)
    # The processes of multiprocessing skip `atexit`.
    Finalize(None, _flush, exitpriority=0)
    return WeakSet()


_publishers = PerProcess(_flushed_at_exit)
