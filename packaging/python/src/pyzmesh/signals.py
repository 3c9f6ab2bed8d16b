"""SIGINT and SIGTERM stop a blocking worker. Forked children get the former handlers back."""

import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

# Signals within this time count as one. systemd and terminals signal every process, and launchers
# such as `uv run` and `timeout` then pass on their own.
DEBOUNCE_SECONDS = 0.5

# The handlers that a running worker has replaced.
_replaced: dict[signal.Signals, Any] = {}
_forking = threading.local()


@contextlib.contextmanager
def stop_on_signal(stop: Callable[[], None]) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    is_stopping = False

    def handle(*_: object) -> None:
        nonlocal is_stopping
        if is_stopping:
            return
        is_stopping = True
        stop()
        # This thread only waits for the worker. Holding it here also keeps a repeated signal from
        # the code that follows an idle worker.
        time.sleep(DEBOUNCE_SECONDS)
        for number in _replaced:
            signal.signal(number, signal.SIG_DFL)

    try:
        for number in (signal.SIGINT, signal.SIGTERM):
            # Handlers that the program has set stay in place.
            if (before := signal.getsignal(number)) in (signal.SIG_DFL, signal.default_int_handler):
                _replaced[number] = before
                signal.signal(number, handle)
        yield
    finally:
        _restore()


def _restore() -> None:
    for number, handler in _replaced.items():
        signal.signal(number, handler)
    _replaced.clear()


def _block() -> None:
    """A pool can terminate its child at once. That signal must wait for the former handler."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, list(_replaced))


def _unblock() -> None:
    if (mask := vars(_forking).pop("mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_restore)
    os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_unblock)
