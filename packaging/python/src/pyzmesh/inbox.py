"""The socket of a subscription. Messages stay in it until the program asks for them."""

import os
import threading
import time
from collections import deque

import zmq

from . import errors, sockets
from .errors import Denied, Error
from .frames import ERROR, SUBSCRIBED, Frames
from .link import log
from .nodes import Nodes
from .process import when_dropped

READY, DENIED, DROPPED = b"$zmesh.ready", b"$zmesh.denied", b"$zmesh.dropped"
NOTICES = frozenset([READY, DENIED, DROPPED, SUBSCRIBED, ERROR])
JOIN_SECONDS = 1.0
# How long a closed socket tries to tell the nodes that it has left.
LEAVE_MS = 100


class Inbox:
    """A socket at all nodes. Only the holder of the lock uses it, and never waits meanwhile."""

    # A reader that waits calls `take` at least this often, in seconds.
    patience = float("inf")

    def __init__(self, nodes: Nodes, kind: int) -> None:
        self.is_ready = self.is_closed = self._should_release = False
        self.pid = os.getpid()
        self._early: deque[Frames] = deque()
        self._lock = threading.Lock()
        self._socket = socket = nodes.socket(kind)
        self._release = when_dropped(self, socket.close)
        self.descriptor = socket.fileno()
        # Heartbeats would take a slow reader for a lost node.
        socket.tcp_keepalive, socket.tcp_keepalive_idle = 1, 2
        socket.tcp_keepalive_intvl, socket.tcp_keepalive_cnt = 1, 3
        self._prepare()
        for address in nodes.addresses:
            socket.ipv6 = "[" in address
            socket.connect(address)

    def read_ahead(self) -> bool:
        """Keeps a message that precedes the confirmation. Returns whether there was one."""
        with self._lock:
            if message := self._read():
                self._early.append(message)
        return message is not None

    def take(self) -> Frames | None:
        """After `None`, the descriptor signals the next message."""
        if self.pid != os.getpid():
            raise Error("this subscription belongs to the parent process: subscribe after the fork")
        with self._lock:
            message = self._early.popleft() if self._early and not self.is_closed else self._read()
        if self._should_release:
            self.close()
        return message

    def close(self) -> None:
        """Never waits, because a signal handler may have interrupted `take`, which then closes."""
        self.is_closed = self._should_release = True
        if self._lock.acquire(blocking=False):
            try:
                if not self._socket.closed:
                    # A forked child can hold the connections open, so closing is not enough.
                    self._leave()
                    self._socket.linger = LEAVE_MS
                    self._release()
            finally:
                self._lock.release()

    def _read(self) -> Frames | None:
        while not self.is_closed:
            try:
                message = sockets.receive(self._socket)
            except zmq.Again:
                return None
            except BaseException:
                # After a KeyboardInterrupt, the remaining frames would look like a message.
                while self._socket.get(zmq.RCVMORE):
                    self._socket.recv()
                raise
            if message[0] not in NOTICES:
                return message
            self._handle_notice(message)
        return None

    def _prepare(self) -> None:
        raise NotImplementedError

    def _handle_notice(self, message: Frames) -> None:
        raise NotImplementedError

    def _leave(self) -> None:
        raise NotImplementedError


class Subscriber(Inbox):
    """A named SUB socket at all nodes: one delivers, and another takes over without loss."""

    def __init__(self, nodes: Nodes, prefix: bytes, name: bytes) -> None:
        self._prefix = prefix
        self._names = [b"$zmesh.client." + name] if len(nodes.addresses) > 1 else []
        super().__init__(nodes, zmq.SUB)

    def _prepare(self) -> None:
        for topic in (*self._names, DENIED, READY, DROPPED, self._prefix):
            self._socket.subscribe(topic)

    def _handle_notice(self, message: Frames) -> None:
        if message[0] == READY and message[-1].startswith(self._prefix):
            self.is_ready = True
        if message[0] == DENIED and len(message) == 2 and message[1] != DROPPED:
            prefix = message[1].decode(errors="replace")
            raise Denied(f"this client may not subscribe to {prefix}: add it to its rule")
        if message[0] == DROPPED:
            log.warning("%d messages were dropped: this subscriber is too slow", int(message[1]))

    def _leave(self) -> None:
        self._socket.unsubscribe(self._prefix)


class Member(Inbox):
    """A member of a group without a credit. It joins repeatedly, as it may have reconnected."""

    patience = JOIN_SECONDS

    def __init__(self, nodes: Nodes, prefix: bytes, group: bytes) -> None:
        self._subject, self._node_count = [prefix, group], len(nodes.addresses)
        self._join_at = 0.0
        super().__init__(nodes, zmq.DEALER)

    def _prepare(self) -> None:
        self._socket.immediate = 1

    def _read(self) -> Frames | None:
        now = time.monotonic()
        if now >= self._join_at and not self.is_closed and self._tell_nodes(b"$zmesh.subscribe"):
            self._join_at = now + JOIN_SECONDS
        return super()._read()

    def _handle_notice(self, message: Frames) -> None:
        if message[0] != ERROR:
            self.is_ready = True
        elif not isinstance(error := errors.from_frames(message[1], message[2]), errors.Busy):
            raise error

    def _leave(self) -> None:
        self._tell_nodes(b"$zmesh.unsubscribe")

    def _tell_nodes(self, verb: bytes) -> bool:
        """The socket uses its connections in turn."""
        message = [verb, *self._subject]
        return all(sockets.send(self._socket, message) for _ in range(self._node_count))
