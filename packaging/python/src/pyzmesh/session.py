"""What a client has open in one process: connections, subscriptions and workers."""

import asyncio
import functools
import inspect
import itertools
import uuid
import weakref
from collections.abc import Callable

from .errors import Error
from .loops import Loop, soon
from .nodes import Nodes
from .process import when_dropped
from .publisher import Publisher
from .requests import Requests
from .subscription import Watch
from .workers import Worker, in_handler

StateHandler = Callable[[str | None], object]
ByLoop = dict[tuple[int, type[Requests]], weakref.ref[Requests]]

# How often `close` looks at the workers, which can be in other threads.
POLL_SECONDS = 0.01

# A loop holds its tasks only weakly.
_announcing: set[asyncio.Future[object]] = set()


class Session:
    """Each loop holds its own connections. Nothing in a loop holds an idle session."""

    def __init__(self, nodes: Nodes, name: bytes | None, on_state: StateHandler | None) -> None:
        self._random, self._numbers = uuid.uuid4().hex.encode(), itertools.count()
        self.name = name or self._random
        self.publisher = Publisher(nodes)
        self._nodes = nodes
        self._on_state = functools.partial(_announce, on_state) if on_state else None
        self._by_loop: ByLoop = {}
        self._watches: set[weakref.ref[Watch]] = set()
        self._workers: set[Worker] = set()
        when_dropped(self, functools.partial(_release, self._by_loop, self.publisher))

    def new_id(self) -> bytes:
        return b"%.20s%x" % (self._random, next(self._numbers))

    def requests(self, kind: type[Requests] = Requests) -> Requests:
        """Gets have their own connection, since a node stops reading from a throttled pusher."""
        key = id(asyncio.get_running_loop()), kind
        if (known := self._by_loop.get(key)) and (requests := known()):
            return requests
        self._forget_closed_loops()
        if kind is Requests:
            requests = kind(self._nodes, self.name, self._on_state)
        else:
            self._track_state()
            requests = kind(self._nodes, None, None)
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
        self._workers.add(worker)
        try:
            await worker.run(self._nodes)
        finally:
            self._workers.remove(worker)

    def stop(self) -> None:
        for worker in self._workers.copy():
            if _is_current(worker.loop):
                worker.stop()
            else:
                soon(worker.loop, worker.stop)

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
        closing = [it.close(flush=True) for it in _alive(self._by_loop) if _is_current(it.loop)]
        closing.append(self.publisher.disconnect())
        _release(self._by_loop, self.publisher)
        for connection in filter(None, closing):
            await connection.flushed()

    def _track_state(self) -> None:
        """The connection for requests shows the state, whatever else the program uses."""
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
    return [requests for known in by_loop.copy().values() if (requests := known())]


def _release(by_loop: ByLoop, publisher: Publisher) -> None:
    for requests in _alive(by_loop):
        soon(requests.loop, requests.close)
    publisher.disconnect()


def _is_current(loop: Loop) -> bool:
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False


def _announce(handler: StateHandler, node: str | None) -> None:
    if inspect.isawaitable(result := handler(node)):
        _announcing.add(task := asyncio.ensure_future(result))
        task.add_done_callback(_announcing.discard)
