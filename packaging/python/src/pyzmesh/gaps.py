"""Notices that a subscription was interrupted, although libzmq hides its reconnects."""

import asyncio
import inspect
import logging
import math
import time
import uuid
from collections.abc import Callable

import zmq
from zmq.utils.monitor import parse_monitor_message

from . import sockets
from .frames import readable
from .loops import announce
from .sockets import Socket
from .status import ClientState, Health

log = logging.getLogger("pyzmesh")

GapHandler = Callable[[bytes], object]

# How often a reader looks for the end of an outage.
CHECK_SECONDS = 0.1
# Unread confirmations can be older than the end of an outage, so a reader catches up first. One
# that is always behind does so only for this long.
CATCH_UP_SECONDS = 1.0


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
    """A gap begins with the loss of all connections, or with an outage in the client's status.

    It ends when the outage is over, and the nodes have confirmed all prefixes again. The status
    also shows a silent node, which the socket of a subscription cannot notice without heartbeats.
    """

    def __init__(self, prefixes: list[bytes], health: Health, on_gap: GapHandler | None) -> None:
        # Whether a gap waits for the end of an outage.
        self.is_held = False
        self._prefixes, self._health, self._on_gap = prefixes, health, on_gap
        self._loop = asyncio.get_running_loop()
        self._confirmed: set[bytes] = set()
        self._missing: set[bytes] = set()
        self._complete_at = time.monotonic()
        self._check_at, self._release_at = 0.0, math.inf

    @property
    def is_unconfirmed(self) -> bool:
        """Whether a gap waits only for confirmations."""
        return bool(self._missing) and not self.is_held

    def note_outage(self) -> None:
        """Any thread can call it."""
        if self._confirmed and not self.is_held:
            self.is_held = True
            self.forget_confirmations()

    def forget_confirmations(self) -> None:
        self._missing = self._confirmed.copy()

    def release(self, has_caught_up: Callable[[], bool]) -> bool:
        """Returns whether the outage is over, so that the gap is no longer held."""
        now = time.monotonic()
        if now < self._check_at:
            return False
        self._check_at = now + CHECK_SECONDS
        # In this order, an outage that another thread notes meanwhile is not missed.
        self.is_held = False
        if self._health.has_outage():
            self.is_held, self._release_at = True, math.inf
            return False
        self._release_at = min(self._release_at, now + CATCH_UP_SECONDS)
        if now < self._release_at and not has_caught_up():
            self.is_held = True
            return False
        self._release_at = math.inf
        return True

    def confirm(self, prefix: bytes, connections: Connections | None, is_answer: bool) -> bool:
        """Returns whether a gap has ended. With one node, only a new connection repeats unasked."""
        is_repeated = prefix in self._confirmed and prefix not in self._missing and not is_answer
        if connections.have_returned() if connections else is_repeated:
            self.forget_confirmations()
        if prefix not in self._confirmed:
            self._confirmed.add(prefix)
            self.is_held |= self._health.status().state is ClientState.UNREACHABLE
        if prefix not in self._missing:
            return False
        self._missing.remove(prefix)
        return not self._missing and not self.is_held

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
