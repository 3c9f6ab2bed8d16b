"""Decides from the history alone which operations have gone wrong.

The oracle, `chaos-tests judge`, finds failures, losses and repetitions. It is told of no fault,
because programs must not notice what an operator does. This module adds the time limit, and the
losses that the manual allows for plain sockets.
"""

import json
import math
import subprocess
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .history import History, Operation, program_of

MAX_SECONDS = 2.0
ANYONE = "any worker"
Json = dict[str, Any]


@dataclass(frozen=True)
class Promise:
    """What must happen to each operation of a kind."""

    # Its list in the history of the oracle.
    pattern: str
    is_answered: bool = True
    # Each of these programs must receive it.
    receivers: tuple[str, ...] = ()
    is_finished: bool = False
    is_timed: bool = True
    # These programs may receive it twice.
    repeats_at: tuple[str, ...] = ()
    # How many may fail or be lost at each stop of a node, or of the named program.
    losses: Mapping[str, int] = field(default_factory=dict)


PROMISES = {
    "set": Promise("writes"),
    "get": Promise("requests"),
    "call": Promise("requests", receivers=(ANYONE,)),
    "task": Promise("tasks", receivers=(ANYONE,)),
    "order": Promise("tasks", receivers=(ANYONE,)),
    "news": Promise("messages", receivers=("python", "rust", "go", "branch")),
    "job": Promise("tasks", receivers=(ANYONE,), is_finished=True),
    # These go to the full queue, where they must wait.
    "report": Promise("tasks", receivers=(ANYONE,), is_timed=False),
    "mail": Promise("tasks", receivers=(ANYONE,)),
    # No worker can send these before a repair.
    "failing-mail": Promise("tasks", receivers=(ANYONE,), is_timed=False),
    # docs/guarantees.md: a PUB or PUSH socket loses what it begins to write just as its node closes
    # the connection. These programs write one message at a time. docs/failover.md: a subscriber at
    # two nodes loses nothing, and one with a name gets each message once.
    "plain-message": Promise(
        "messages",
        is_answered=False,
        receivers=("failover_subscriber", "named_subscriber"),
        is_timed=False,
        repeats_at=("failover_subscriber",),
        losses={"node": 1},
    ),
    "plain-task": Promise(
        "tasks",
        is_answered=False,
        receivers=(ANYONE,),
        is_timed=False,
        repeats_at=(ANYONE,),
        losses={"node": 1},
    ),
    # docs/failover.md: a REQ socket loses two replies if its worker uses the same node, and a
    # DEALER socket those of its open requests, here ten. docs/guarantees.md: open requests fail
    # when their worker ends.
    "plain-req": Promise("requests", is_timed=False, losses={"node": 2, "failover_worker": 1}),
    "plain-dealer": Promise("requests", is_timed=False, losses={"node": 10, "failover_worker": 10}),
}


@dataclass
class Verdict:
    # The lines of the oracle.
    violations: list[str] = field(default_factory=list)
    slow: list[Operation] = field(default_factory=list)
    # The losses that the manual allows.
    allowed: list[Operation] = field(default_factory=list)


def is_complete(operation: Operation) -> bool:
    promise = PROMISES[operation.kind]
    return (
        not operation.failed
        and (bool(operation.answered) or not promise.is_answered)
        and (operation.is_finished or not promise.is_finished)
        and all(_deliveries(operation, it) for it in promise.receivers)
    )


def seconds(operation: Operation) -> float:
    """The time until its answer, and until its first delivery to each receiver."""
    receivers = PROMISES[operation.kind].receivers
    firsts = [min(_deliveries(operation, it).values(), default=[0.0])[0] for it in receivers]
    return max(operation.sent, operation.answered or 0, *firsts) - operation.sent


def judge(history: History, is_timed: bool, program: Path) -> Verdict:
    """`program` is chaos-tests."""
    verdict, translation = Verdict(), Translation(is_timed)
    used: Counter[tuple[int, str]] = Counter()
    for it in history.since():
        if _was_abandoned(it, history):
            continue
        if not is_complete(it) and _charge(it, history, used):
            verdict.allowed.append(it)
            continue
        translation.add(it, history.step_at(it.sent))
        if is_timed and PROMISES[it.kind].is_timed and seconds(it) > MAX_SECONDS:
            verdict.slow.append(it)
    text = json.dumps(translation.history)
    oracle = subprocess.run([program, "judge"], input=text, capture_output=True, text=True)
    if oracle.returncode:
        verdict.violations = [*oracle.stdout.splitlines(), oracle.stderr.strip() or "no verdict"]
    return verdict


class Translation:
    """The operations in the form of chaos-tests/src/oracle/history.rs."""

    def __init__(self, is_timed: bool) -> None:
        self._is_timed = is_timed
        # The instances of a program count as one subscriber, which is always ready.
        self._subscribers: dict[str, Json] = {
            receiver: {"subscriptions": [{"prefix": f"{kind} ", "ready": _time(0)}], "received": []}
            for kind, promise in PROMISES.items()
            if promise.pattern == "messages"
            for receiver in promise.receivers
        }
        self.history: Json = {it.pattern: [] for it in PROMISES.values()}
        self.history |= {"subscribers": list(self._subscribers.values()), "quiet_from": _time(0)}

    def add(self, operation: Operation, step: str) -> None:
        promise = PROMISES[operation.kind]
        entries = self.history[promise.pattern]
        sent = {
            "name": f"{operation.kind} {operation.id} in {step} {operation.error}".strip(),
            # Operations run concurrently, so they have no order.
            "client": len(entries),
            "at": _time(operation.sent),
            "wants_answer": promise.is_answered,
            "acked": _time(operation.answered),
            "answered": _time(operation.failed or operation.answered),
        }
        match promise.pattern:
            case "messages":
                for receiver in promise.receivers:
                    times = self._arrivals(operation, receiver)
                    self._subscribers[receiver]["received"] += [(len(entries), it) for it in times]
                entries.append(sent)
            case "tasks":
                times = self._arrivals(operation, ANYONE)
                is_done = times and (operation.is_finished or not promise.is_finished)
                deliveries, finished = [{"at": it} for it in times], times[-1] if is_done else None
                entries.append({"sent": sent, "deliveries": deliveries, "finished": finished})
            case "requests":
                entries.append({"sent": sent, **self._request(operation)})
            case "writes":
                entries.append({"sent": sent})

    def _request(self, operation: Operation) -> Json:
        # Only the workers of the shops record their requests.
        is_recorded = PROMISES[operation.kind].receivers
        workers = [0] * (len(self._arrivals(operation, ANYONE)) if is_recorded else 1)
        outcomes: list[Json] = [{"Reply": 0}] if operation.answered else []
        outcomes += [{"Error": operation.error}] if operation.failed else []
        # Only a timed run has a limit, and that is not the deadline of the service.
        return {"workers": workers, "outcomes": outcomes, "deadline": _time(3600)}

    def _arrivals(self, operation: Operation, receiver: str) -> list[Json | None]:
        """The times of the deliveries to a receiver, without the repetitions that it may get."""
        # During a deployment, both instances of a subscriber receive a message.
        times = max(_deliveries(operation, receiver).values(), key=len, default=[])
        # A node that gets no processor for 2 s counts as hanging, and its takeover may repeat.
        if not self._is_timed or receiver in PROMISES[operation.kind].repeats_at:
            times = times[:1]
        # A plain socket records a message after it has sent it.
        return [_time(max(it, operation.sent)) for it in sorted(times)]


def _time(moment: float | None) -> Json | None:
    return None if moment is None else {"secs": int(moment), "nanos": int(moment % 1 * 1e9)}


def _deliveries(operation: Operation, receiver: str) -> dict[str, list[float]]:
    """The times of the deliveries to each instance. All workers count as one."""
    found: dict[str, list[float]] = {}
    for instance, moment in operation.received:
        if receiver in (ANYONE, program_of(instance)):
            found.setdefault(ANYONE if receiver == ANYONE else instance, []).append(moment)
    return found


def _was_abandoned(operation: Operation, history: History) -> bool:
    """The manual's requesters end at a signal, without waiting for their last replies."""
    if operation.kind not in ("plain-req", "plain-dealer") or operation.answered:
        return False
    return not operation.failed and any(it.name == operation.sender for it in history.stops)


def _charge(operation: Operation, history: History, used: Counter[tuple[int, str]]) -> bool:
    """Charges a loss to a stop that happened while the operation was under way."""
    losses = PROMISES[operation.kind].losses
    end = min(operation.failed or math.inf, operation.sent + MAX_SECONDS)
    for number, stop in enumerate(history.stops):
        # A socket notices the end of a connection a moment after the process has ended.
        overlaps = stop.begin <= end and operation.sent <= stop.end + MAX_SECONDS
        if overlaps and used[number, operation.kind] < losses.get(program_of(stop.name), 0):
            used[number, operation.kind] += 1
            return True
    return False
