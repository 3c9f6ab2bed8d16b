"""Watchers: the last values of a prefix, a mark, and then each change."""

from typing import NamedTuple

from .frames import Frames
from .reconciler import CAUGHT_UP
from .subscription import BlockingSubscription, Subscription


class Change(NamedTuple):
    """The value of a topic, as `get` returns it, or `None` if it was deleted."""

    topic: bytes
    value: Frames | None


class Watcher:
    """Yields a `Change` for each last value, then `None` once, and then each further `Change`."""

    def __init__(self, subscription: Subscription) -> None:
        self._subscription = subscription

    async def receive(self, timeout: float | None = None) -> Change | None:
        """Returns the next item. A timeout or a cancellation loses none."""
        return _change(await self._subscription.receive(timeout))

    def close(self) -> None:
        self._subscription.close()

    async def __aenter__(self) -> Watcher:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def __aiter__(self) -> Watcher:
        return self

    async def __anext__(self) -> Change | None:
        return _change(await anext(self._subscription))


class BlockingWatcher:
    """Like `Watcher`, but it blocks. It keeps its client open."""

    def __init__(self, subscription: BlockingSubscription) -> None:
        self._subscription = subscription

    def receive(self, timeout: float | None = None) -> Change | None:
        """Returns the next item. A timeout loses none."""
        return _change(self._subscription.receive(timeout))

    def close(self) -> None:
        self._subscription.close()

    def __enter__(self) -> BlockingWatcher:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> BlockingWatcher:
        return self

    def __next__(self) -> Change | None:
        return _change(next(self._subscription))


def _change(message: Frames) -> Change | None:
    if message is CAUGHT_UP:
        return None
    return Change(message[0], message[1:] or None)
