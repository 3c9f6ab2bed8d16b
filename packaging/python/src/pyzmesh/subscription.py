"""Subscriptions for asyncio and for threads. Both read their socket only on demand."""

import asyncio
import math
import os
import selectors
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from .errors import Error, Timeout
from .frames import Frames
from .gaps import Gaps
from .inbox import Inbox, NameDenied, Subscriber, WatchingSubscriber
from .loops import BATCH, SLICE_SECONDS, Loop, soon, wake
from .member import Member
from .nodes import Nodes
from .process import when_dropped
from .targets import count_nodes

# How soon a reader notices what its socket does not signal, such as a close by another thread.
CHECK_SECONDS = 0.1
# Unlike epoll, these need no descriptor of their own.
Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)


class Watch:
    """Wakes the tasks that wait for an inbox. At most one loop watches it, and only while open."""

    def __init__(self, inbox: Inbox) -> None:
        self.inbox = inbox
        self._loop: Loop | None = None
        self._waiters: list[asyncio.Future[None]] = []

    async def wait_until_ready(self, seconds: float, check: Callable[[], None]) -> bool:
        """Returns false after a timeout. Calls `check` now and then, which can raise."""
        inbox, until = self.inbox, time.monotonic() + seconds
        while not inbox.is_ready:
            count = 0
            while count < BATCH and not inbox.is_ready and inbox.read_ahead():
                count += 1
            if count:
                until = time.monotonic() + seconds
                await asyncio.sleep(0)
            elif not inbox.is_ready:
                if (left := until - time.monotonic()) <= 0:
                    return False
                await self.wait(min(left, CHECK_SECONDS, inbox.patience))
                check()
        self._detach()
        return True

    async def wait(self, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        if loop is not self._loop:
            if self._loop and self._loop.is_running() and self._waiters:
                raise Error("another event loop reads this subscription: subscribe in each")
            self._detach()
            self._loop = loop
            if self.inbox.is_closed:
                self._loop = None
                return
            loop.add_reader(self.inbox.descriptor, self._handle_signal)
        self._waiters.append(waiter := loop.create_future())
        timer = loop.call_later(seconds, wake, waiter) if seconds < math.inf else None
        try:
            await waiter
        finally:
            self._waiters.remove(waiter)
            if timer:
                timer.cancel()

    def wake_all(self) -> None:
        for waiter in self._waiters:
            wake(waiter)

    def _detach(self) -> None:
        if self._loop and not self._loop.is_closed():
            self._loop.remove_reader(self.inbox.descriptor)
        self._loop = None

    def drain(self) -> None:
        if self.inbox.pid == os.getpid():
            self.inbox.drain()
            if loop := self._loop:
                soon(loop, self.wake_all)

    def note_outage(self) -> None:
        """A reader that waits without a limit must begin to look for the end of the outage."""
        self.inbox.note_outage()
        if loop := self._loop:
            soon(loop, self.wake_all)

    def close(self) -> None:
        if self.inbox.pid != os.getpid():
            return
        self.inbox.is_closed = True
        if loop := self._loop:
            soon(loop, self._release)
        else:
            self._release()

    def _release(self) -> None:
        self._detach()
        self.wake_all()
        self.inbox.close()

    def _handle_signal(self) -> None:
        # The signal lasts until the next read, so a loop without a reader would spin.
        if self._waiters:
            self.wake_all()
        else:
            self._detach()


@dataclass
class Opening:
    """Opens a subscription. `add` gets each attempt, and `check` raises if there is no hope.

    `trouble` explains a timeout.
    """

    nodes: Nodes
    seconds: float
    add: Callable[[Watch], None]
    check: Callable[[], None]
    trouble: Callable[[], str]

    async def subscriber(self, prefixes: list[bytes], name: bytes, gaps: Gaps) -> Watch:
        return await self._named(lambda it: Subscriber(self.nodes, prefixes, it, gaps), name)

    async def watcher(self, prefix: bytes, name: bytes) -> Watch:
        return await self._named(lambda it: WatchingSubscriber(self.nodes, prefix, it), name)

    async def member(self, prefixes: list[bytes], group: bytes, gaps: Gaps) -> Watch:
        await count_nodes(self.nodes, self.seconds)
        return await self._ready(Member(self.nodes, prefixes, group, gaps))

    async def _named(self, inbox: Callable[[bytes | None], Inbox], name: bytes) -> Watch:
        if await count_nodes(self.nodes, self.seconds) > 1:
            try:
                return await self._ready(inbox(name))
            except NameDenied:
                # A program that lists one address needs no permission for its name.
                if len(self.nodes.addresses) > 1:
                    raise
        return await self._ready(inbox(None))

    async def _ready(self, inbox: Inbox) -> Watch:
        watch = Watch(inbox)
        try:
            self.add(watch)
            if not await watch.wait_until_ready(self.seconds, self.check):
                text = f"the subscription is not ready after {self.seconds} s"
                raise Timeout(f"{text}: {self.trouble()}")
        except BaseException:
            watch.close()
            raise
        return watch


class Subscription:
    """Yields `[topic, frames…]` for each message, until it is closed or dropped."""

    def __init__(self, watch: Watch) -> None:
        self._watch, self._inbox = watch, watch.inbox
        self._yield_at = 0.0
        when_dropped(self, watch.close)

    @property
    def dropped(self) -> int:
        """How many messages the nodes have dropped before the last one that was received."""
        return self._inbox.dropped

    @property
    def gaps(self) -> int:
        """How often it was interrupted, and may have missed messages. Reading updates it."""
        return self._inbox.gaps

    @property
    def is_new_group(self) -> bool | None:
        """Whether any join of this member has begun its group anew, if the nodes have said so."""
        return self._inbox.is_new_group

    async def receive(self, timeout: float | None = None) -> Frames:
        """Returns the next message. A timeout or a cancellation loses none."""
        try:
            return await self.__anext__(math.inf if timeout is None else timeout)
        except StopAsyncIteration:
            raise Error("the subscription is closed") from None

    def drain(self) -> None:
        """Unsubscribes. The iteration ends after the messages that were already delivered."""
        self._watch.drain()

    def close(self) -> None:
        self._watch.close()

    async def __aenter__(self) -> Subscription:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def __aiter__(self) -> Subscription:
        return self

    async def __anext__(self, seconds: float = math.inf) -> Frames:
        if (start := time.monotonic()) >= self._yield_at:
            await asyncio.sleep(0)
            self._yield_at = time.monotonic() + SLICE_SECONDS
        while not (message := self._inbox.take()):
            if self._inbox.is_closed:
                self.close()
                raise StopAsyncIteration
            await self._watch.wait(min(_left(start, seconds), self._inbox.patience))
            self._yield_at = time.monotonic() + SLICE_SECONDS
        # This read may have consumed the signal that other tasks wait for.
        self._watch.wake_all()
        return message


class BlockingSubscription:
    """Like `Subscription`, but it blocks. It keeps its client open."""

    def __init__(self, watch: Watch, client: object) -> None:
        self._watch, self._inbox, self._client = watch, watch.inbox, client
        self._threads = ThreadSelector(watch.inbox.descriptor)
        when_dropped(self, watch.close)

    @property
    def dropped(self) -> int:
        """How many messages the nodes have dropped before the last one that was received."""
        return self._inbox.dropped

    @property
    def gaps(self) -> int:
        """How often it was interrupted, and may have missed messages. Reading updates it."""
        return self._inbox.gaps

    @property
    def is_new_group(self) -> bool | None:
        """Whether any join of this member has begun its group anew, if the nodes have said so."""
        return self._inbox.is_new_group

    def receive(self, timeout: float | None = None) -> Frames:
        """Returns the next message. A timeout loses none."""
        try:
            return self._inbox.take() or self._wait(math.inf if timeout is None else timeout)
        except StopIteration:
            raise Error("the subscription is closed") from None

    def drain(self) -> None:
        """Unsubscribes. The iteration ends after the messages that were already delivered.

        Other threads and signal handlers can call it.
        """
        self._watch.drain()

    def close(self) -> None:
        self._watch.close()

    def __enter__(self) -> BlockingSubscription:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> BlockingSubscription:
        return self

    def __next__(self) -> Frames:
        return self._inbox.take() or self._wait(math.inf)

    def _wait(self, seconds: float) -> Frames:
        start = time.monotonic()
        while not self._inbox.is_closed:
            left = min(_left(start, seconds), CHECK_SECONDS, self._inbox.patience)
            try:
                self._threads.selector.select(left)
            except OSError:
                if not self._inbox.is_closed:
                    raise
            if message := self._inbox.take():
                return message
        self.close()
        raise StopIteration


class ThreadSelector(threading.local):
    """Two threads cannot wait in the same selector."""

    def __init__(self, descriptor: int) -> None:
        self.selector = Selector()
        self.selector.register(descriptor, selectors.EVENT_READ)


def _left(start: float, seconds: float) -> float:
    if (left := start + seconds - time.monotonic()) <= 0:
        raise Timeout(f"no message has arrived within {seconds} s")
    return left
