"""Python client for zmesh: `Client` blocks, and `AsyncClient` is for asyncio."""

from .blocking import Client
from .client import AsyncClient
from .errors import (
    BadRequest,
    Busy,
    Denied,
    Error,
    Failed,
    NodeLost,
    NoWorker,
    Reject,
    Retry,
    TimeLimit,
    Timeout,
    WorkerLost,
    WrongKey,
)
from .follower import BlockingFollower, Entry, Follower
from .frames import Cancellation, Replies, Task
from .jobs import deadline
from .status import ClientState, Status
from .subscription import BlockingSubscription, Subscription
from .watcher import BlockingWatcher, Change, Watcher

__all__ = [
    "AsyncClient",
    "BadRequest",
    "BlockingFollower",
    "BlockingSubscription",
    "BlockingWatcher",
    "Busy",
    "Cancellation",
    "Change",
    "Client",
    "ClientState",
    "Denied",
    "Entry",
    "Error",
    "Failed",
    "Follower",
    "NoWorker",
    "NodeLost",
    "Reject",
    "Replies",
    "Retry",
    "Status",
    "Subscription",
    "Task",
    "TimeLimit",
    "Timeout",
    "Watcher",
    "WorkerLost",
    "WrongKey",
    "deadline",
]
