"""One status for all connections of a client, with its events and its lines in the log."""

import asyncio
import enum
import logging
import math
import threading
import time
import weakref
from collections.abc import Callable
from dataclasses import dataclass

from .loops import announce

log = logging.getLogger("pyzmesh")

# A node that has left in order may stay away this long without a warning.
RESTART_SECONDS = 60.0


class ClientState(enum.StrEnum):
    """The states of a client, from the best to the worst. Each equals its name in lower case."""

    # A node that works has the client's connections.
    READY = "ready"
    # Its node drains, and no other is ready. Operations still work.
    LEAVING = "leaving"
    # Its node can ack nothing, and no other is ready.
    UNREACHABLE = "unreachable"
    # No node answers, or the client has not connected yet. Operations wait.
    DISCONNECTED = "disconnected"
    # The nodes refuse the client's keys.
    REFUSED = "refused"
    CLOSED = "closed"


@dataclass(frozen=True)
class Status:
    """The state of a client, and its reason for people."""

    state: ClientState
    reason: str

    @property
    def ready(self) -> bool:
        return self.state is ClientState.READY


StatusHandler = Callable[[Status], object]

NOT_CONNECTED = Status(ClientState.DISCONNECTED, "the client has not connected yet")
CLOSED = Status(ClientState.CLOSED, "the client is closed")
RANKS = {state: rank for rank, state in enumerate(ClientState)}
# In these states, subscriptions can miss messages, even if their connections survive.
OUTAGES = (ClientState.UNREACHABLE, ClientState.DISCONNECTED)


class Report:
    """What one link knows. It counts while the link holds it, and its loop is open."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.status = NOT_CONNECTED
        # Whether the link's last node has announced its stop.
        self.is_orderly = False


class Health:
    """Combines the reports of a client's links, which can be in several threads."""

    def __init__(self, on_status: StatusHandler | None, on_outage: Callable[[], None]) -> None:
        self._on_status, self._on_outage = on_status, on_outage
        # Reentrant, because a handler of the log may use the client.
        self._lock = threading.RLock()
        self._reports: list[weakref.ref[Report]] = []
        self._announced = NOT_CONNECTED.state
        self._warned: ClientState | None = None
        self._is_restarting = False
        # When the last orderly restart began, unless the log has had a warning since.
        self._restart_at = -math.inf

    def status(self) -> Status:
        best = self._best()
        return best.status if best else NOT_CONNECTED

    def has_outage(self) -> bool:
        """A client whose loops have all ended knows of none."""
        best = self._best()
        return best is not None and best.status.state in OUTAGES

    def new_report(self) -> Report:
        report = Report()
        with self._lock:
            self._reports = [*(it for it in self._reports if it()), weakref.ref(report)]
        return report

    def update(self) -> None:
        """A link calls this after a change, and after each search for a node."""
        with self._lock:
            if self._announced is not ClientState.CLOSED and (best := self._best()):
                self._log(best.status, best.is_orderly)
                self._announce(best.status)

    def note_move(self, report: Report, text: str) -> None:
        """A link has found another node at once. All do so, and the first one speaks for them."""
        with self._lock:
            if report is self._best():
                log.info("%s", text)
                self._restart_at = time.monotonic() if report.is_orderly else -math.inf

    def has_restarted_since(self, since: float) -> bool:
        """Whether an orderly restart explains an interruption after this time."""
        return self._restart_at >= since

    def close(self) -> None:
        with self._lock:
            self._announce(CLOSED)

    def _best(self) -> Report | None:
        reports = [it for known in self._reports if (it := known()) and not it.loop.is_closed()]
        # The reports of a loop that stands still may be out of date.
        reports = [it for it in reports if it.loop.is_running()] or reports
        known = (it for it in reports if it.status is not NOT_CONNECTED)
        return min(known, key=lambda it: RANKS[it.status.state], default=None)

    def _announce(self, status: Status) -> None:
        if status.state is not self._announced:
            self._announced = status.state
            if status.state in OUTAGES:
                self._on_outage()
            if self._on_status:
                asyncio.get_running_loop().call_soon(announce, self._on_status, status)

    def _log(self, status: Status, is_orderly: bool) -> None:
        if status.ready:
            if self._warned:
                log.info("the client is ready again: %s", status.reason)
            self._warned, self._is_restarting = None, False
            return
        if is_orderly and not (self._is_restarting or self._warned):
            self._is_restarting, self._restart_at = True, time.monotonic()
            log.info("%s", status.reason)
        is_due_back = self._is_restarting and time.monotonic() < self._restart_at + RESTART_SECONDS
        is_expected = is_due_back and status.state is not ClientState.REFUSED
        if not is_expected and status.state not in (ClientState.LEAVING, self._warned):
            self._warned, self._restart_at = status.state, -math.inf
            log.warning("%s", status.reason)
