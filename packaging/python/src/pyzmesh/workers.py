"""Workers of queues and services."""

import asyncio
import contextvars
import inspect
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass
from typing import Any, cast

from . import errors
from .errors import BadRequest, Error, Failed, Reject, Retry, TimeLimit
from .frames import ERROR, SUBSCRIBED, Frame, Frames, Task, encode
from .link import Link, log
from .loops import wake
from .nodes import Nodes
from .threads import Call, Threads

Reply = Frame | Sequence[Frame] | None
TaskHandler = Callable[[Task], object]
RequestHandler = Callable[[Frames], Reply | Awaitable[Reply]]

TICK_SECONDS = 0.25
# A node that dies takes its last acks with it. They are sent again to the next one.
RESEND_SECONDS = 10.0
EXTRA_RESENDS = 100
# How long a stopping worker looks for a node that takes its acks.
FLUSH_SECONDS = 10.0
MAX_REASON_BYTES = 1024
RETRY = b"$zmesh.retry"
REJECT = b"$zmesh.reject"

# The worker whose handler is running.
in_handler: contextvars.ContextVar[object] = contextvars.ContextVar("in_handler", default=None)


@dataclass(slots=True)
class Job:
    """One run of the handler. `id` has the latest redelivery mark."""

    id: bytes
    # Set when the handler begins.
    task: asyncio.Task[None] | None = None
    # Set while a thread runs the handler.
    call: Call | None = None
    is_expired: bool = False


class Worker:
    """Runs a handler for each message, `concurrency` at a time."""

    join: bytes
    leave: bytes

    def __init__(self, name: Frame, handler: Callable[[Any], object], concurrency: int) -> None:
        if not 1 <= concurrency <= 10_000:
            raise ValueError(f"concurrency is {concurrency}: it must be from 1 to 10000")
        self.loop = asyncio.get_running_loop()
        [self._name], self._handler, self._concurrency = encode(name), handler, concurrency
        self._joining = [self.join, self._name, b"%d" % concurrency]
        self._leaving = [self.leave, self._name]
        self._is_async = inspect.iscoroutinefunction(handler)
        self._slots = asyncio.Semaphore(concurrency)
        self._threads = Threads(concurrency)
        self._running: set[asyncio.Task[None]] = set()
        # Running jobs beyond their time limit. A stop does not wait long for them.
        self._expired: set[asyncio.Task[None]] = set()
        self._has_worked = self._is_stopping = self._is_aborted = False
        self._woken: asyncio.Future[None] = self.loop.create_future()
        self._warnings: set[str] = set()
        self._error: BaseException | None = None

    async def run(self, nodes: Nodes) -> None:
        """After a stop or a first cancellation, finishes what it has begun."""
        if not self._is_async:
            self._threads.add()
        self._link = Link(nodes, self._receive, lambda: wake(self._woken))
        try:
            try:
                while not self._is_stopping:
                    self._report()
                    self._forget_ended()
                    if len(self._running) < self._concurrency:
                        self._link.send(self._joining)
                    await self._tick()
            finally:
                await self._finish()
        finally:
            self._is_aborted = True
            for running in self._running:
                running.cancel()
            self._threads.close()
            if connection := self._link.close(flush=True):
                await connection.flushed()
        if self._error:
            raise self._error

    def stop(self) -> None:
        if not self._is_stopping and not self.loop.is_closed():
            self._is_stopping = True
            self._link.send(self._leaving)
            wake(self._woken)

    async def _tick(self) -> None:
        self._woken = self.loop.create_future()
        await asyncio.wait([self._woken], timeout=TICK_SECONDS)

    async def _finish(self) -> None:
        self.stop()
        while self._running:
            self._report()
            await asyncio.wait(self._running, timeout=TICK_SECONDS)
            self._forget_ended()
            if self._running <= self._expired:
                break
        until = time.monotonic() + FLUSH_SECONDS
        while not self._report() and time.monotonic() < until:
            await self._tick()

    def _receive(self, message: Frames | Error) -> None:
        if isinstance(message, Error):
            self._handle_loss()
        elif message[0] == ERROR:
            self._fail(errors.from_frames(message[1], message[2]), message[3])
        elif message[0] != SUBSCRIBED and (job := self._begin(message[0], message[1:])):
            self._has_worked = True
            self._running.add(self.loop.create_task(job))

    def _forget_ended(self) -> None:
        """A job removes itself, which saves a callback, unless it is cancelled before it begins."""
        self._running = {it for it in self._running if not it.done()}

    def _stop_with(self, error: BaseException) -> None:
        self._error = self._error or error
        self.stop()

    def _fail(self, error: Error, id: bytes) -> None:
        # Older nodes refuse reports of progress, which is no reason to stop.
        if not (self._has_worked and isinstance(error, BadRequest)):
            self._stop_with(error)
        elif str(error) not in self._warnings and len(self._warnings) < 100:
            self._warnings.add(str(error))
            log.warning("the node has refused a message of this worker: %s", error)

    async def _call(self, job: Job, argument: object) -> Any:
        in_handler.set(self)
        task = cast("asyncio.Task[None]", asyncio.current_task(self.loop))
        await self._slots.acquire()
        job.task = task
        try:
            if self._is_async:
                return await cast("Awaitable[object]", self._handler(argument))
            job.call = Call(self._invoke, argument)
            result = await self._threads.run(job.call)
            job.call = None
            return await result if inspect.isawaitable(result) else result
        except (asyncio.CancelledError, TimeLimit) as error:
            if self._is_aborted:
                raise asyncio.CancelledError from error
            if job.is_expired:
                raise RuntimeError("the job has exceeded its time limit") from error
            raise RuntimeError("the handler was cancelled") from error
        except (Exception, GeneratorExit) as error:
            if _is_about_shutdown(error):
                self._stop_with(Error(f"{error}: let the main thread wait for the worker"))
            raise
        except BaseException as error:
            self._stop_with(error)
            raise RuntimeError(f"the handler has raised {_text_of(error, repr)}") from error
        finally:
            self._slots.release()
            self._running.discard(task)

    def _invoke(self, argument: object) -> object:
        try:
            return self._handler(argument)
        except (StopIteration, GeneratorExit, SystemExit) as error:
            # A coroutine cannot pass on the first two. In a thread, the third ends no program.
            raise RuntimeError(f"the handler has raised {_text_of(error, repr)}") from error

    def _reason(self, error: Exception) -> bytes:
        text = _text_of(error)
        if not isinstance(error, Failed | Reject | Retry):
            log.error("the handler of %r has failed", self._name, exc_info=error)
            text = f"{type(error).__name__}: {text}"
        return text.encode(errors="replace")[:MAX_REASON_BYTES]

    def _begin(self, id: bytes, body: Frames) -> Coroutine[Any, Any, None] | None:
        raise NotImplementedError

    def _report(self) -> bool:
        """Sends the reports that are due. Returns whether none is left."""
        return True

    def _handle_loss(self) -> None:
        """The connection has ended."""


class ServiceWorker(Worker):
    join, leave = b"$zmesh.serve", b"$zmesh.unserve"

    async def _begin(self, id: bytes, body: Frames) -> None:
        try:
            reply = await self._call(Job(id), body)
            frames = (
                reply if isinstance(reply, (list, tuple)) else [b"" if reply is None else reply]
            )
            self._link.send([id, *encode(*frames)])
        except Exception as error:
            self._link.send([b"$zmesh.fail-request", id, self._reason(error)])


class QueueWorker(Worker):
    join, leave = b"$zmesh.work", b"$zmesh.unwork"

    def __init__(self, name: Frame, handler: TaskHandler, concurrency: int) -> None:
        super().__init__(name, handler, concurrency)
        # The jobs within their time limit, by their ids without a mark.
        self._held: dict[bytes, Job] = {}
        self._unsent: deque[Frames] = deque()
        self._acked: deque[tuple[float, Frames]] = deque(maxlen=concurrency + EXTRA_RESENDS)
        # The last rejections, by their ids without a mark.
        self._rejected: dict[bytes, tuple[float, Frames]] = {}
        self._retries: deque[Frames] = deque(maxlen=concurrency + EXTRA_RESENDS)

    def _begin(self, id: bytes, body: Frames) -> Coroutine[Any, Any, None] | None:
        plain, mark, _ = id.partition(b".")
        if job := self._held.get(plain):
            job.id = id
            return None
        # A repeated rejection would override the outcome of this run.
        self._rejected.pop(plain, None)
        self._held[plain] = job = Job(id)
        return self._do(plain, job, Task(plain.decode(), body, bool(mark)))

    async def _do(self, id: bytes, job: Job, task: Task) -> None:
        try:
            await self._call(job, task)
            outcome = [b"$zmesh.done", job.id]
        except Retry as retry:
            outcome = [RETRY, job.id, b"%d" % round(retry.after * 1000), self._reason(retry)]
        except Exception as error:
            verb = REJECT if isinstance(error, Reject) else b"$zmesh.failed"
            outcome = [verb, job.id, self._reason(error)]
        finally:
            if not job.is_expired:
                del self._held[id]
        self._unsent.append(outcome)
        self._send_outcomes()

    def _fail(self, error: Error, id: bytes) -> None:
        if error.code == "time_limit":
            return self._expire(id)
        if self._retries and str(error).startswith("$zmesh.retry is not a command"):
            # An older node refuses each retry, in order.
            _, task, _, reason = self._retries.popleft()
            self._unsent.append([b"$zmesh.failed", task, reason])
            self._send_outcomes()
        super()._fail(error, id)

    def _expire(self, id: bytes) -> None:
        plain = id.partition(b".")[0]
        job = self._held.get(plain)
        if not (job and job.task and job.id == id):
            return
        log.warning("task %s of %r has exceeded its time limit", plain.decode(), self._name)
        del self._held[plain]
        job.is_expired = True
        self._expired.add(job.task)
        job.task.add_done_callback(self._expired.discard)
        if job.call:
            job.call.interrupt()
        else:
            job.task.cancel()

    def _send_outcomes(self) -> bool:
        while self._unsent and self._link.send(self._unsent[0]):
            outcome = self._unsent.popleft()
            if outcome[0] == RETRY:
                self._retries.append(outcome)
            elif outcome[0] == REJECT:
                self._rejected[outcome[1].partition(b".")[0]] = (time.monotonic(), outcome)
                if len(self._rejected) > self._concurrency + EXTRA_RESENDS:
                    del self._rejected[next(iter(self._rejected))]
            # A repeated `failed` would count twice.
            elif outcome[0] != b"$zmesh.failed":
                self._acked.append((time.monotonic(), outcome))
        return not self._unsent

    def _report(self) -> bool:
        for job in self._held.values():
            # The time limit runs from the first report.
            if job.task:
                self._link.send([b"$zmesh.working", job.id])
        return self._send_outcomes()

    def _handle_loss(self) -> None:
        since = time.monotonic() - RESEND_SECONDS
        sent = [*self._acked, *self._rejected.values()]
        self._unsent.extend(outcome for at, outcome in sent if at >= since)
        self._acked.clear()
        self._rejected.clear()
        self._retries.clear()


class GroupWorker(QueueWorker):
    join, leave = b"$zmesh.subscribe", b"$zmesh.unsubscribe"

    def __init__(
        self, prefix: Frame, handler: TaskHandler, concurrency: int, group: Frame, sticky: bool
    ) -> None:
        super().__init__(prefix, handler, concurrency)
        self._joining = encode(self.join, prefix, group, str(concurrency))
        self._joining += [b"sticky"] if sticky else []
        self._leaving = encode(self.leave, prefix, group)


def _text_of(error: BaseException, show: Callable[[object], str] = str) -> str:
    """A failure must be reported even if the methods of its exception are broken."""
    try:
        return show(error)
    except Exception:
        return f"<unprintable {type(error).__name__}>"


def _is_about_shutdown(error: BaseException) -> bool:
    """Executors refuse all work once the main thread has ended, so every task would fail."""
    is_refusal = isinstance(error, RuntimeError) and "shutdown" in _text_of(error)
    return is_refusal and not threading.main_thread().is_alive()
