"""The ledger allows only the losses that the manual states, and charges pauses to their program."""

import json

import pytest

from .ledger import PULL, PUSH, Ledger

GROUPS = "durable@a durable@b durable@c"
# Host a sends the messages. Each has the events that follow its `sent`.
CASES = [
    ("task", ["pull@b"], "abc"),
    ("task", [""], "a"),
    ("task", ["", ""], ""),
    ("task", ["pull@b pull@b"], "b"),
    ("task", ["pull@b pull@c"], ""),
    ("quote", [""], "ab"),
    ("quote", ["", ""], "b"),
    ("quote", ["sub@b sub@b"], ""),
    ("order", [f"sub@b {GROUPS}"], "abc"),
    ("order", [GROUPS], "b"),
    ("order", [""], "a"),
    ("order", ["sub@b durable@b durable@c"], ""),
    ("request", [""], "a"),
    ("mail", ["mail-answer@a worker@b"], "abc"),
    ("mail", ["mail-answer@a"], ""),
    ("news", ["news-answer@a"], "b"),
    ("call", ["failed@a"], ""),
]


@pytest.mark.parametrize(("kind", "messages", "excusing"), CASES)
def test_only_some_restarts_excuse_a_loss(kind: str, messages: list[str], excusing: str) -> None:
    ledger = Ledger()
    for number, events in enumerate(messages):
        for event, host in (it.split("@") for it in f"sent@a {events}".split()):
            ledger.add(host, json.dumps([(event, f"{kind} a {number}", 1)]))
    assert "".join(it for it in "abc" if not ledger.judge(it, 2).violations) == excusing


def test_a_pause_belongs_to_the_program_on_the_restarted_host() -> None:
    ledger = Ledger()
    ledger.add("b", json.dumps([("pull", f"task a {it}", it) for it in (1, 2, 7, 8)]))
    a, b, c = (ledger.judge(it, 9) for it in "abc")
    assert a.own[PUSH].pause == b.own[PULL].pause == c.others[PULL].pause == 5
    assert a.own[PULL].pause == b.others[PUSH].pause == c.own[PULL].pause == 0
