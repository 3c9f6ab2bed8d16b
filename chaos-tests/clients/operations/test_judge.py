"""The judge finds each fault that is planted in a history."""

import os
from pathlib import Path

import pytest
from lab import ROOT

from .history import History, Span
from .judge import Verdict, judge

ORACLE = Path(os.environ.get("CHAOS_TESTS", ROOT / "target/debug/chaos-tests"))
ACKED = "python.1 10 sent, python.1 10.1 answered"
OTHERS = "go.5 10 received, branch.4 10 received"
# A busy machine can cause these.
TIMED = ("slow", "Redelivered", "DeliveredTwice", "Duplicated")
CASES = [
    ("task", f"{ACKED}, rust.2 10.1 received", []),
    ("task", ACKED, ["TaskLost"]),
    ("task", "python.1 10 sent, rust.2 10.1 received", ["Overdue"]),
    ("task", f"{ACKED}, rust.2 12.1 received", ["slow"]),
    ("task", f"{ACKED}, rust.2 10.1 received, rust.3 11 received", ["Redelivered"]),
    ("call", "python.1 10 sent, python.1 10.1 failed", ["Unanswered"]),
    ("call", f"{ACKED}, rust.2 10 received", []),
    ("call", f"{ACKED}, rust.2 10 received, rust.3 10 received", ["DeliveredTwice"]),
    ("call", ACKED, ["WrongWorker"]),
    ("set", "python.1 10 sent, python.1 10.1 failed", ["Unanswered"]),
    ("get", "python.1 10 sent", ["Overdue"]),
    ("get", "python.1 10 sent, python.1 12.1 answered", ["slow"]),
    ("job", f"{ACKED}, rust.2 10.1 received", ["TaskLost"]),
    ("report", f"{ACKED}, rust.2 20 received", []),
    ("news", f"{ACKED}, rust.2 10.1 received, {OTHERS}", ["Lost"]),
    (
        "news",
        f"{ACKED}, python.1 10 received, rust.2 10 received, rust.3 10 received, {OTHERS}",
        [],
    ),
    (
        "news",
        f"{ACKED}, python.1 10 received, rust.2 10 received, rust.2 11 received, {OTHERS}",
        ["Duplicated"],
    ),
]


def kinds(verdict: Verdict) -> list[str]:
    # The last line of the oracle has the totals.
    return [it.split(":")[0] for it in verdict.violations[:-1]] + ["slow"] * len(verdict.slow)


@pytest.mark.parametrize(("kind", "events", "verdicts"), CASES)
def test_each_operation_gets_its_verdict(kind: str, events: str, verdicts: list[str]) -> None:
    history = History()
    # A stop excuses nothing for the libraries.
    history.stops.append(Span("node.host1", 9, 11))
    for instance, moment, event in map(str.split, events.split(",")):
        history.add(instance, f"{moment} {event} {kind} 1 ")
    verdict = judge(history, is_timed=True, program=ORACLE)
    assert kinds(verdict) == verdicts
    assert verdicts or not verdict.violations
    untimed = [it for it in verdicts if it not in TIMED]
    assert kinds(judge(history, is_timed=False, program=ORACLE)) == untimed


def test_a_plain_socket_may_lose_one_message_at_a_stop_of_a_node() -> None:
    history = History()
    history.stops += [Span("node.host1", 9, 11), Span("task_worker.2", 29, 31)]
    for moment in [1, 10, 10.1, 30]:
        history.add("failover_push.1", f"{moment} sent plain-task {moment} ")
    verdict = judge(history, is_timed=True, program=ORACLE)
    assert kinds(verdict) == ["TaskLost"] * 3
    assert [it.sent for it in verdict.allowed] == [10]
