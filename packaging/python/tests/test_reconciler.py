"""What a watcher makes of snapshots. The Rust client plays the same scripts."""

from pathlib import Path

import pytest

from pyzmesh import reconciler
from pyzmesh.reconciler import CAUGHT_UP, Reconciler

SCRIPTS = Path(__file__).parents[3] / "node/client/tests/snapshots.txt"


def play(script: bytes) -> bytes:
    watcher, seen = Reconciler(b"S.", has_rivals=True), []
    for word in script.split():
        if word.isdigit():
            watcher.handle_source(word)
        elif word == b"ready":
            watcher.handle_ready(is_last=True)
        elif (
            watcher.handle_message(word.split(b"=")) if b"=" in word else watcher.handle_mark(word)
        ):
            seen.append(b"ask")
        while watcher.changes:
            it = watcher.changes.popleft()
            seen.append(b"mark" if it is CAUGHT_UP else b"".join([it[0], b"=", *it[1:]]))
    return b" ".join(seen)


def test_only_a_complete_snapshot_of_the_only_source_deletes_topics() -> None:
    for line in SCRIPTS.read_bytes().splitlines():
        if not line.startswith(b"#"):
            script, expected = line.split(b" -> ")
            assert play(script) == expected, script


def test_a_prefix_without_a_rule_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    play(b"no-rule")
    assert "'S.' has `keep`" in caplog.text


def test_topics_that_have_expired_in_silence_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconciler, "SPARE_TOPICS", 1)
    script = b"begin complete complete a=1 b=1 begin b=1 complete"
    assert play(script) == b"mark a=1 ask b=1 a="
