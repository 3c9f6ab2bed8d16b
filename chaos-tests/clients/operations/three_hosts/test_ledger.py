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
    ("request", [""], ""),
    ("mail", ["mail-answer@a worker@b"], "abc"),
    ("mail", ["mail-answer@a"], ""),
    ("news", ["news-answer@a"], "b"),
    ("call", ["failed@a"], ""),
]


def ledger_of(kind: str, messages: list[str], pause: float = 0) -> Ledger:
    ledger = Ledger()
    for number, events in enumerate(messages):
        for event, host in (it.split("@") for it in f"sent@a {events}".split()):
            ledger.add(host, json.dumps([(event, f"{kind} a {number}", 1 + number * pause)]))
    return ledger


def excusing_hosts(ledger: Ledger) -> str:
    return "".join(it for it in "abc" if not ledger.judge([it], 2).violations)


@pytest.mark.parametrize(("kind", "messages", "excusing"), CASES)
def test_only_some_restarts_excuse_a_loss(kind: str, messages: list[str], excusing: str) -> None:
    assert excusing_hosts(ledger_of(kind, messages)) == excusing


def test_only_an_idle_requester_may_hang() -> None:
    assert excusing_hosts(ledger_of("request", ["req@a", ""], pause=0.02)) == ""
    assert excusing_hosts(ledger_of("request", ["req@a", ""], pause=0.3)) == "a"


def test_a_restart_of_both_ends_excuses_only_the_ordinary_subscriber() -> None:
    assert not ledger_of("quote", ["", ""]).judge(["a", "b"], 2).violations
    for kind in ["order", "task", "request"]:
        assert ledger_of(kind, ["", ""]).judge(["a", "b"], 2).violations


def test_a_pause_belongs_to_the_program_on_the_restarted_host() -> None:
    ledger = Ledger()
    ledger.add("b", json.dumps([("pull", f"task a {it}", it) for it in (1, 2, 7, 8)]))
    a, b, c = (ledger.judge([it], 9) for it in "abc")
    assert a.own[PUSH].pause == b.own[PULL].pause == c.others[PULL].pause == 5
    assert a.own[PULL].pause == b.others[PUSH].pause == c.own[PULL].pause == 0
