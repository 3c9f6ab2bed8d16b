"""Followers ask again with their cursors, at any node."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, Mesh
from fakes import STOPS, FakeNode

import pyzmesh


def answer(node: FakeNode, cursor: str, page: str) -> None:
    id, *rest = node.expect("read")
    assert rest == [b"t", cursor.encode()]
    node.send("$zmesh.messages", id, *page.split())


def test_the_cursor_never_passes_an_entry_that_the_program_has_not_received() -> None:
    node = FakeNode()
    with ThreadPoolExecutor() as pool, pyzmesh.Client(node.address) as client:
        follower = client.follow("t", after="a0")
        for _ in range(3):
            with pytest.raises(pyzmesh.Timeout):
                follower.receive(0)
        answer(node, "a0", "ok a3 a1 3 t x y a2 1 t")
        assert follower.cursor == "a0"
        assert (follower.receive(TIMEOUT), follower.cursor) == (([b"t", b"x", b"y"], "a1"), "a1")
        assert (follower.receive(TIMEOUT), follower.cursor) == (([b"t"], "a2"), "a3")
        rest = pool.submit(list, follower)
        answer(node, "a3", "ok a4")
        answer(node, "a4", "gap b0")
        node.expect("read")
        follower.close()
        assert rest.result(TIMEOUT) == [(None, "b0")]


def test_a_read_that_a_stopping_node_refuses_moves_without_an_error(
    caplog: pytest.LogCaptureFixture,
) -> None:
    first, second = FakeNode(), FakeNode()
    with ThreadPoolExecutor() as pool, pyzmesh.Client([first.address, second.address]) as client:
        entry = pool.submit(client.follow("t", after="a0").receive)
        first.refuse(first.expect("read")[0], STOPS)
        answer(second, "a0", "ok a1 a1 1 t")
        assert entry.result(TIMEOUT) == ([b"t"], "a1")
    assert [it for it in caplog.records if it.exc_info] == []


def test_a_follower_passes_an_old_node_and_raises_only_a_lasting_error() -> None:
    old, new = FakeNode(), FakeNode()
    with ThreadPoolExecutor() as pool, pyzmesh.Client([old.address, new.address]) as client:
        entry = pool.submit(client.follow("t", after="a0").receive)
        old.expect("read")
        old.send("$zmesh.error", "bad_request", "$zmesh.read is not a command", "")
        for code in ["busy", "timeout", "denied"]:
            id, _, cursor = new.expect("read")
            assert cursor == b"a0"
            new.send("$zmesh.error", code, "no", id)
        assert isinstance(entry.exception(TIMEOUT), pyzmesh.Denied)


def test_closing_the_client_ends_a_waiting_follower() -> None:
    node = FakeNode()
    with ThreadPoolExecutor() as pool:
        with pyzmesh.Client(node.address) as client:
            entries = pool.submit(list, client.follow("t", after="a0"))
            node.expect("read")
        assert entries.result(TIMEOUT) == []


def test_a_follower_outlasts_its_event_loop(mesh: Mesh) -> None:
    client = pyzmesh.AsyncClient(mesh.start(1, "--topic=t=keep=5"))
    follower = asyncio.run(client.follow("t", after="now"))
    with pytest.raises(pyzmesh.Timeout):
        asyncio.run(follower.receive(0))
    asyncio.run(client.publish("t", "1"))
    assert asyncio.run(follower.receive(TIMEOUT)).message == [b"t", b"1"]


def test_following_what_looks_like_a_prefix_causes_a_warning(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with pyzmesh.Client(FakeNode().address) as client:
        client.follow("CHAT.lobby", after="a0")
        assert "not as a prefix" not in caplog.text
        client.follow("CHAT.", after="a0")
        assert "not as a prefix" in caplog.text
