"""Messages, and the values made of them."""

import enum
from dataclasses import dataclass, field

from .errors import Error

Frame = bytes | str
Frames = list[bytes]

ERROR = b"$zmesh.error"
SUBSCRIBED = b"$zmesh.subscribed"


@dataclass(frozen=True)
class Task:
    """A task of a work queue. `id` is the same in every delivery, and `delivery` counts from 1."""

    id: str
    body: Frames
    redelivered: bool
    # Programs build and compare tasks without it.
    delivery: int = field(default=1, kw_only=True, compare=False)

    def __post_init__(self) -> None:
        if self.redelivered and self.delivery == 1:
            object.__setattr__(self, "delivery", 2)


class Cancellation(enum.Enum):
    """The answer to `cancel`. It is true only if the cancellation was in time."""

    # No worker has had the task, and none will get it.
    CANCELLED = "cancelled"
    # The task gets no further attempt. But a worker may have had it, and may still run it.
    REMOVED = "removed"
    RUNNING = "running"
    DEAD = "dead"
    # The task was done or removed before.
    FINISHED = "finished"
    UNKNOWN = "unknown"

    def __bool__(self) -> bool:
        return self is Cancellation.CANCELLED


@dataclass
class Replies:
    """The answers of all workers of a service."""

    bodies: list[Frames] = field(default_factory=list)
    errors: list[Error] = field(default_factory=list)


def encode(*frames: Frame) -> Frames:
    return [it if type(it) is bytes else _encode(it) for it in frames]


def readable(name: bytes) -> str:
    """The name of a topic, queue or service as text, for a log."""
    return name.decode(errors="backslashreplace")


def _encode(frame: Frame) -> bytes:
    if isinstance(frame, str):
        return frame.encode()
    if not isinstance(frame, bytes | bytearray | memoryview):
        kind = type(frame).__name__
        raise TypeError(f"a frame must be bytes or str, not {kind}: serialize it first")
    return bytes(frame)
