"""What the programs have sent and received, and the verdict on one step.

Programs print JSON lists of `[event, "KIND SENDER NUMBER", time]`. An event is `sent`, `failed`,
`begun` or `finished`, or a key of ROUTES for an arrival.
"""

import itertools
import json
import threading
from collections import Counter, defaultdict
from collections.abc import Collection
from dataclasses import dataclass, field

from .hosts import NAMES, before

PUB, SUB, DURABLE, PUSH, PULL = "PUB", "SUB", "SUB with a group", "PUSH", "PULL"
REQ, REP, PUBLISH, SUBSCRIBE = "REQ", "REP", "pyzmesh publish", "pyzmesh subscribe"
ACKED_PUSH, WORK, CALL, SERVE = "pyzmesh push", "pyzmesh work", "pyzmesh call", "pyzmesh serve"
PROGRAMS = (
    PUB,
    SUB,
    DURABLE,
    PUSH,
    PULL,
    REQ,
    REP,
    PUBLISH,
    SUBSCRIBE,
    ACKED_PUSH,
    WORK,
    CALL,
    SERVE,
)
# What a program may lose when its own node restarts. All others may lose nothing.
MAY_LOSE = {PUB: 1, PUSH: 1, SUB: float("inf"), SUBSCRIBE: float("inf")}
MAY_REPEAT = DURABLE, PULL
# A drain can disconnect a REQ socket that has been idle for 0.3 s, and a request can cross that.
# The program measures less than its node, by the ways of the reply and the request.
IDLE_SECONDS = 0.25


@dataclass(frozen=True)
class Route:
    kinds: tuple[str, ...]
    sender: str
    receiver: str
    # The sender's and the receiver's host.
    hosts: tuple[tuple[str, str], ...] = tuple((before(it), it) for it in NAMES)
    # The sender reports the arrival, when it has the reply.
    is_answered: bool = False


ROUTES = {
    "sub": Route(("quote", "order"), PUB, SUB),
    "durable": Route(("order",), PUB, DURABLE, tuple(itertools.product(NAMES, NAMES))),
    "pull": Route(("task",), PUSH, PULL),
    "req": Route(("request",), REQ, REP, is_answered=True),
    "subscriber": Route(("news",), PUBLISH, SUBSCRIBE),
    "worker": Route(("mail",), ACKED_PUSH, WORK),
    "call-answer": Route(("call",), CALL, SERVE, is_answered=True),
    "news-answer": Route(("news",), PUBLISH, PUBLISH, tuple((it, it) for it in NAMES)),
    "mail-answer": Route(("mail",), ACKED_PUSH, ACKED_PUSH, tuple((it, it) for it in NAMES)),
}


@dataclass
class Flow:
    """The messages of a route between two hosts, by their numbers."""

    route: Route
    source: str
    target: str
    sent: dict[int, float] = field(default_factory=dict)
    arrivals: list[tuple[int, float]] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.route.sender} at {self.source} to {self.route.receiver} at {self.target}"

    def lost(self, end: float) -> set[int]:
        return {it for it, moment in self.sent.items() if moment < end} - dict(self.arrivals).keys()

    def follows_idleness(self, number: int) -> bool:
        answered = dict(self.arrivals).get(number - 1)
        return answered is not None and self.sent[number] - answered >= IDLE_SECONDS

    def pause(self) -> float:
        return max((b - a for (_, a), (_, b) in itertools.pairwise(self.arrivals)), default=0)


@dataclass
class Figures:
    pause: float = 0
    lost: int = 0
    repeated: int = 0


@dataclass
class Verdict:
    """The figures of the programs on the restarted host, and on the others."""

    own: defaultdict[str, Figures] = field(default_factory=lambda: defaultdict(Figures))
    others: defaultdict[str, Figures] = field(default_factory=lambda: defaultdict(Figures))
    violations: list[str] = field(default_factory=list)


class Ledger:
    def __init__(self) -> None:
        self.jobs: Counter[tuple[str, str]] = Counter()
        self._failures: list[str] = []
        self._flows: dict[tuple[str, str, str], Flow] = {}
        self._by_kind: defaultdict[tuple[str, str], list[Flow]] = defaultdict(list)
        self._lock = threading.Lock()
        for event, route in ROUTES.items():
            for source, target in route.hosts:
                flow = Flow(route, source, target)
                self._flows[event, source, source if route.is_answered else target] = flow
                for kind in route.kinds:
                    self._by_kind[kind, source].append(flow)

    def add(self, host: str, line: str) -> None:
        with self._lock:
            for event, message, moment in json.loads(line):
                kind, source, number = message.split(" ", 2)
                if event in ("begun", "finished"):
                    self.jobs[event, message] += 1
                elif event == "sent":
                    for flow in self._by_kind[kind, source]:
                        flow.sent[int(number)] = moment
                elif (key := (event, source, host)) in self._flows:
                    self._flows[key].arrivals.append((int(number), moment))
                else:
                    self._failures.append(f"{event} at {host}: {message}")

    def silent(self, since: float) -> list[Flow]:
        """The flows that have delivered nothing that was sent after this moment."""
        with self._lock:
            flows = self._flows.values()
            return [
                it
                for it in flows
                if not any(it.sent.get(n, 0) > since for n, _ in it.arrivals[::-1])
            ]

    def forget(self, end: float) -> None:
        """Keeps only what was sent from `end` on, for the next verdict."""
        with self._lock:
            self._failures.clear()
            for it in self._flows.values():
                it.sent = {number: moment for number, moment in it.sent.items() if moment >= end}
                it.arrivals = [(number, moment) for number, moment in it.arrivals if moment >= end]

    def judge(self, restarted: Collection[str], end: float) -> Verdict:
        """Judges what was sent before `end`."""
        with self._lock:
            verdict = Verdict(violations=list(self._failures))
            for host in NAMES:
                flows = [it for it in self._flows.values() if it.source == host]
                for program in dict.fromkeys(it.route.sender for it in flows):
                    own = [it for it in flows if it.route.sender == program]
                    _judge_sender(own, end, restarted, verdict)
            return verdict


def _judge_sender(
    flows: list[Flow], end: float, restarted: Collection[str], verdict: Verdict
) -> None:
    """Judges all flows of one program."""
    program, host = flows[0].route.sender, flows[0].source
    unsent = _unsent(flows, end, restarted) if host in restarted else set()
    verdict.own[program].lost += len(unsent)
    was_idle = program == REQ and any(map(flows[0].follows_idleness, unsent))
    if len(unsent) > (1 if was_idle else MAY_LOSE.get(program, 0)):
        verdict.violations.append(f"{program} at {host}: {_listed(unsent)}")

    for flow in flows:
        _judge_receiver(flow, flow.lost(end) - unsent, restarted, verdict)
        # After the race of a REQ socket, the pause is the time that this test has waited.
        if not (program == REQ and unsent):
            _note_pause(flow, restarted, verdict)


def _unsent(flows: list[Flow], end: float, restarted: Collection[str]) -> set[int]:
    """A sender has lost what one of its receivers had to get, and none has got."""
    reliable = (
        it for it in flows if not (it.target in restarted and it.route.receiver in MAY_LOSE)
    )
    lost = {number for it in reliable for number in it.lost(end)}
    return lost - {number for it in flows for number, _ in it.arrivals}


def _judge_receiver(
    flow: Flow, lost: set[int], restarted: Collection[str], verdict: Verdict
) -> None:
    program, is_own = flow.route.receiver, flow.target in restarted
    figures = (verdict.own if is_own else verdict.others)[program]
    repeated = len(flow.arrivals) - len(dict(flow.arrivals))
    figures.lost += len(lost)
    figures.repeated += repeated
    if len(lost) > (MAY_LOSE.get(program, 0) if is_own else 0):
        verdict.violations.append(f"{flow}: {_listed(lost)}")
    if repeated and not (is_own and program in MAY_REPEAT):
        verdict.violations.append(f"{flow}: {repeated} repeated")


def _note_pause(flow: Flow, restarted: Collection[str], verdict: Verdict) -> None:
    """A flow to or from the restarted host shows the pause of the program there."""
    if flow.target in restarted:
        paused = [verdict.own[flow.route.receiver]]
    elif flow.source in restarted:
        paused = [verdict.own[flow.route.sender]]
    else:
        paused = [verdict.others[flow.route.sender], verdict.others[flow.route.receiver]]
    for it in paused:
        it.pause = max(it.pause, flow.pause())


def _listed(lost: set[int]) -> str:
    return f"{len(lost)} lost, from number {min(lost)} to {max(lost)}"
