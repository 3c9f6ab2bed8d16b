"""Keeps count of acked sends, so that neither a close nor an exit loses one in silence."""

import asyncio
import atexit
import logging
import os
import time
import weakref
from multiprocessing.util import Finalize

from .connection import POLL_SECONDS
from .process import PerProcess
from .publisher import FLUSH_SECONDS

log = logging.getLogger("pyzmesh")

# If a loop ends within this time after a cancellation, the end is taken for its cause.
# `asyncio.run` cancels the tasks that are left, and gives no other sign.
ENDING_SECONDS = 1.0
REMEDY = "await them, or close the client first"


class AckedSends:
    """The pushes and acked messages of a client in one loop. Any thread can close it."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        # The numbers of those that have begun and not ended.
        self.open: set[int] = set()
        self._cancelled: weakref.ref[_Cancelled] | None = None
        _all.get().add(self)

    def note_cancelled(self) -> None:
        cancelled = self._cancelled() if self._cancelled else None
        if not cancelled:
            cancelled = _Cancelled()
            self._cancelled = weakref.ref(cancelled)
            self.loop.call_later(ENDING_SECONDS, cancelled.forget)
        cancelled.count += 1

    def give_up(self) -> int:
        """Returns the number of open sends, which the close of the client reports."""
        # A program that closes its client has cancelled sends on purpose.
        if self._cancelled and (cancelled := self._cancelled()):
            cancelled.forget()
        left, self.open = self.open, set()
        return len(left)


class _Cancelled:
    """Only a timer holds this. A loop that closes drops its timers without calling them."""

    def __init__(self) -> None:
        self.count, self._pid = 0, os.getpid()

    def forget(self) -> None:
        self.count = 0

    def __del__(self) -> None:
        if self.count and self._pid == os.getpid():
            text = "the event loop has ended with %d acked sends unconfirmed: %s"
            log.warning(text, self.count, REMEDY)


def _finish() -> None:
    """Daemon threads may go on sending, so the exit waits only for the sends that have begun."""
    begun = {it: it.open.copy() for it in list(_all.get())}
    until = time.monotonic() + FLUSH_SECONDS
    while time.monotonic() < until and any(
        it.loop.is_running() and numbers & it.open for it, numbers in begun.items()
    ):
        time.sleep(POLL_SECONDS)
    if count := sum(len(numbers & it.open) for it, numbers in begun.items()):
        log.warning("the process exits with %d acked sends unconfirmed: %s", count, REMEDY)
    # Both hooks can run in one process.
    _all.get().clear()


def _finished_at_exit() -> weakref.WeakSet[AckedSends]:
    atexit.register(_finish)
    # The processes of multiprocessing skip `atexit`.
    Finalize(None, _finish, exitpriority=0)
    return weakref.WeakSet()


_all = PerProcess(_finished_at_exit)
