"""Decides from the history alone which operations have gone wrong."""

import math
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from .history import History, Operation, program_of

MAX_SECONDS = 2.0
ANYONE = "any worker"


@dataclass(frozen=True)
class Promise:
    """What must happen to each operation of a kind."""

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
    "set": Promise(),
    "get": Promise(),
    "call": Promise(receivers=(ANYONE,)),
    "task": Promise(receivers=(ANYONE,)),
    "order": Promise(receivers=(ANYONE,)),
    "news": Promise(receivers=("python", "rust", "branch")),
    "job": Promise(receivers=(ANYONE,), is_finished=True),
    # These go to the full queue, where they must wait.
    "report": Promise(receivers=(ANYONE,), is_timed=False),
    "mail": Promise(receivers=(ANYONE,)),
    # No worker can send these before a repair.
    "failing-mail": Promise(receivers=(ANYONE,), is_timed=False),
    # docs/delivery.md: a PUB or PUSH socket loses what it begins to write just as its node closes
    # the connection. These programs write one message at a time. docs/failover.md: a subscriber at
    # two nodes loses nothing, and one with a name gets each message once.
    "plain-message": Promise(
        is_answered=False,
        receivers=("failover_subscriber", "named_subscriber"),
        is_timed=False,
        repeats_at=("failover_subscriber",),
        losses={"node": 1},
    ),
    "plain-task": Promise(
        is_answered=False,
        receivers=(ANYONE,),
        is_timed=False,
        repeats_at=(ANYONE,),
        losses={"node": 1},
    ),
    # docs/failover.md: a REQ socket loses two replies if its worker uses the same node, and a
    # DEALER socket those of its open requests, here ten. docs/faults.md: open requests fail when
    # their worker ends.
    "plain-req": Promise(is_timed=False, losses={"node": 2, "failover_worker": 1}),
    "plain-dealer": Promise(is_timed=False, losses={"node": 10, "failover_worker": 10}),
}


@dataclass(frozen=True)
class Finding:
    operation: Operation
    verdict: str
    text: str


def is_complete(operation: Operation) -> bool:
    return not operation.failed and not _missing(operation)


def seconds(operation: Operation) -> float:
    """The time until its answer, and until its first delivery to each receiver."""
    receivers = PROMISES[operation.kind].receivers
    firsts = [min(_deliveries(operation, it).values(), default=[0.0])[0] for it in receivers]
    return max(operation.sent, operation.answered or 0, *firsts) - operation.sent


def judge(history: History, is_timed: bool) -> tuple[list[Finding], list[Finding]]:
    """Returns the faults, and the losses that the manual allows."""
    faults: list[Finding] = []
    allowed: list[Finding] = []
    used: Counter[tuple[int, str]] = Counter()
    for operation in history.since():
        if _was_abandoned(operation, history):
            continue
        for finding in _findings(operation, is_timed):
            is_loss = finding.verdict in ("failed", "lost")
            is_allowed = is_loss and _charge(operation, history, used)
            (allowed if is_allowed else faults).append(finding)
    return faults, allowed


def _findings(operation: Operation, is_timed: bool) -> Iterator[Finding]:
    promise = PROMISES[operation.kind]
    if operation.failed:
        yield Finding(operation, "failed", operation.error)
    elif missing := _missing(operation):
        yield Finding(operation, "lost", missing)
    elif is_timed and promise.is_timed and seconds(operation) > MAX_SECONDS:
        yield Finding(operation, "slow", f"{seconds(operation):.1f} s")
    # A node that gets no processor for 2 s counts as hanging, and its takeover may repeat messages.
    for receiver in set(promise.receivers) - set(promise.repeats_at) if is_timed else ():
        deliveries = _deliveries(operation, receiver)
        # During a deployment, both instances of a subscriber receive a message.
        if any(len(it) > 1 for it in deliveries.values()):
            yield Finding(operation, "repeated", f"at {[it for it, _ in operation.received]}")


def _missing(operation: Operation) -> str:
    promise = PROMISES[operation.kind]
    if promise.is_answered and not operation.answered:
        return "no answer"
    for receiver in promise.receivers:
        if not _deliveries(operation, receiver):
            return f"not received by {receiver}"
    return "not finished" if promise.is_finished and not operation.is_finished else ""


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
