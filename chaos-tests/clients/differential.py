"""Runs the same programs directly, and through the endpoints and tunnels of two nodes.

They must see the same, except for the differences in the first table of "From plain ZeroMQ".
"""

import argparse
import itertools
import re
import signal
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import zmq
from differential_program import FORK, Process, Program, Seen
from lab import Lab, LocalNode, wait_for_mesh

MANUAL = Path(__file__).resolve().parents[2] / "docs/from-plain-zeromq.md"

# Each valid pair of sender and receiver, with the key that names its endpoints if it can have any.
PAIRS = {
    ("PUB", "SUB"): "topic",
    ("PUB", "XSUB"): "topic",
    ("XPUB", "SUB"): "topic",
    ("XPUB", "XSUB"): "topic",
    ("PUSH", "PULL"): "queue",
    ("REQ", "REP"): "service",
    ("REQ", "ROUTER"): "service",
    ("DEALER", "REP"): "service",
    ("DEALER", "ROUTER"): "service",
    ("DEALER", "DEALER"): None,
    ("ROUTER", "ROUTER"): None,
    ("PAIR", "PAIR"): None,
}

# What endpoints change, and the words of the manual's table for it. Tunnels change nothing.
DIFFERENCES = {
    "identities": "DEALER\N{EN DASH}ROUTER sessions",
    "subscriptions": "XPUB sockets that need to see each subscription",
}


@dataclass(frozen=True)
class Case:
    sender: str
    receiver: str
    sender_binds: bool

    def __str__(self) -> str:
        verb = "binds" if self.sender_binds else "connects"
        return f"{self.sender}-{verb}-{self.receiver}"

    @property
    def key(self) -> str | None:
        return PAIRS[self.sender, self.receiver]

    @property
    def ways(self) -> list[str]:
        return ["direct", "tunnel", "endpoint"] if self.key else ["direct", "tunnel"]


@dataclass(frozen=True)
class Route:
    """The addresses that the programs of a case use for one way."""

    case: Case
    way: str
    sender: str
    receiver: str

    def flag(self, at_sender: bool) -> str:
        case = self.case
        verb = "connect" if at_sender == case.sender_binds else "bind"
        kind, address = (case.sender, self.sender) if at_sender else (case.receiver, self.receiver)
        name = "name" if self.way == "tunnel" else f"socket={kind},{case.key}"
        return f"--{self.way}={verb}={address},{name}={case}"


class Trial:
    """Two connected programs. Each scenario waits for events, so load cannot change its result."""

    def __init__(self, route: Route, options: argparse.Namespace, stack: ExitStack) -> None:
        self._route, self._case, self._options, self._stack = route, route.case, options, stack
        self._replies = self._case.key not in ("topic", "queue")
        self._sent = 0
        self._sender = self._start(
            lambda: Program(route.case.sender, b"sender", route.sender, route.case.sender_binds)
        )
        self._start_receiver(sender_notices=True)

    def fast(self) -> Seen:
        seen = self._exchange()
        if self._case.sender == "XPUB":
            seen |= self._sender.call(Program.read_subscription)
        return seen

    def slow(self) -> Seen:
        return self._exchange(self._options.delay / self._options.count)

    def paused(self) -> Seen:
        numbers = self._next_numbers(self._options.count)
        self._receiver.send_signal(signal.SIGSTOP)
        self._sender.begin(Program.send, numbers, self._replies)
        time.sleep(self._options.delay)
        self._receiver.send_signal(signal.SIGCONT)
        return self._receive(numbers) | self._sender.finish()

    def restarted(self) -> Seen:
        self._sender.call(Program.forget_events)
        self._receiver.kill()
        # An endpoint keeps its sender connected. Any other loses messages until it has noticed.
        reconnects = self._route.way != "endpoint"
        if reconnects:
            self._sender.call(Program.await_event, zmq.EVENT_DISCONNECTED)
        self._start_receiver(reconnects)
        return self._exchange()

    def exiting(self) -> Seen:
        # A reply resets the closed connection, so even plain ZeroMQ can lose further requests.
        numbers = self._next_numbers(1 if self._replies else self._options.count)
        self._sender.begin(Program.send_and_exit, numbers)
        seen = self._receiver.call(Program.receive, len(numbers), False, 0)
        self._sender.await_exit()
        return seen

    def _next_numbers(self, count: int) -> range:
        self._sent += count
        return range(self._sent - count, self._sent)

    def _start(self, create: Callable[[], Program]) -> Process:
        process = Process(create, self._options.timeout)
        self._stack.callback(process.kill)
        return process

    def _start_receiver(self, sender_notices: bool) -> None:
        case = self._case
        self._receiver = self._start(
            lambda: Program(case.receiver, b"receiver", self._route.receiver, not case.sender_binds)
        )
        self._receiver.begin(Program.await_event, zmq.EVENT_HANDSHAKE_SUCCEEDED)
        if sender_notices:
            self._sender.call(Program.await_event, zmq.EVENT_HANDSHAKE_SUCCEEDED)
        self._receiver.finish()
        # These sockets drop messages until they know the receiver.
        if case.sender in ("PUB", "XPUB", "ROUTER", "PAIR"):
            self._receiver.begin(Program.await_probe)
            for _ in attempts("a probe", self._options.timeout):
                if self._receiver.is_done_within(0):
                    break
                self._sender.call(Program.send_probe)
            self._receiver.finish()

    def _exchange(self, seconds_each: float = 0) -> Seen:
        numbers = self._next_numbers(self._options.count)
        self._sender.begin(Program.send, numbers, self._replies)
        return self._receive(numbers, seconds_each) | self._sender.finish()

    def _receive(self, numbers: range, seconds_each: float = 0) -> Seen:
        return self._receiver.call(Program.receive, len(numbers), self._replies, seconds_each)


def attempts(what: str, seconds: float) -> Iterator[None]:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        yield
        time.sleep(0.1)
    raise TimeoutError(f"waited in vain for {what}")


def run(route: Route, options: argparse.Namespace) -> dict[str, Seen]:
    """Returns what the programs have seen in each scenario, up to the first error."""
    results, name = {}, "start"
    with ExitStack() as stack:
        try:
            trial = Trial(route, options, stack)
            for scenario in (trial.fast, trial.slow, trial.paused, trial.restarted, trial.exiting):
                name = scenario.__name__
                results[name] = scenario()
        except (TimeoutError, EOFError) as error:
            results[name] = {"error": [repr(error)]}
    return results


def reserve_address(lab: Lab) -> str:
    return f"tcp://127.0.0.1:{lab.new_port('127.0.0.1')}"


def start_mesh(lab: Lab, routes: list[Route]) -> None:
    routes = [it for it in routes if it.way != "direct"]
    first = LocalNode(lab, "a", *(it.flag(True) for it in routes))
    second = LocalNode(lab, "b", f"--seed={first.gossip}", *(it.flag(False) for it in routes))
    wait_for_mesh([first, second])


def compare(way: str, direct: Seen, seen: Seen) -> Iterator[str]:
    if "error" in seen:
        yield from seen["error"]
        return
    for aspect in sorted(direct.keys() | seen.keys()):
        pairs = itertools.zip_longest(direct.get(aspect, []), seen.get(aspect, []))
        changes = [f"{actual} instead of {plain}" for plain, actual in pairs if plain != actual]
        if changes and not (way == "endpoint" and aspect in DIFFERENCES):
            yield f"{len(changes)} {aspect} differ, first {changes[0]}"


def check(lab: Lab, cases: list[Case], options: argparse.Namespace) -> Iterator[str]:
    """Runs the cases on one mesh, and yields their faults."""
    routes = []
    for case in cases:
        for way in case.ways:
            sender = reserve_address(lab)
            receiver = sender if way == "direct" else reserve_address(lab)
            routes.append(Route(case, way, sender, receiver))
    start_mesh(lab, routes)
    with ProcessPoolExecutor(len(routes), FORK) as pool:
        runs = {(it.case, it.way): pool.submit(run, it, options) for it in routes}
    for (case, way), result in runs.items():
        direct = runs[case, "direct"].result()
        for scenario, seen in result.result().items():
            for fault in compare(way, direct.get(scenario, {}), seen):
                yield f"{case}, {way}, {scenario}: {fault}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("zmesh", help="the program under test")
    parser.add_argument("--only", default="", help="regular expression for the names of cases")
    parser.add_argument("--count", type=int, default=28, help="messages per scenario, up to 400")
    parser.add_argument("--delay", type=float, default=1, help="seconds of slowness or pause")
    parser.add_argument("--timeout", type=float, default=120, help="seconds for each step")
    options = parser.parse_args()

    table = next(it for it in MANUAL.read_text("utf-8").split("\n\n") if it.startswith("|"))
    faults = [f"the manual's table lacks {it!r}" for it in DIFFERENCES.values() if it not in table]
    cases = [Case(*pair, binds) for pair in PAIRS for binds in (False, True)]
    cases = [it for it in cases if re.search(options.only, str(it))]
    if not cases:
        parser.error("no case matches --only: names look like PUSH-binds-PULL")
    lab = Lab.of_program(options.zmesh)
    faults += check(lab, cases, options)
    print(*faults, f"{len(cases)} cases, {len(faults)} faults", sep="\n")
    lab.close(keeps_logs=bool(faults))
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
