"""The workers of queues and groups."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any

from .channel import Channel
from .errors import Error, Reject, Retry
from .frames import SUBSCRIBED, Frames, Task, readable
from .jobs import Job
from .link import log
from .loops import announce, wake
from .notices import NodeState
from .registration import Registration
from .workers import Terms, Worker

TaskHandler = Callable[[Task], object]
JoinHandler = Callable[[bytes, bool], object]
# An outcome, with when and where it was sent.
Sent = tuple[float, Channel, Frames]

# A node that dies takes its last acks with it. They are sent again to the next one.
RESEND_SECONDS = 10.0
EXTRA_RESENDS = 100
# How long a sticky handler keeps its topic after its time limit. It may never return, and the
# messages behind it would become dead letters without having run.
RELEASE_SECONDS = 0.5
DONE, FAILED, REJECT, RETRY = b"$zmesh.done", b"$zmesh.failed", b"$zmesh.reject", b"$zmesh.retry"
SUBSCRIBE, UNSUBSCRIBE = b"$zmesh.subscribe", b"$zmesh.unsubscribe"


class QueueWorker(Worker):
    def __init__(
        self,
        queue: bytes,
        handler: TaskHandler,
        terms: Terms,
        registration: Registration | None = None,
    ) -> None:
        registration = registration or Registration(b"$zmesh.work", b"$zmesh.unwork", [[queue]])
        super().__init__(queue, registration, handler, terms)
        concurrency = terms.concurrency
        # The jobs within their time limit, by their ids without a mark.
        self._held: dict[bytes, Job] = {}
        # Outcomes for the next node.
        self._unsent: deque[Frames] = deque()
        self._acked: deque[Sent] = deque(maxlen=concurrency + EXTRA_RESENDS)
        # The last rejections, by their ids without a mark.
        self._rejected: dict[bytes, Sent] = {}
        self._retries: deque[Sent] = deque(maxlen=concurrency + EXTRA_RESENDS)

    def _credit(self, channel: Channel) -> int:
        """The jobs of a lost node use the credit of the current one, where they are claimed."""
        if len(self._running) >= self._concurrency:
            return 0
        retired = self._link.retired
        return self._concurrency - sum(it.channel in retired for it in self._running.values())

    def _needs(self, channel: Channel) -> bool:
        """An unreachable node cannot pass reports on, so its jobs are claimed at the next one."""
        return channel.state is not NodeState.UNREACHABLE and super()._needs(channel)

    def _begin(self, job: Job, body: Frames) -> Coroutine[Any, Any, None] | None:
        plain, _, mark = job.id.partition(b".")
        if held := self._held.get(plain):
            held.id, held.channel = job.id, job.channel
            return None
        # A repeated rejection would override the outcome of this run.
        self._rejected.pop(plain, None)
        self._held[plain] = job
        delivery = int(mark) + 1 if mark else 1
        return self._do(plain, job, Task(plain.decode(), body, bool(mark), delivery=delivery))

    async def _do(self, id: bytes, job: Job, task: Task) -> None:
        try:
            await self._call(job, task)
            outcome = [DONE, job.id]
        except Retry as retry:
            outcome = [RETRY, job.id, b"%d" % round(retry.after * 1000), self._reason(retry)]
        except Exception as error:
            verb = REJECT if isinstance(error, Reject) else FAILED
            outcome = [verb, job.id, self._reason(error, task.id)]
        finally:
            if self._held.get(id) is job:
                del self._held[id]
        if not self._is_aborted and not self._send(self._channel_of(job), outcome):
            self._unsent.append(outcome)

    def _drop(self, task: asyncio.Task[None]) -> None:
        """A redelivery must become a new job, also if this one never reaches `_do`."""
        self._held.pop(self._running[task].id.partition(b".")[0], None)
        super()._drop(task)

    def _fail(self, error: Error, id: bytes) -> None:
        if error.code == "time_limit":
            return self._expire(id)
        if self._retries and str(error).startswith("$zmesh.retry is not a command"):
            # An older node refuses each retry, in order.
            _, channel, (_, task, _, reason) = self._retries.popleft()
            channel.send([FAILED, task, reason])
        super()._fail(error, id)

    def _expire(self, id: bytes) -> None:
        plain = id.partition(b".")[0]
        job = self._held.get(plain)
        if not (job and job.task and job.id == id):
            return
        log.warning(
            "task %s of %r has exceeded its time limit", plain.decode(), readable(self._name)
        )
        del self._held[plain]
        self._interrupt(job)

    def _interrupt(self, job: Job) -> None:
        job.interrupt()

    def _abort(self) -> None:
        self._held.clear()
        super()._abort()

    def _send(self, channel: Channel, outcome: Frames) -> bool:
        if not channel.send(outcome):
            return False
        sent = time.monotonic(), channel, outcome
        # A repeated `failed` or `retry` would count twice.
        if outcome[0] == DONE:
            self._acked.append(sent)
        elif outcome[0] == RETRY and channel.is_old:
            self._retries.append(sent)
        elif outcome[0] == REJECT:
            self._rejected[outcome[1].partition(b".")[0]] = sent
            if len(self._rejected) > self._concurrency + EXTRA_RESENDS:
                del self._rejected[next(iter(self._rejected))]
        return True

    def _report(self) -> None:
        for job in self._held.values():
            # The time limit runs from the first report.
            if job.task:
                self._channel_of(job).send([b"$zmesh.working", job.id])
        while self._unsent and self._link.current:
            if not self._send(self._link.current, self._unsent[0]):
                break
            self._unsent.popleft()

    def _count_unsent(self) -> int:
        return len(self._unsent)

    def _handle_release(self, channel: Channel) -> None:
        if channel.state not in (NodeState.LEAVING, NodeState.CLOSED):
            since = time.monotonic() - RESEND_SECONDS
            sent = [*self._acked, *self._rejected.values()]
            self._unsent.extend(
                outcome for at, to, outcome in sent if to is channel and at >= since
            )
        retries = [it for it in self._retries if it[1] is not channel]
        self._retries = deque(retries, self._retries.maxlen)


class GroupWorker(QueueWorker):
    def __init__(
        self,
        prefixes: list[bytes],
        group: bytes,
        handler: TaskHandler,
        terms: Terms,
        on_join: JoinHandler | None,
    ) -> None:
        if not prefixes:
            raise ValueError('a group needs a prefix: "" matches all topics')
        subjects = [[it, group] for it in dict.fromkeys(prefixes)]
        registration = Registration(SUBSCRIBE, UNSUBSCRIBE, subjects, self._options)
        super().__init__(b", ".join(prefixes), handler, terms, registration)
        self._unconfirmed, self._on_join = set(prefixes), on_join

    @staticmethod
    def _options(channel: Channel) -> Frames:
        return []

    def _ask_for_confirmation(self, channel: Channel) -> None:
        """A node confirms each join by itself."""

    def _credit(self, channel: Channel) -> int:
        """A group without members ends, so even a full one joins once its former node has gone."""
        is_missing = not (self._registration.credit(channel) or self._link.retired)
        return self._concurrency if is_missing else super()._credit(channel)

    def _handle_answer(self, channel: Channel, message: Frames) -> None:
        if message[0] != SUBSCRIBED:
            return super()._handle_answer(channel, message)
        prefix, is_new = message[1], message[3:4] == [b"new"]
        if is_new and prefix not in self._unconfirmed:
            log.warning(
                "group %r has begun anew, and may have missed %r",
                readable(message[2]),
                readable(prefix),
            )
        if self._on_join and message[3:]:
            self.loop.call_soon(announce, self._on_join, prefix, is_new)
        self._unconfirmed.discard(prefix)
        if not self._unconfirmed:
            self._announce_ready()


class StickyWorker(GroupWorker):
    """Runs the messages of each topic one after the other.

    `serial` alone is not enough. The group's owner may lack it, and a message is redelivered
    while a handler that has lost it still runs.
    """

    def __init__(
        self,
        prefixes: list[bytes],
        group: bytes,
        handler: TaskHandler,
        terms: Terms,
        on_join: JoinHandler | None,
    ) -> None:
        super().__init__(prefixes, group, handler, terms, on_join)
        # The jobs of each topic in order. All but the first wait for their future.
        self._lines: dict[bytes, dict[Job, asyncio.Future[None] | None]] = {}

    @staticmethod
    def _options(channel: Channel) -> Frames:
        return [b"serial" if channel.has_serial else b"sticky"]

    async def _do(self, id: bytes, job: Job, task: Task) -> None:
        topic = task.body[0] if len(task.body) > 1 else task.body[0].partition(b" ")[0]
        line = self._lines.setdefault(topic, {})
        line[job] = turn = self.loop.create_future() if line else None
        try:
            if turn:
                await turn
            await super()._do(id, job, task)
        finally:
            self._release(topic, job)

    def _interrupt(self, job: Job) -> None:
        super()._interrupt(job)
        for topic, line in self._lines.items():
            if job in line:
                self.loop.call_later(RELEASE_SECONDS, self._release, topic, job)

    def _release(self, topic: bytes, job: Job) -> None:
        line = self._lines.get(topic, {})
        if job not in line:
            return
        del line[job]
        if not line:
            del self._lines[topic]
        elif following := next(iter(line.values())):
            wake(following)
