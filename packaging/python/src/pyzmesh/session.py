"""What a client has open in one process: connections, subscriptions and workers."""

import asyncio
import contextlib
import functools
import itertools
import time
import uuid
import weakref
from collections.abc import Callable, Iterator

from .buffer import BufferedPublisher
from .connection import Connection
from .errors import Error, Timeout
from .jobs import current_job
from .link import log
from .loops import Loop, announce, soon
from .nodes import Nodes
from .process import when_dropped
from .publisher import FLUSH_SECONDS, Publisher
from .requests import Kind, Requests
from .status import Health, StatusHandler
from .subscription import Watch
from .workers import Worker

StateHandler = Callable[[str | None], object]
ByLoop = dict[tuple[int, Kind | None], weakref.ref[Requests]]

# How often `close` looks at the workers and the sends, which can be in other threads.
POLL_SECONDS, SENDS_POLL_SECONDS = 0.01, 0.002


class Session:
    """Each loop holds its own connections. Nothing in a loop holds an idle session."""

    def __init__(
        self,
        nodes: Nodes,
        name: bytes | None,
        on_state: StateHandler | None,
        on_status: StatusHandler | None,
        publish_buffer: int,
    ) -> None:
        self._random, self._numbers = uuid.uuid4().hex.encode(), itertools.count()
        self.name = name or self._random
        self.publisher = (
            BufferedPublisher(nodes, publish_buffer) if publish_buffer else Publisher(nodes)
        )
        self._nodes = nodes
        self._on_state = functools.partial(announce, on_state) if on_state else None
        self._by_loop: ByLoop = {}
        self._watches: set[weakref.ref[Watch]] = set()
        self.health = Health(on_status, functools.partial(_note_outage, self._watches))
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
            requests = Requests(self._nodes, self.health, self.name, self._on_state)
        else:
            if (requests := self.requests()).kind:
                requests = Requests(self._nodes, self.health, self.name, None)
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
                await worker.run(self._nodes, self.health)
        finally:
            self._workers.remove(worker)

    def stop(self, grace: float | None = None) -> None:
        """If it finds no worker, it applies to the next one."""
        # Another thread may be starting a worker, which must see this or be seen.
        self._is_stop_due = True
        for worker in self._workers.copy():
            self._is_stop_due = False
            worker.stop(grace)

    async def finish_workers(self) -> None:
        if (job := current_job.get()) and job.worker in self._workers:
            raise Error("a handler cannot wait for its own worker: call stop() instead of close()")
        self.stop()
        while any(it.loop.is_running() for it in self._workers.copy()):
            await asyncio.sleep(POLL_SECONDS)
            self.stop()

    async def close(self) -> None:
        """Raises `Timeout` if acked sends or buffered messages are left. It closes all the same."""
        self.health.close()
        for known in self._watches.copy():
            if watch := known():
                watch.close()
        until = time.monotonic() + FLUSH_SECONDS
        try:
            while self._has_sends() and time.monotonic() < until:  # noqa: ASYNC110 - other threads
                await asyncio.sleep(SENDS_POLL_SECONDS)
        except BaseException:
            if error := self._give_up_sends():
                log.warning("%s", error)
            self._disconnect()
            raise
        error = self._give_up_sends()
        if self.publisher.has_lost():
            log.warning("a connection has ended, so messages of `publish_unacked` may be lost")
        for connection in self._disconnect():
            await connection.flushed(until)
        if error:
            raise error

    def _has_sends(self) -> bool:
        is_buffered = self.publisher.write_buffer() > 0
        running = (it.acked for it in _alive(self._by_loop) if it.loop.is_running())
        return is_buffered or any(it and it.open for it in running)

    def _give_up_sends(self) -> Timeout | None:
        count, trouble = 0, None
        for requests in _alive(self._by_loop):
            if acked := requests.acked:
                count += (left := acked.give_up())
                trouble = trouble or (requests.trouble() if left else None)
        losses = [f"{count} acked sends unconfirmed"] if count else []
        if buffered := self.publisher.discard_buffer():
            losses.append(f"{buffered} unacked messages in its publish buffer")
        if not losses:
            return None
        status = self.health.status()
        trouble = trouble or ("the node is too slow" if status.ready else status.reason)
        return Timeout(f"the client has closed with {' and '.join(losses)}: {trouble}")

    def _disconnect(self) -> list[Connection]:
        """Returns the connections that may still be writing."""
        own = [it for it in _alive(self._by_loop) if _is_current(it.loop)]
        closing = [it for requests in own for it in requests.close(flush=True)]
        closing += self.publisher.disconnect()
        _release(self._by_loop, self.publisher)
        return closing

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


@contextlib.contextmanager
def closing_after(exception: object) -> Iterator[None]:
    """The error of a close must not replace the exception that has ended a `with` block."""
    try:
        yield
    except Error as error:
        if exception is None:
            raise
        log.error("%s", error)


def _alive(by_loop: ByLoop) -> list[Requests]:
    return list(dict.fromkeys(it for known in by_loop.copy().values() if (it := known())))


def _note_outage(watches: set[weakref.ref[Watch]]) -> None:
    for known in watches.copy():
        if watch := known():
            watch.note_outage()


def _release(by_loop: ByLoop, publisher: Publisher) -> None:
    for requests in _alive(by_loop):
        soon(requests.loop, requests.close)
    publisher.release()


def _is_current(loop: Loop) -> bool:
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False
