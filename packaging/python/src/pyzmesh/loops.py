"""Event loops: calls from other threads, fairness, and the loop of a blocking client."""

import asyncio
import contextlib
import inspect
import threading
from collections.abc import Callable, Coroutine
from queue import Empty, SimpleQueue
from typing import Any

from .errors import Error

Loop = asyncio.AbstractEventLoop

# An operation that never has to wait lets other tasks run after this time.
SLICE_SECONDS = 0.002
# Other tasks run after this number of messages.
BATCH = 64
# A signal can reach any thread, but its handler runs only when the main thread wakes.
SIGNAL_SECONDS = 0.5

# A loop holds its tasks only weakly.
_announcing: set[asyncio.Future[object]] = set()


def announce(handler: Callable[..., object], *arguments: object) -> None:
    """Calls a function or coroutine function of the program, without waiting for it."""
    if inspect.isawaitable(result := handler(*arguments)):
        _announcing.add(task := asyncio.ensure_future(result))
        task.add_done_callback(_announcing.discard)


def soon(loop: Loop, function: Callable[[], object]) -> None:
    """Calls a function in the thread of a loop, or here if that loop is closed."""
    try:
        loop.call_soon_threadsafe(function)
    except RuntimeError:
        function()


def wake(future: asyncio.Future[None]) -> None:
    if not future.done() and not future.get_loop().is_closed():
        future.set_result(None)


class Runner:
    """A loop in a thread. Each accepted coroutine ends before the loop."""

    def __init__(self) -> None:
        self._is_stopped = False
        # Reentrant, because signal handlers call the client.
        self._lock = threading.RLock()
        self._loop: Loop | None = None
        self._thread: threading.Thread | None = None

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        started: list[asyncio.Task[T]] = []
        ended: SimpleQueue[asyncio.Task[T]] = SimpleQueue()

        def start() -> None:
            started.append(asyncio.create_task(coroutine))
            started[0].add_done_callback(ended.put)

        with self._lock:
            if self._is_stopped or threading.current_thread() is self._thread:
                coroutine.close()
                raise Error(
                    "the client is closed, or an async handler calls it: use AsyncClient there"
                )
            (self._loop or self.start()).call_soon_threadsafe(start)
        try:
            task = _take(ended)
        except BaseException:
            self.call(lambda: started[0].cancel())
            raise
        return task.result()

    def call(self, function: Callable[[], object]) -> None:
        """Calls a function in the loop, if there is one."""
        if self._loop:
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(function)

    def post(self, function: Callable[[], object]) -> None:
        """Like `call`, but starts the loop if it has never run."""
        with self._lock:
            if not self._is_stopped:
                (self._loop or self.start()).call_soon_threadsafe(function)

    def stop(self) -> None:
        with self._lock:
            self._is_stopped = True
        self.call(lambda: asyncio.get_running_loop().stop())

    def join(self) -> None:
        if self._thread and self._thread is not threading.current_thread():
            self._thread.join()

    def start(self) -> Loop:
        # The default loop of Windows cannot watch ZeroMQ sockets.
        loop = asyncio.SelectorEventLoop()
        thread = threading.Thread(target=self._serve, args=[loop], name="pyzmesh", daemon=True)
        thread.start()
        self._loop, self._thread = loop, thread
        return loop

    def _serve(self, loop: Loop) -> None:
        def stop(_: object) -> None:
            loop.stop()

        while True:
            try:
                loop.run_forever()
            except SystemExit, KeyboardInterrupt:
                # These also reach the thread that waits for their task. They can undo a stop.
                if self._is_stopped:
                    loop.stop()
                continue
            if self._is_stopped:
                if not (tasks := asyncio.all_tasks(loop)):
                    break
                tasks.pop().add_done_callback(stop)
        # The callbacks of the last tasks are still due.
        loop.stop()
        loop.run_forever()
        loop.close()


def _take[T](queue: SimpleQueue[T]) -> T:
    while True:
        with contextlib.suppress(Empty):
            return queue.get(timeout=SIGNAL_SECONDS)
