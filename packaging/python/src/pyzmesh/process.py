"""State that belongs to one process. A forked child starts with its own."""

import os
import weakref
from collections.abc import Callable

# A child must not even free these: their descriptors are shared with the parent.
_inherited: list[object] = []


class PerProcess[T]:
    """A value that each process makes at its first use. Racing threads get the same one."""

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values: dict[int, T] = {}

    def get(self) -> T:
        # Servers that fork in C run no hooks, so only the process id is reliable.
        pid = os.getpid()
        if (value := self._values.get(pid)) is not None:
            return value
        _inherited.extend(self._values.pop(it, None) for it in list(self._values) if it != pid)
        return self._values.setdefault(pid, self._make())


def when_dropped(owner: object, release: Callable[[], object]) -> Callable[[], object]:
    """Calls `release` once, in this process only: when `owner` is freed or the result is called.

    That can happen in any thread at any point, so `release` must not wait.
    """
    finalizer = weakref.finalize(owner, _release, os.getpid(), release)
    # At the exit, daemon threads may still use the owner.
    finalizer.atexit = False
    return finalizer


def _release(pid: int, release: Callable[[], object]) -> None:
    if pid == os.getpid():
        release()
    else:
        _inherited.append(release)
