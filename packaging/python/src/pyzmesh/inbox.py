"""The socket of a subscription. Messages stay in it until the program asks for them."""

import functools
import math
import os
import threading
import time
import uuid
from collections import Counter, deque
from collections.abc import Callable

import zmq

from . import sockets
from .connection import close_monitored
from .errors import Denied, Error
from .frames import Frames
from .gaps import CHECK_SECONDS, Connections, Gaps
from .link import log
from .loops import BATCH
from .nodes import Nodes
from .process import when_dropped
from .reader import CURRENT, DENIED, DROPPED, NOTICES, READY, TERM, Reader, TermReader
from .reconciler import Reconciler
from .targets import ADDRESSES_PER_NAME, Targets, follow

NAME = b"$zmesh.client."
SUBSCRIBE, CANCEL = b"\x01", b"\x00"
SYSTEM = b"$zmesh."
MAX_PREFIX_BYTES = 4096
# How often an idle inbox repeats what a node may have missed.
REPEAT_SECONDS = 1.0
# A program counts as busy after so many rounds of `follow`. One that waits reads more often.
BUSY_ROUNDS = 3
# How long a closed socket tries to tell the nodes that it has left.
LEAVE_MS = 100
# A drain ends after this silence, if no node confirms its end.
DRAIN_SECONDS = 5.0
# More than the system buffers for a connection.
BUFFERED_BYTES = 16 << 20
# After so many confirmations without a mark, two addresses are taken for one node of 0.2.0.
REPLACEMENTS = 5


class NameDenied(Denied):
    """The client may subscribe at one node only."""


class Inbox:
    """A socket at all nodes. Only the holder of the lock uses it, and never waits meanwhile."""

    def __init__(
        self, nodes: Nodes, kind: int, reader: type[Reader], per_name: int, gaps: Gaps | None
    ) -> None:
        self.is_ready = self.is_closed = self._should_release = self._should_drain = False
        self.dropped = self.gaps = self._unreported_gaps = 0
        self.is_new_group: bool | None = None
        self.pid = os.getpid()
        self._early: deque[Frames] = deque()
        self._lock = threading.Lock()
        self._socket = socket = nodes.socket(kind)
        self._gaps, self._connections = gaps, None
        release: Callable[[], None] = socket.close
        if gaps and per_name > 1:
            try:
                self._connections = Connections(socket)
            except Error:
                socket.close()
                raise
            release = functools.partial(close_monitored, socket, self._connections.monitor)
        self._release = when_dropped(self, release)
        self._reader, self._targets = reader(socket), Targets(nodes, socket, per_name)
        self._is_draining = False
        self._repeat_at, self._unused_rounds = 0.0, 0
        # Since when a drain has received nothing.
        self._silent_since: float | None = None
        self.descriptor = socket.fileno()
        # Heartbeats would take a slow reader for a lost node.
        socket.tcp_keepalive, socket.tcp_keepalive_idle = 1, 2
        socket.tcp_keepalive_intvl, socket.tcp_keepalive_cnt = 1, 3
        self._is_polled = kind == zmq.DEALER

    def _connect(self) -> None:
        self._targets.update(self._reader, self._connections)
        if self._targets.has_names() or isinstance(self._reader, TermReader):
            # That thread can consume the signal of a message.
            self._is_polled = True
            follow(self._follow_nodes)

    @property
    def patience(self) -> float:
        """A reader that waits calls `take` at least this often, in seconds."""
        if self._gaps and self._gaps.is_held:
            return min(self._reader.patience, CHECK_SECONDS)
        is_polled = self._is_polled or self._should_drain or self._is_unconfirmed()
        return min(self._reader.patience, REPEAT_SECONDS if is_polled else math.inf)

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
        elif self._unreported_gaps:
            self._report_gaps()
        return message

    def drain(self) -> None:
        """Never waits, like `close`. If the socket is in use, the next read begins the drain."""
        self._should_drain = True
        if self._lock.acquire(blocking=False):
            try:
                self._begin_drain()
            finally:
                self._lock.release()
        if self._should_release:
            self.close()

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

    def note_outage(self) -> None:
        if self._gaps:
            self._gaps.note_outage()

    def _confirm(self, prefix: bytes, is_answer: bool = False) -> None:
        if self._gaps and self._gaps.confirm(prefix, self._connections, is_answer):
            self._count_gap()

    def _count_gap(self) -> None:
        if self.is_ready:
            self.gaps += 1
            self._unreported_gaps += 1

    def _is_unconfirmed(self) -> bool:
        return self._gaps is not None and self._gaps.is_unconfirmed

    def _follow_outage(self, gaps: Gaps) -> None:
        if self._is_draining:
            # No confirmation will follow.
            gaps.is_held = False
            self._count_gap()
        elif gaps.release(self._reader.is_empty):
            self._handle_recovery(gaps)

    def _report_gaps(self) -> None:
        """The program's function runs without the lock."""
        with self._lock:
            count, self._unreported_gaps = self._unreported_gaps, 0
        if self._gaps and count:
            self._gaps.report()

    def _follow_nodes(self) -> bool:
        with self._lock:
            if not self.is_closed and not self._is_draining:
                self._targets.update(self._reader, self._connections)
                if self._connections:
                    self._connections.update()
                self._unused_rounds += 1
                if self._unused_rounds >= BUSY_ROUNDS:
                    # libzmq subscribes at a node that has returned only when the socket is used.
                    self._reader.is_empty()
        if self._should_release:
            self.close()
        return not self.is_closed

    def _begin_drain(self) -> None:
        if not self._is_draining and not self.is_closed:
            self._is_draining = True
            # If a node has gone, a write makes libzmq discard what it has not read from there.
            self._reader.read_ahead(BUFFERED_BYTES)
            self._leave()
            self._ask_for_end()

    def _read(self) -> Frames | None:
        self._unused_rounds = 0
        if self._should_drain:
            self._begin_drain()
        while not self.is_closed:
            if self._gaps and self._gaps.is_held:
                self._follow_outage(self._gaps)
            if not (message := self._reader.read()):
                if not self._handle_idle():
                    return None
                continue
            self._silent_since = None
            if message[0] not in NOTICES:
                return message
            if mark := self._handle_notice(message):
                return mark
        return None

    def _handle_idle(self) -> bool:
        """Returns whether it has used the socket, which can consume the signal of a message."""
        is_polled = self._is_polled or self._is_draining or self._is_unconfirmed()
        if self._reader.patience < math.inf or not is_polled:
            return False
        now = time.monotonic()
        if self._is_draining:
            self._silent_since = self._silent_since or now
            if now - self._silent_since >= (seconds := self._drain_seconds()):
                if seconds == DRAIN_SECONDS:
                    log.warning("no node has confirmed the end of a drain: check the nodes")
                self.is_closed = True
                return False
        if now < self._repeat_at:
            return False
        self._repeat_at = now + REPEAT_SECONDS
        self._repeat()
        return True

    def _handle_notice(self, message: Frames) -> Frames | None:
        """Returns what the program gets instead."""
        raise NotImplementedError

    def _handle_recovery(self, gaps: Gaps) -> None:
        """An outage has ended."""
        raise NotImplementedError

    def _repeat(self) -> None:
        raise NotImplementedError

    def _leave(self) -> None:
        raise NotImplementedError

    def _ask_for_end(self) -> None:
        """Asks for a notice that follows the last message."""
        raise NotImplementedError

    def _drain_seconds(self) -> float:
        """The silence after which the drain ends."""
        raise NotImplementedError


class Subscriber(Inbox):
    """With a name, it uses all nodes: one delivers, and another takes over without loss.

    It is an XSUB socket, because a SUB socket would drop the unread messages of a drain.
    """

    def __init__(
        self,
        nodes: Nodes,
        prefixes: list[bytes],
        name: bytes | None,
        gaps: Gaps | None,
        *marks: bytes,
    ) -> None:
        self._prefixes = widest(prefixes)
        self._known = frozenset(self._prefixes)
        self._name = NAME + name if name else None
        # The prefixes, or their permitted parts, until they are ready.
        self._awaited, self._permitted = set(self._prefixes), self._prefixes[0]
        # For each restricted prefix, the parts that the latest connection has yet to confirm.
        self._parts: dict[bytes, set[bytes]] = {}
        self._end: bytes | None = None
        self._confirmations, self._is_drained = 0, False
        # How often it has asked for confirmations, the answers by prefix, and their connection.
        self._asks, self._answers = 0, Counter[bytes]()
        self._confirmer: object = None
        # The prefixes that its connection has confirmed. A new one confirms each of them unasked.
        self._greeted: set[bytes] = set()
        reader, per_name = (TermReader, ADDRESSES_PER_NAME) if name else (Reader, 1)
        super().__init__(nodes, zmq.XSUB, reader, per_name, gaps)
        named = [self._name, TERM] if self._name else []
        for topic in (*named, *marks, DENIED, READY, DROPPED, *self._prefixes):
            self._send(SUBSCRIBE, topic)
        self._connect()

    def _handle_notice(self, message: Frames) -> Frames | None:
        if message[0] == READY:
            self._handle_ready(message[-1])
        if message[0] == DENIED:
            self._handle_denied(*message[1:])
        if message[0] == DROPPED:
            self.dropped += int(message[1])
            log.warning("%d messages were dropped: this subscriber is too slow", int(message[1]))
        return None

    def _handle_ready(self, prefix: bytes) -> None:
        if prefix == self._end:
            self._is_drained = True
        own = self._own_prefix(prefix)
        if own is None or prefix == self._end:
            return
        self._permitted = prefix
        is_answer = self._count_answer(prefix)
        has_no_marks = isinstance(self._reader, TermReader) and not self._reader.has_marks
        if has_no_marks and own == self._prefixes[0] and not is_answer:
            self._confirmations += 1
            if self._confirmations >= REPLACEMENTS:
                self._targets.per_name = 1
        parts = self._parts.get(own, set())
        parts.discard(prefix)
        if prefix == own or not parts:
            self._confirm(own, is_answer)
        self._awaited -= {prefix, own}
        self.is_ready |= not self._awaited

    def _count_answer(self, prefix: bytes) -> bool:
        """Returns whether a confirmation was asked for, and so is no sign of a new connection."""
        source = self._reader.source
        former, self._confirmer = self._confirmer, source.identity if source else None
        if former != self._confirmer:
            self._greeted.clear()
        is_answer = prefix in self._greeted and self._answers[prefix] < self._asks
        self._greeted.add(prefix)
        self._answers[prefix] += is_answer
        return is_answer

    def _own_prefix(self, part: bytes) -> bytes | None:
        """The subscribed prefix that a confirmed one is, or is a permitted part of."""
        starts = (part[:length] for length in range(len(part), -1, -1))
        return next((it for it in starts if it in self._known), None)

    def _handle_denied(self, prefix: bytes, *parts: bytes) -> None:
        if parts and prefix in self._known:
            self._parts[prefix] = {it for it in parts if not it.startswith(SYSTEM)}
            if not self.is_ready:
                self._awaited = self._awaited - {prefix} | self._parts[prefix]
        if not parts and prefix not in (DROPPED, TERM, CURRENT, self._end):
            text = f"this client may not subscribe to {prefix.decode(errors='replace')}"
            raise (NameDenied if prefix == self._name else Denied)(f"{text}: add it to its rule")

    def _handle_recovery(self, gaps: Gaps) -> None:
        gaps.forget_confirmations()
        # See `_begin_drain`.
        self._reader.read_ahead(BUFFERED_BYTES)
        self._ask_for_confirmations()

    def _ask_for_confirmations(self) -> None:
        self._asks += 1
        self._send(CANCEL, READY)
        self._send(SUBSCRIBE, READY)
        self._repeat_at = time.monotonic() + REPEAT_SECONDS

    def _repeat(self) -> None:
        # A full queue can drop the notice.
        if self._end:
            self._send(CANCEL, self._end)
            self._send(SUBSCRIBE, self._end)
        elif self._is_unconfirmed():
            self._ask_for_confirmations()

    def _leave(self) -> None:
        for prefix in self._prefixes:
            self._send(CANCEL, prefix)

    def _ask_for_end(self) -> None:
        """No topic has this prefix, and its confirmation follows all earlier messages."""
        unique = b"\x00" + uuid.uuid4().hex.encode()
        self._end = self._permitted[: MAX_PREFIX_BYTES - len(unique)] + unique
        self._send(SUBSCRIBE, self._end)
        self._repeat_at = time.monotonic() + REPEAT_SECONDS

    def _drain_seconds(self) -> float:
        return 0.0 if self._is_drained else DRAIN_SECONDS

    def _send(self, verb: bytes, prefix: bytes) -> None:
        sockets.send(self._socket, [verb + prefix])


class WatchingSubscriber(Subscriber):
    """Returns what its `Reconciler` makes of the messages."""

    def __init__(self, nodes: Nodes, prefix: bytes, name: bytes | None) -> None:
        self._reconciler = Reconciler(prefix, has_rivals=name is not None)
        self._has_paused = False
        super().__init__(nodes, [prefix], name, None, CURRENT)

    @property
    def patience(self) -> float:
        return 0.0 if self._has_paused else super().patience

    def _read(self) -> Frames | None:
        changes, self._has_paused = self._reconciler.changes, False
        for _ in range(BATCH):
            if changes and not self.is_closed:
                return changes.popleft()
            if not (message := super()._read()):
                return None
            if self._reconcile(message):
                self._send(CANCEL, CURRENT)
                self._send(SUBSCRIBE, CURRENT)
            self.is_ready |= self._reconciler.is_caught_up
        # A large snapshot without changes must not block an event loop.
        self._has_paused = True
        return None

    def _handle_notice(self, message: Frames) -> Frames | None:
        super()._handle_notice(message)
        return message if message[0] in (TERM, READY, CURRENT) else None

    def _reconcile(self, message: Frames) -> bool:
        """Returns whether to ask for a snapshot."""
        if message[0] not in NOTICES:
            return self._reconciler.handle_message(message)
        if message[0] == TERM:
            self._reconciler.handle_source(message[-1])
        elif message[0] == READY:
            self._reconciler.handle_ready(is_last=not self._awaited)
        return message[0] == CURRENT and self._reconciler.handle_mark(message[-1])


def widest(prefixes: list[bytes]) -> list[bytes]:
    """Omits the prefixes that others include, whose last values or tasks would arrive twice."""
    kept: list[bytes] = []
    # Only a prefix that begins like the system topics matches them.
    for is_system in (False, True):
        wider = None
        for prefix in sorted(it for it in prefixes if it.startswith(SYSTEM) is is_system):
            if wider is None or not prefix.startswith(wider):
                kept.append(wider := prefix)
    return kept
