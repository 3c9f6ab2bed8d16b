"""The workers of services, and the deadlines of their requests."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any

from .channel import Channel
from .errors import TimeLimit
from .frames import Frame, Frames, encode, readable
from .jobs import Job
from .link import log
from .registration import Registration
from .workers import NotBegun, Terms, Worker

Reply = Frame | Sequence[Frame] | None
RequestHandler = Callable[[Frames], Reply | Awaitable[Reply]]

EXPIRED, FAIL = b"$zmesh.expired", b"$zmesh.fail-request"
# The alarm looks at all jobs, so it rings at most once in this time.
ALARM_SECONDS = 0.01
# The log has at most one line about late handlers in this time.
LATE_LOG_SECONDS = 10.0


class ServiceWorker(Worker):
    """One alarm serves the deadlines of all jobs. It is set for the earliest, or before."""

    WORKS_IN_DRAIN = True

    def __init__(
        self, service: Frame, handler: RequestHandler, terms: Terms, cancels: bool
    ) -> None:
        [name] = encode(service)
        registration = Registration(b"$zmesh.serve", b"$zmesh.unserve", [[name]], _options)
        super().__init__(name, registration, handler, terms)
        self._cancels = cancels
        self._alarm: asyncio.TimerHandle | None = None
        self._alarm_at = math.inf
        self._log_at, self._unlogged = 0.0, 0

    def _credit(self, channel: Channel) -> int:
        """Without a registration, the service would answer `no_worker`."""
        others = sum(it.channel is not channel for it in self._running.values())
        return max(1, self._concurrency - others)

    def _begin(self, job: Job, body: Frames) -> Coroutine[Any, Any, None]:
        if job.channel.has_deadlines and len(words := job.id.split(b" ")) > 1:
            job.id = words[0]
            job.deadline = deadline = time.monotonic() + int(words[1]) / 1000
            if deadline < self._alarm_at - ALARM_SECONDS:
                self._set_alarm(deadline)
        return self._answer(job, body)

    async def _answer(self, job: Job, body: Frames) -> None:
        try:
            reply = await self._call(job, body)
            frames = (
                reply if isinstance(reply, (list, tuple)) else [b"" if reply is None else reply]
            )
            message, channel = [job.id, *encode(*frames)], self._channel_of(job)
            limits = channel.limits
            is_large = sum(map(len, message)) > limits.safe_size or len(message) > limits.frames
            if is_large and (excess := limits.excess(message)):
                raise excess
        except NotBegun:
            return self._give_up(job)
        except Exception as error:
            if self._is_aborted:
                return
            message, channel = self._failure(job, error), self._channel_of(job)
        if self._is_aborted:
            return
        channel.send(message)
        # A handler that blocks the loop keeps the alarm from ringing.
        if time.monotonic() >= job.deadline and not job.is_late:
            self._note_late(job)

    def _failure(self, job: Job, error: Exception) -> Frames:
        is_over = self._cancels and (job.is_expired or time.monotonic() >= job.deadline)
        if is_over and isinstance(error.__cause__, asyncio.CancelledError | TimeLimit):
            reason = b"the handler was cancelled at its deadline"
        else:
            reason = self._reason(error)
        if is_over and self._channel_of(job).has_deadlines:
            return [EXPIRED, job.id]
        return [FAIL, job.id, reason]

    def _give_up(self, job: Job) -> None:
        if (channel := self._channel_of(job)).has_deadlines:
            channel.send([EXPIRED, job.id])

    def _set_alarm(self, at: float) -> None:
        if self._alarm:
            self._alarm.cancel()
        self._alarm, self._alarm_at = None, at
        if at < math.inf:
            self._alarm = self.loop.call_later(at - time.monotonic(), self._ring)

    def _ring(self) -> None:
        now, earliest = time.monotonic(), math.inf
        for task, job in list(self._running.items()):
            if job.deadline > now:
                earliest = min(earliest, job.deadline)
            elif not job.task:
                self._drop(task)
                self._give_up(job)
            elif not job.is_late:
                self._note_late(job)
                if self._cancels:
                    job.interrupt()
        self._set_alarm(max(earliest, now + ALARM_SECONDS))

    def _note_late(self, job: Job) -> None:
        job.is_late = True
        if (now := time.monotonic()) < self._log_at:
            self._unlogged += 1
            return
        log.warning(
            "a handler of %r has run past the deadline of its request%s%s",
            readable(self._name),
            f", like {self._unlogged} others since the last warning" if self._unlogged else "",
            "" if self._cancels else ": cancel_at_deadline=True would cancel it",
        )
        self._log_at, self._unlogged = now + LATE_LOG_SECONDS, 0

    def _abort(self) -> None:
        self._set_alarm(math.inf)
        super()._abort()


def _options(channel: Channel) -> Frames:
    return [b"deadlines"] if channel.has_deadlines else []
