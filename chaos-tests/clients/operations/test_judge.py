"""The judge finds each fault that is planted in a history."""

import pytest

from .history import History, Span
from .judge import judge

ACKED = "python.1 10 sent, python.1 10.1 answered"
BRANCH = "branch.4 10 received"
CASES = [
    ("task", f"{ACKED}, rust.2 10.1 received", []),
    ("task", ACKED, ["lost"]),
    ("task", "python.1 10 sent, rust.2 10.1 received", ["lost"]),
    ("task", f"{ACKED}, rust.2 12.1 received", ["slow"]),
    ("task", f"{ACKED}, rust.2 10.1 received, rust.3 11 received", ["repeated"]),
    ("call", "python.1 10 sent, python.1 10.1 failed", ["failed"]),
    ("get", "python.1 10 sent, python.1 12.1 answered", ["slow"]),
    ("job", f"{ACKED}, rust.2 10.1 received", ["lost"]),
    ("report", f"{ACKED}, rust.2 20 received", []),
    ("news", f"{ACKED}, rust.2 10.1 received, {BRANCH}", ["lost"]),
    (
        "news",
        f"{ACKED}, python.1 10 received, rust.2 10 received, rust.3 10 received, {BRANCH}",
        [],
    ),
    (
        "news",
        f"{ACKED}, python.1 10 received, rust.2 10 received, rust.2 11 received, {BRANCH}",
        ["repeated"],
    ),
]


@pytest.mark.parametrize(("kind", "events", "verdicts"), CASES)
def test_each_operation_gets_its_verdict(kind: str, events: str, verdicts: list[str]) -> None:
    history = History()
    # A stop excuses nothing for the libraries.
    history.stops.append(Span("node.host1", 9, 11))
    for instance, moment, event in map(str.split, events.split(",")):
        history.add(instance, f"{moment} {event} {kind} 1 ")
    assert [it.verdict for it in judge(history, is_timed=True)[0]] == verdicts


def test_a_plain_socket_may_lose_one_message_at_a_stop_of_a_node() -> None:
    history = History()
    history.stops += [Span("node.host1", 9, 11), Span("task_worker.2", 29, 31)]
    for moment in [1, 10, 10.1, 30]:
        history.add("failover_push.1", f"{moment} sent plain-task {moment} ")
    faults, allowed = judge(history, is_timed=True)
    assert [it.operation.sent for it in faults] == [1, 10.1, 30]
    assert [it.operation.sent for it in allowed] == [10]
