"""What a client has open in one process: connections, subscriptions and workers."""

import asyncio
import functools
import itertools
import time
import uuid
import weakref
from collections.abc import Callable

from .errors import Error
from .loops import Loop, announce, soon
from .nodes import Nodes
from .process import when_dropped
from .publisher import FLUSH_SECONDS, Publisher
from .requests import Kind, Requests
from .subscription import Watch
from .workers import Worker, in_handler

StateHandler = Callable[[str | None], object]
ByLoop = dict[tuple[int, Kind | None], weakref.ref[Requests]]

# How often `close` looks at the workers, which can be in other threads.
POLL_SECONDS = 0.01


class Session:
    """Each loop holds its own connections. Nothing in a loop holds an idle session."""

    def __init__(self, nodes: Nodes, name: bytes | None, on_state: StateHandler | None) -> None:
        self._random, self._numbers = uuid.uuid4().hex.encode(), itertools.count()
        self.name = name or self._random
        self.publisher = Publisher(nodes)
        self._nodes = nodes
        self._on_state = functools.partial(announce, on_state) if on_state else None
        self._by_loop: ByLoop = {}
        self._watches: set[weakref.ref[Watch]] = set()
        self._workers: set[Worker] = set()
        self._is_stop_due = False
        when_dropped(self, functools.partial(_release, self._by_loop, self.publisher))

    def new_id(self) -> bytes:
        return b"%.20s%x" % (self._random, next(self._numbers))

    def requests(self, kind: Kind | None = None) -> Requests:
        """Without a kind, it is the first of this loop, which also serves the first kind in use."""
        key = id(asyncio.get_running_loop()), kind
        if (known := self._by_loop.get(key)) and (requests := known()):
            return requests
        self._forget_closed_loops()
        if kind is None:
            requests = Requests(self._nodes, self.name, self._on_state)
        else:
            if (requests := self.requests()).kind:
                requests = Requests(self._nodes, self.name, None)
            requests.assign(kind)
        self._by_loop[key] = weakref.ref(requests)
        return requests

    def node(self) -> str | None:
        links = (it.link for it in _alive(self._by_loop) if not it.loop.is_closed())
        return next(filter(None, (it.address for it in links)), None)

    def add(self, watch: Watch) -> None:
        self._track_state()
        self._watches.add(weakref.ref(watch, self._watches.discard))

    async def run(self, worker: Worker) -> None:
        self._track_state()
        if len(self._nodes.addresses) == 1:
            # A leaving node accepts no new connection, and would wait for a job that waits for one.
            for kind in (Kind.CALLS, Kind.ACKED, Kind.GETS):
                self.requests(kind)
        self._workers.add(worker)
        try:
            if self._is_stop_due:
                # Workers that start together all return.
                await asyncio.sleep(0)
                self._is_stop_due = False
            else:
                await worker.run(self._nodes)
        finally:
            self._workers.remove(worker)

    def stop(self) -> None:
        """If it finds no worker, it applies to the next one."""
        # Another thread may be starting a worker, which must see this or be seen.
        self._is_stop_due = True
        for worker in self._workers.copy():
            self._is_stop_due = False
            worker.stop()

    async def finish_workers(self) -> None:
        if in_handler.get() in self._workers:
            raise Error("a handler cannot wait for its own worker: call stop() instead of close()")
        self.stop()
        while any(it.loop.is_running() for it in self._workers.copy()):
            await asyncio.sleep(POLL_SECONDS)
            self.stop()

    async def close(self) -> None:
        for known in self._watches.copy():
            if watch := known():
                watch.close()
        own = [it for it in _alive(self._by_loop) if _is_current(it.loop)]
        closing = [it for requests in own for it in requests.close(flush=True)]
        closing += self.publisher.disconnect()
        _release(self._by_loop, self.publisher)
        until = time.monotonic() + FLUSH_SECONDS
        for connection in closing:
            await connection.flushed(until)

    def _track_state(self) -> None:
        """The first connection for requests shows the state, whatever else the program uses."""
        self.requests()

    def _forget_closed_loops(self) -> None:
        for key, known in self._by_loop.copy().items():
            requests = known()
            if requests and not requests.loop.is_closed():
                continue
            # Another thread may have replaced or removed the entry.
            if self._by_loop.get(key) is known:
                removed = self._by_loop.pop(key, None)
                if removed and requests:
                    requests.close()


def _alive(by_loop: ByLoop) -> list[Requests]:
    return list(dict.fromkeys(it for known in by_loop.copy().values() if (it := known())))


def _release(by_loop: ByLoop, publisher: Publisher) -> None:
    for requests in _alive(by_loop):
        soon(requests.loop, requests.close)
    publisher.disconnect()


def _is_current(loop: Loop) -> bool:
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False
