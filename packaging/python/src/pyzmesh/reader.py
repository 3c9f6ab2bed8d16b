"""Reads the socket of a subscription, and knows the connections behind it.

A socket reads its connections in turn. So after a takeover, new messages would overtake the unread
ones of the former node. Nodes mark the terms in which they deliver, and `TermReader` restores their
order.
"""

import bisect
import contextlib
import math
import os
import time
from collections import deque
from dataclasses import dataclass, field

import zmq

from .frames import ERROR, SUBSCRIBED, Frames
from .sockets import LAST, Socket

READY, DENIED, DROPPED = b"$zmesh.ready", b"$zmesh.denied", b"$zmesh.dropped"
TERM, SYNCED, NOTICE = b"$zmesh.term", b"$zmesh.synced", b"$zmesh.notice"
CURRENT = b"$zmesh.current"
NOTICES = frozenset([READY, DENIED, DROPPED, TERM, CURRENT, SUBSCRIBED, SYNCED, NOTICE, ERROR])
# The id of the sync that ends a drain.
DRAIN = b"drain"
SOURCE = int(zmq.SRCFD)

# Where the system does not tell which connections are closed, only so many are remembered.
MAX_SOURCES = 32
# libzmq looks for new connections with messages after 100. So if this many messages include none
# of a connection, it had none waiting.
ROUND = 256
# How long later terms wait for a silent node that has not ended its own. A pause of this process
# counts as half of it at most.
SILENCE_SECONDS = 0.5
POLL_SECONDS = 0.005
# So long, the last messages of a node that hangs keep their place.
FORGET_SECONDS = 300.0
# Terms that wait end the wait at this size. Python needs the second number for each message.
HELD_BYTES, MESSAGE_BYTES = 128 << 20, 150


class Source:
    """The connection that a frame came from."""

    def __init__(self, frame: zmq.Frame) -> None:
        self.key = _key(frame)
        self.host = _property(frame, "Peer-Address")
        self._inode = _inode(self.key[0])
        # Where the system has inodes for sockets, this differs after each reconnect.
        self.identity = self.key, self._inode
        # The prefixes for which its node has confirmed a member of a group.
        self.joined: set[bytes] = set()

    def is_open(self) -> bool | None:
        """`None` if the system does not tell. libzmq closes a connection after its last message.

        If it had done so before this frame was read, another file can look like the connection.
        """
        if os.name != "posix" or self.key[0] < 0:
            return None
        return self._inode is not None and _inode(self.key[0]) == self._inode


class Reader:
    """Returns the messages in the order of the socket."""

    def __init__(self, socket: Socket) -> None:
        # While it is finite, the descriptor of the socket may not signal the next message.
        self.patience = math.inf
        # The connections that have answered the `$zmesh.sync` of a drain.
        self.synced: set[tuple[int, str]] = set()
        # The connection of the last notice.
        self.source: Source | None = None
        self._socket = socket
        self._ahead: deque[Frames] = deque()
        self._is_merging = False
        self._frame = zmq.Frame()
        self._sources: dict[tuple[int, str], Source] = {}

    def read(self) -> Frames | None:
        if self._ahead:
            return self._ahead.popleft()
        if self._is_merging:
            return self._merge()
        message = self._receive()
        return self._handle_notice(message) if message and message[0] in NOTICES else message

    def read_ahead(self, room: int) -> None:
        """Takes up to so many bytes out of the socket, for later reads."""
        messages: deque[Frames] = deque()
        while room > 0 and (message := self.read()):
            messages.append(message)
            room -= _size(message)
        self._ahead.extendleft(reversed(messages))

    def is_empty(self) -> bool:
        return not self._ahead and not int(self._socket.get(zmq.EVENTS)) & zmq.POLLIN

    def sources(self) -> list[Source]:
        """The last connections that have sent a notice, unless they are known to be closed."""
        return [it for it in self._sources.values() if it.is_open() is not False]

    def _handle_notice(self, message: Frames) -> Frames | None:
        """The answer to a sync gains the joined prefixes of its connection as further frames."""
        self.source = source = Source(self._frame)
        if (former := self._sources.get(source.key)) and former.identity == source.identity:
            source.joined = former.joined
        self._sources = {it.key: it for it in [*self.sources()[-MAX_SOURCES:], source]}
        if message[0] == SUBSCRIBED:
            source.joined.add(message[1])
        elif message[:2] == [SYNCED, DRAIN]:
            self.synced.add(source.key)
        return [*message[:2], *source.joined] if message[0] == SYNCED else message

    def _merge(self) -> Frames | None:
        raise NotImplementedError

    def _receive(self) -> Frames | None:
        socket = self._socket
        try:
            frame = socket.recv(LAST, copy=False)
            frames = [frame.bytes]
            while frame.more:
                frame = socket.recv(LAST, copy=False)
                frames.append(frame.bytes)
        except zmq.Again:
            return None
        except BaseException:
            # After a KeyboardInterrupt, the remaining frames would look like a message.
            while socket.get(zmq.RCVMORE):
                socket.recv()
            raise
        if self._is_merging or frames[0] in NOTICES:
            self._frame = frame
        return frames


@dataclass
class Term:
    """The messages that a node has delivered without a takeover in between."""

    number: int
    source: Source
    messages: deque[Frames] = field(default_factory=deque)
    has_ended: bool = False
    # How long later terms have waited for it, and when that was last counted.
    waited: float = 0.0
    checked_at: float | None = None

    def is_awaited(self) -> bool:
        """Counts the time since it was last found empty."""
        now = time.monotonic()
        if self.checked_at is not None:
            self.waited += min(now - self.checked_at, SILENCE_SECONDS / 2)
        self.checked_at = now
        return self.waited < SILENCE_SECONDS


class TermReader(Reader):
    """Returns the messages of several nodes by their terms. With one term, it costs nothing.

    It returns a mark wherever the messages of another term follow.
    Nodes of 0.2.0 send no marks. Their terms begin with the first message that is noticed.
    """

    def __init__(self, socket: Socket) -> None:
        super().__init__(socket)
        self.has_marks = False
        self._is_merging = True
        self._terms: list[Term] = []
        self._open: dict[tuple[int, str], Term] = {}
        self._held_bytes = 0
        self._last: Term | None = None

    def is_empty(self) -> bool:
        return not self._held_bytes and super().is_empty()

    def _handle_notice(self, message: Frames) -> Frames | None:
        self._sort(message)
        self._is_merging = True
        return self._merge()

    def _merge(self) -> Frames | None:
        while True:
            # Only a read after this check shows that such a term has nothing more.
            closed = [it for it in self._terms[:-1] if it.source.is_open() is False]
            count = 0
            while count < ROUND and (message := self._receive()):
                self._sort(message)
                # The next term of this connection can precede those of the others.
                count = 0 if message[0] == TERM else count + 1
            is_waiting = self._release(closed)
            self.patience = POLL_SECONDS if is_waiting else math.inf
            if self._ahead or is_waiting or count < ROUND:
                self._is_merging = len(self._terms) != 1 or self._held_bytes > 0
                return self._ahead.popleft() if self._ahead else None

    def _sort(self, message: Frames) -> None:
        key = _key(self._frame)
        if message[0] in NOTICES:
            super()._handle_notice(message)
        if message[0] == TERM:
            self.has_marks = True
            if former := self._open.pop(key, None):
                former.has_ended = True
            if message[-1].isdigit():
                self._begin(int(message[-1]))
            return
        term = self._open.get(key) or self._begin(self._terms[-1].number if self._terms else 0)
        term.messages.append(message)
        self._held_bytes += _size(message)

    def _begin(self, number: int) -> Term:
        term = Term(number, Source(self._frame))
        bisect.insort(self._terms, term, key=lambda it: it.number)
        self._open[term.source.key] = term
        return term

    def _release(self, closed: list[Term]) -> bool:
        """Moves the messages whose turn it is. Returns whether others wait for a silent node."""
        for term in self._terms.copy():
            had_messages = bool(term.messages)
            self._held_bytes -= sum(map(_size, term.messages))
            if had_messages and term is not self._last:
                self._last = term
                self._ahead.append([TERM, b"%d" % term.number])
            self._ahead += term.messages
            term.messages.clear()
            is_closed = not had_messages and any(it is term for it in closed)
            if term.has_ended or is_closed or term.waited >= FORGET_SECONDS:
                self._terms = [it for it in self._terms if it is not term]
                if not term.has_ended:
                    del self._open[term.source.key]
            elif term is self._terms[-1] or self._held_bytes >= HELD_BYTES:
                continue
            elif had_messages:
                term.checked_at = None
                return False
            elif term.is_awaited():
                return True
        return False


def _key(frame: zmq.Frame) -> tuple[int, str]:
    """A descriptor alone can be used again for another node while its messages are unread."""
    descriptor = -1
    with contextlib.suppress(zmq.ZMQError):
        descriptor = int(frame.get(SOURCE))
    return descriptor, _property(frame, "X-Instance")


def _property(frame: zmq.Frame, name: str) -> str:
    try:
        return str(frame.get(name))
    except zmq.ZMQError:
        return ""


def _inode(descriptor: int) -> int | None:
    try:
        return os.fstat(descriptor).st_ino
    except OSError:
        return None


def _size(message: Frames) -> int:
    return sum(map(len, message)) + MESSAGE_BYTES
