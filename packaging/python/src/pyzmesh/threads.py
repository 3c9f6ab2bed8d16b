"""Threads for plain handlers. A `ThreadPoolExecutor` refuses work after the main thread's end."""

import asyncio
import atexit
import contextlib
import contextvars
import ctypes
import functools
import threading
import time
from collections.abc import Callable
from queue import SimpleQueue

from .errors import TimeLimit
from .loops import soon, wake
from .process import PerProcess

# How often the exit of the process looks at the running handlers.
POLL_SECONDS = 0.05


class Call:
    """One call of a function in a thread. An interrupt never reaches the thread's next call."""

    def __init__(self, function: Callable[[object], object], argument: object) -> None:
        self.is_interrupted = False
        self._function, self._argument = function, argument
        self._context = contextvars.copy_context()
        self._ended: asyncio.Future[None] = asyncio.Future()
        self._lock = threading.Lock()
        self._thread: int | None = None
        self._result: object = None
        self._error: BaseException | None = None

    async def result(self) -> object:
        await self._ended
        if self._error is not None:
            raise self._error
        return self._result

    def interrupt(self) -> None:
        """Raises `TimeLimit` in the thread when it next runs Python code. Call it only once."""
        with self._lock:
            self.is_interrupted = True
            # Only CPython can do this.
            if self._thread is not None and hasattr(ctypes, "pythonapi"):
                thread, kind = ctypes.c_ulong(self._thread), ctypes.py_object(TimeLimit)
                ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, kind)

    def run(self) -> None:
        try:
            try:
                self._set_thread(threading.get_ident())
                if self.is_interrupted or self._ended.cancelled():
                    raise TimeLimit
                self._result = self._context.run(self._function, self._argument)
            finally:
                self._set_thread(None)
        except BaseException as error:
            self._error = error
        self._end()

    def refuse(self) -> None:
        self._error = RuntimeError("cannot start a handler at interpreter shutdown")
        self._end()

    def _end(self) -> None:
        soon(self._ended.get_loop(), functools.partial(wake, self._ended))

    def _set_thread(self, thread: int | None) -> None:
        with self._lock:
            self._thread = thread


class Threads:
    """Has a thread for each unfinished call, up to a limit. Only its worker's loop uses it."""

    def __init__(self, limit: int) -> None:
        self._calls: SimpleQueue[Call | None] = SimpleQueue()
        self._limit, self._count, self._unfinished = limit, 0, 0

    def add(self) -> None:
        threading.Thread(target=self._serve, name="pyzmesh-handler", daemon=True).start()
        self._count += 1

    async def run(self, call: Call) -> object:
        self._unfinished += 1
        try:
            if self._count < min(self._unfinished, self._limit):
                # If the system has no further thread, the call waits for an existing one.
                with contextlib.suppress(RuntimeError):
                    self.add()
            self._calls.put(call)
            return await call.result()
        finally:
            self._unfinished -= 1

    def close(self) -> None:
        for _ in range(self._count):
            self._calls.put(None)

    def _serve(self) -> None:
        running = _running.get()
        while (call := self._calls.get()) is not None:
            running.add(call)
            if not _exiting.is_set():
                call.run()
            else:
                call.refuse()
            running.discard(call)
            del call


_running = PerProcess(set[Call])
_exiting = threading.Event()


@atexit.register
def _finish_calls() -> None:
    """The exit waits for the handlers that are running, unless their time is up."""
    _exiting.set()
    running = _running.get()
    for call in running.copy():
        while call in running and not call.is_interrupted:
            time.sleep(POLL_SECONDS)
