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
from .frames import Replies, Task
from .subscription import BlockingSubscription, Subscription

__all__ = [
    "AsyncClient",
    "BadRequest",
    "BlockingSubscription",
    "Busy",
    "Client",
    "Denied",
    "Error",
    "Failed",
    "NoWorker",
    "NodeLost",
    "Reject",
    "Replies",
    "Retry",
    "Subscription",
    "Task",
    "TimeLimit",
    "Timeout",
    "WorkerLost",
    "WrongKey",
]
