"""One run of a handler, and what the handler can learn about it."""

import asyncio
import contextvars
import math
from dataclasses import dataclass

from .channel import Channel
from .threads import Call


@dataclass(slots=True, eq=False)
class Job:
    """One run of the handler. `id` has the latest redelivery mark."""

    worker: object
    id: bytes
    # Where its reports and its outcome belong.
    channel: Channel
    # When the caller of a request stops waiting.
    deadline: float = math.inf
    # Set when the handler begins.
    task: asyncio.Task[None] | None = None
    # Set while a thread runs the handler.
    call: Call | None = None
    is_expired: bool = False
    # Whether the worker has seen it pass its deadline.
    is_late: bool = False

    def interrupt(self) -> None:
        """Cancels a coroutine, or raises `TimeLimit` in a thread. The handler must have begun."""
        if self.is_expired:
            return
        self.is_expired = True
        if self.call:
            self.call.interrupt()
        elif self.task:
            self.task.cancel()


# The job whose handler is running.
current_job: contextvars.ContextVar[Job | None] = contextvars.ContextVar("job", default=None)


def deadline() -> float | None:
    """In a handler of `serve`: when its caller stops waiting, on the clock of `time.monotonic`.

    It is `None` elsewhere, and if the request has no deadline or the node does not tell it.
    """
    job = current_job.get()
    return job.deadline if job and job.deadline < math.inf else None
