"""What all workers share."""

import asyncio
import contextlib
import contextvars
import inspect
import math
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Any, cast

from . import errors
from .channel import Channel
from .errors import BadRequest, Error, Failed, Reject, Retry, TimeLimit
from .frames import ERROR, SUBSCRIBED, Frames, readable
from .jobs import Job, current_job
from .link import Link, log
from .loops import announce, soon, wake
from .nodes import Nodes
from .notices import NodeState, is_about_stop
from .registration import SYNC, SYNCED, Registration
from .status import Health
from .threads import Call, Threads

ReadyHandler = Callable[[], object]

TICK_SECONDS = 0.25
# How long a stopping worker looks for a node that takes its acks.
FLUSH_SECONDS = 10.0
MAX_REASON_BYTES = 1024
NO_JOBS = frozenset([ERROR, SUBSCRIBED, SYNCED])
# The id of the sync that follows a first registration.
REGISTERED = b"registered"


@dataclass(frozen=True)
class Terms:
    """The arguments that `serve` and `work` share."""

    concurrency: int
    grace: float | None
    on_ready: ReadyHandler | None

    def __post_init__(self) -> None:
        if not 1 <= self.concurrency <= 10_000:
            raise ValueError(f"concurrency is {self.concurrency}: it must be from 1 to 10000")
        check_grace(self.grace)


def check_grace(grace: float | None) -> None:
    if grace is not None and not grace >= 0:
        raise ValueError(f"grace is {grace}: it must be 0 or more seconds")


class NotBegun(Exception):
    """The deadline of a request has passed before its handler could begin."""


class Worker:
    """Runs a handler for each message, `concurrency` at a time.

    It is registered at the current node of its link. It keeps the channel to a former node while
    jobs from there run, or may still arrive.
    """

    # Whether a leaving node still gives it jobs.
    WORKS_IN_DRAIN = False

    def __init__(
        self,
        name: bytes,
        registration: Registration,
        handler: Callable[[Any], object],
        terms: Terms,
    ) -> None:
        concurrency = terms.concurrency
        self.loop = asyncio.get_running_loop()
        # Each job starts with a copy of this, whichever callback has received it.
        self._context = contextvars.copy_context()
        self._name, self._registration = name, registration
        self._handler, self._concurrency = handler, concurrency
        self._is_async = inspect.iscoroutinefunction(handler)
        self._slots = asyncio.Semaphore(concurrency)
        self._threads = Threads(concurrency)
        self._running: dict[asyncio.Task[None], Job] = {}
        self._has_worked = self._is_stopping = self._is_cancelled = self._is_aborted = False
        # Whether the end of a job changes neither the credit nor the channels.
        self._is_steady = False
        self._report_at = 0.0
        self._grace, self._abort_at = terms.grace, math.inf
        self._on_ready = terms.on_ready
        # The channel whose answer will confirm the first registration.
        self._confirming: Channel | None = None
        self._woken: asyncio.Future[None] = self.loop.create_future()
        self._warnings: set[str] = set()
        self._error: BaseException | None = None

    async def run(self, nodes: Nodes, health: Health) -> None:
        """After a stop or a first cancellation, finishes what it has begun."""
        if not self._is_async:
            self._threads.add()
        self._link = Link(nodes, health, self._receive, self._handle_change)
        try:
            try:
                while not self._is_stopping:
                    await self._tick()
            except asyncio.CancelledError:
                self._is_cancelled = True
                raise
            finally:
                await self._finish()
        finally:
            self._abort()
            self._warn_of_unsent()
            for running in self._running:
                running.cancel()
            self._threads.close()
            for connection in self._link.close(flush=True):
                await connection.flushed()
        if self._error:
            raise self._error

    def stop(self, grace: float | None = None) -> None:
        """Any thread can call it, and so can a signal handler that has interrupted the loop."""
        if grace is None and not self._is_stopping:
            grace = self._grace
        if grace is not None:
            self._abort_at = min(self._abort_at, time.monotonic() + grace)
        self._is_stopping = True
        soon(self.loop, lambda: wake(self._woken))

    async def _tick(self, until: float = math.inf) -> None:
        self._woken = self.loop.create_future()
        await asyncio.wait([self._woken], timeout=min(self._report_at, until) - time.monotonic())
        self._maintain()

    async def _finish(self) -> None:
        self.stop()
        self._maintain()
        while self._expects_jobs() or self._has_jobs():
            if time.monotonic() >= self._abort_at:
                self._end_grace()
                break
            await self._tick(self._abort_at)
        if self._running:
            # A stop does not wait long for jobs beyond their time limit.
            await asyncio.wait(self._running, timeout=TICK_SECONDS)
        until = time.monotonic() + FLUSH_SECONDS
        while self._count_unsent() and time.monotonic() < until:
            await self._tick()

    def _end_grace(self) -> None:
        """The node hears nothing more of these jobs, so it counts a lost worker and no failure."""
        if self._running:
            text = "the grace period of %r has ended with %d unfinished jobs: they are cancelled"
            log.warning(text, readable(self._name), len(self._running))
        self._abort()
        for task, job in self._running.items():
            if job.task:
                job.interrupt()
            else:
                task.cancel()

    def _abort(self) -> None:
        self._is_aborted = True

    def _warn_of_unsent(self) -> None:
        if count := self._count_unsent():
            log.warning(
                "the worker of %r has ended with %d reports that no node has confirmed: "
                "these tasks can run again",
                readable(self._name),
                count,
            )

    def _has_jobs(self) -> bool:
        """Whether there are jobs that a stop waits for."""
        return not all(it.is_expired for it in self._running.values())

    def _expects_jobs(self) -> bool:
        channels = filter(None, [self._link.current, *self._link.retired])
        return any(map(self._registration.is_ending, channels))

    def _handle_change(self) -> None:
        self._report_at = 0.0
        self._maintain()
        wake(self._woken)

    def _maintain(self) -> None:
        link = self._link
        for channel in link.retired.copy():
            if self._needs(channel):
                self._registration.prolong(channel)
            if self._can_release(channel):
                self._registration.forget(channel)
                link.release(channel, flush=True)
                self._drop_waiting(channel)
                self._handle_release(channel)
                self._report_at = 0.0
        if is_due := time.monotonic() >= self._report_at:
            self._report_at = time.monotonic() + TICK_SECONDS
            # A job removes itself, which saves a callback, unless it is cancelled before it begins.
            self._running = {it: job for it, job in self._running.items() if not it.done()}
            self._report()
        if link.current:
            self._register(link.current, is_due)
        # Only now, so that the worker is registered somewhere at all times.
        for channel in link.retired:
            self._registration.end(channel, channel.state is NodeState.LEAVING)
        has_full_credit = self._registration.credit(link.current) == self._concurrency
        self._is_steady = has_full_credit and not link.retired

    def _drop_waiting(self, channel: Channel) -> None:
        """The mesh gives the jobs of an ended connection to other workers, or fails them."""
        for task, job in list(self._running.items()):
            if job.channel is channel and not job.task:
                self._drop(task)

    def _drop(self, task: asyncio.Task[None]) -> None:
        """Ends a job whose handler has not begun."""
        task.cancel()
        del self._running[task]

    def _register(self, channel: Channel, is_due: bool) -> None:
        if self._is_stopping or (channel.state is NodeState.LEAVING and not self.WORKS_IN_DRAIN):
            return self._registration.end(channel, channel.state is NodeState.LEAVING)
        credit = self._credit(channel)
        is_waiting = is_due and len(self._running) < self._concurrency
        if credit and (is_waiting or credit != self._registration.credit(channel)):
            self._registration.renew(channel, credit)
            if self._on_ready:
                self._ask_for_confirmation(channel)

    def _ask_for_confirmation(self, channel: Channel) -> None:
        """A node answers only to refuse a registration, and does so before it answers a sync."""
        # At a leaving node, a sync would end the registration.
        if channel is not self._confirming and channel.state is not NodeState.LEAVING:
            self._confirming = channel
            channel.send([SYNC, REGISTERED])

    def _announce_ready(self) -> None:
        if self._on_ready:
            self.loop.call_soon(announce, self._on_ready)
        self._on_ready = None

    def _can_release(self, channel: Channel) -> bool:
        if channel.state in (NodeState.CLOSED, NodeState.GONE):
            return True
        if self._registration.credit(channel) or self._registration.is_ending(channel):
            return False
        return not self._needs(channel)

    def _needs(self, channel: Channel) -> bool:
        return any(it.channel is channel for it in self._running.values())

    def _channel_of(self, job: Job) -> Channel:
        if not job.channel.is_open and self._link.current:
            job.channel = self._link.current
        return job.channel

    def _receive(self, channel: Channel, message: Frames) -> None:
        if message[0] in NO_JOBS:
            self._handle_answer(channel, message)
        elif self._is_aborted:
            return
        elif run := self._begin(job := Job(self, message[0], channel), message[1:]):
            self._has_worked = True
            self._running[self._context.run(self.loop.create_task, run)] = job
        if not self._is_steady:
            wake(self._woken)

    def _handle_answer(self, channel: Channel, message: Frames) -> None:
        # An old node refuses a sync, but that also follows the jobs that it has sent.
        if message[0] == SYNCED or (message[0] == ERROR and message[2].startswith(SYNC + b" ")):
            if channel is self._confirming:
                self._confirming = None
                if self._registration.credit(channel) and not self._is_stopping:
                    self._announce_ready()
            elif message[1] != REGISTERED:
                self._registration.note_synced(channel)
        elif message[0] == ERROR and is_about_stop(message):
            self._link.abandon(channel)
        elif message[0] == ERROR:
            self._fail(errors.from_frames(message[1], message[2]), message[3])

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
        current_job.set(job)
        task = cast("asyncio.Task[None]", asyncio.current_task(self.loop))
        await self._slots.acquire()
        if job.channel.has_ended():
            self._slots.release()
            self._running.pop(task, None)
            raise asyncio.CancelledError
        job.task = task
        try:
            if job.deadline < math.inf and time.monotonic() >= job.deadline:
                raise NotBegun
            if self._is_async:
                return await cast("Awaitable[object]", self._handler(argument))
            job.call = Call(self._invoke, argument)
            result = await self._threads.run(job.call)
            job.call = None
            return await result if inspect.isawaitable(result) else result
        except (asyncio.CancelledError, TimeLimit) as error:
            if self._is_aborted or (not job.is_expired and await self._is_loop_ending()):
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
            self._running.pop(task, None)
            if self._is_stopping and self._link.current:
                # Otherwise, the outcome of this job would bring another one.
                self._register(self._link.current, False)
            if not self._is_steady:
                wake(self._woken)

    async def _is_loop_ending(self) -> bool:
        """`asyncio.run` cancels a worker and its jobs at once, in any order. That is no failure."""
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(0)
        return self._is_cancelled or self._is_aborted

    def _invoke(self, argument: object) -> object:
        try:
            return self._handler(argument)
        except (StopIteration, GeneratorExit, SystemExit) as error:
            # A coroutine cannot pass on the first two. In a thread, the third ends no program.
            raise RuntimeError(f"the handler has raised {_text_of(error, repr)}") from error

    def _reason(self, error: Exception, task_id: str | None = None) -> bytes:
        text = _text_of(error)
        is_reason = isinstance(error, Failed | Reject | Retry)
        # A `Failed` with an id is no decision of the handler, but the error of its own call.
        if not is_reason or (isinstance(error, Failed) and error.id is not None):
            task = f" for task {task_id}" if task_id else ""
            log.error("the handler of %r has failed%s", readable(self._name), task, exc_info=error)
        if not is_reason:
            text = f"{type(error).__name__}: {text}"
        return text.encode(errors="replace")[:MAX_REASON_BYTES]

    def _begin(self, job: Job, body: Frames) -> Coroutine[Any, Any, None] | None:
        raise NotImplementedError

    def _credit(self, channel: Channel) -> int:
        """The credit for the current node. With 0, the registration stays as it is."""
        raise NotImplementedError

    def _report(self) -> None:
        """Sends the reports that are due."""

    def _count_unsent(self) -> int:
        """The outcomes that wait for a node, including the last acks at a lost one."""
        return 0

    def _handle_release(self, channel: Channel) -> None:
        """The connection has ended."""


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
