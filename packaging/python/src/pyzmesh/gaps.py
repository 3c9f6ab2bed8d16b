"""Notices that a subscription was interrupted, although libzmq hides its reconnects."""

import asyncio
import inspect
import logging
import time
import uuid
from collections.abc import Callable

import zmq
from zmq.utils.monitor import parse_monitor_message

from . import sockets
from .frames import readable
from .loops import announce
from .sockets import Socket
from .status import Health

log = logging.getLogger("pyzmesh")

GapHandler = Callable[[bytes], object]


class Connections:
    """Follows the connections of a socket at several nodes. The socket's lock guards it."""

    def __init__(self, socket: Socket) -> None:
        self.monitor = sockets.new(zmq.PAIR)
        # libzmq would block on a full monitor.
        self.monitor.rcvhwm = 0
        events = f"inproc://{uuid.uuid4().hex}"
        socket.monitor(events, zmq.EVENT_HANDSHAKE_SUCCEEDED | zmq.EVENT_DISCONNECTED)
        self.monitor.connect(events)
        self._open: set[str] = set()
        self._were_lost = False

    def update(self) -> None:
        while sockets.is_readable(self.monitor):
            report = parse_monitor_message(sockets.receive(self.monitor))
            if report["event"] == zmq.EVENT_HANDSHAKE_SUCCEEDED:
                self._open.add(report["endpoint"].decode())
            else:
                self._end(report["endpoint"].decode())

    def note_disconnect(self, target: str) -> None:
        """libzmq does not report the connections that the socket ends itself."""
        self.update()
        self._end(target)

    def have_returned(self) -> bool:
        """Whether the socket has a connection after a time without any. Each is told once."""
        self.update()
        if not (self._were_lost and self._open):
            return False
        self._were_lost = False
        return True

    def _end(self, target: str) -> None:
        if target in self._open:
            self._open.remove(target)
            self._were_lost |= not self._open


class Gaps:
    """A gap ends when the nodes have confirmed all prefixes again."""

    def __init__(self, prefixes: list[bytes], health: Health, on_gap: GapHandler | None) -> None:
        self._prefixes, self._health, self._on_gap = prefixes, health, on_gap
        self._loop = asyncio.get_running_loop()
        self._confirmed: set[bytes] = set()
        self._missing: set[bytes] = set()
        self._complete_at = time.monotonic()

    def confirm(self, prefix: bytes, connections: Connections | None) -> bool:
        """Returns whether a gap has ended. With one node, only a new connection confirms again."""
        is_repeated = prefix in self._confirmed and prefix not in self._missing
        if connections.have_returned() if connections else is_repeated:
            self._missing = self._confirmed.copy()
        self._confirmed.add(prefix)
        if prefix not in self._missing:
            return False
        self._missing.remove(prefix)
        return not self._missing

    def report(self) -> None:
        """Runs in the reader's thread, so that a blocking program can reload before it reads on."""
        if not self._health.has_restarted_since(self._complete_at):
            names = ", ".join(repr(readable(it)) for it in self._prefixes)
            log.warning("the subscription to %s was interrupted: messages may be missing", names)
        self._complete_at = time.monotonic()
        for prefix in self._prefixes:
            try:
                self._call(prefix)
            except Exception:
                # The reader may hold a message, which an exception would lose.
                log.exception("on_gap has failed")

    def _call(self, prefix: bytes) -> None:
        if not self._on_gap:
            return
        if inspect.iscoroutinefunction(self._on_gap) and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(announce, self._on_gap, prefix)
        else:
            announce(self._on_gap, prefix)
