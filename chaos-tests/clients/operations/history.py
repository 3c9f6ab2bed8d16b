"""What the programs have sent and received, and what the operator has done meanwhile.

A program prints one line for each event: `TIME EVENT KIND ID TEXT`. The sender's events are `sent`,
`answered` and `failed`, and the receiver's `received`, `refused` and `finished`. A shop also
reports when it is `ready` and `closed`. An instance of a program is named `PROGRAM.NUMBER`.
"""

import math
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field


@dataclass
class Operation:
    kind: str
    id: str
    sender: str = ""
    sent: float = math.inf
    answered: float | None = None
    failed: float | None = None
    error: str = ""
    # The instance and the time of each delivery.
    received: list[tuple[str, float]] = field(default_factory=list)
    is_finished: bool = False
    refusals: int = 0


@dataclass
class Span:
    """A step, or the stop of a process."""

    name: str
    begin: float
    end: float = math.inf


def program_of(instance: str) -> str:
    return instance.partition(".")[0]


class History:
    def __init__(self) -> None:
        self.steps: list[Span] = []
        self.stops: list[Span] = []
        self.states: set[str] = set()
        self._operations: dict[tuple[str, str], Operation] = {}
        self._sent: list[Operation] = []
        self._lock = threading.Lock()

    def add(self, instance: str, line: str) -> None:
        stamp, event, kind, id, text = line.split(" ", 4)
        if event in ("ready", "closed"):
            self.states.add(f"{instance} {event}")
            return
        with self._lock:
            # The receiver's line can be read before the sender's.
            it = self._operations.setdefault((kind, id), Operation(kind, id))
            match event:
                case "sent":
                    it.sender, it.sent = instance, float(stamp)
                    self._sent.append(it)
                case "answered":
                    it.answered = float(stamp)
                case "failed":
                    it.failed, it.error = float(stamp), text
                case "received":
                    it.received.append((instance, float(stamp)))
                case "refused":
                    it.refusals += 1
                case "finished":
                    it.is_finished = True

    def mark(self) -> int:
        return len(self._sent)

    def since(self, mark: int = 0) -> list[Operation]:
        return self._sent[mark:]

    def step_at(self, moment: float) -> str:
        return next((it.name for it in reversed(self.steps) if it.begin <= moment), "the start")


@contextmanager
def during(spans: list[Span], name: str) -> Iterator[None]:
    spans.append(span := Span(name, time.time()))
    try:
        yield
    finally:
        span.end = time.time()
