"""The status, the gaps and the publish buffer of a client whose node is away."""

import asyncio
import queue
import signal
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, suppress
from types import SimpleNamespace

import pytest
from conftest import TIMEOUT, until
from fakes import FakeNode

import pyzmesh
from pyzmesh.gaps import Gaps
from pyzmesh.inbox import Subscriber
from pyzmesh.member import Member
from pyzmesh.nodes import Nodes
from pyzmesh.status import ClientState, Health
from pyzmesh.testing import Mesh


@pytest.fixture
def lone() -> Iterator[Mesh]:
    with Mesh() as mesh:
        yield mesh


@pytest.mark.parametrize("state", ["unreachable", "leaving"])
def test_each_change_of_the_state_is_one_event(state: str) -> None:
    events: queue.Queue[pyzmesh.Status] = queue.Queue()
    with closing(FakeNode()) as node, pyzmesh.Client(node.address, on_status=events.put) as client:
        assert not client.status.ready
        node.greet()
        assert events.get(timeout=TIMEOUT).ready
        node.notify(state)
        assert (status := events.get(timeout=TIMEOUT)).state == state
        assert node.address in status.reason and client.status == status
        node.close()
        assert events.get(timeout=TIMEOUT).state == "disconnected"
    assert events.get(timeout=TIMEOUT).state == client.status.state == "closed"
    assert events.empty()


def test_a_move_to_another_node_leaves_the_client_ready() -> None:
    events: list[pyzmesh.Status] = []
    with Mesh(2) as mesh, mesh.client(on_status=events.append) as client:
        next(it for it in mesh.nodes if client.node.endswith(it.address)).stop()
        client.publish("news")
        assert [it.state for it in events] == ["ready"]


def test_a_crash_is_logged_with_its_recovery(lone: Mesh, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    with lone.client() as client:
        lone.nodes[0].kill()
        until(lambda: client.status.state == "disconnected")
        with pytest.raises(pyzmesh.Timeout, match="was lost"):
            client.push("jobs", timeout=0.1)
        lone.nodes[0].restart()
        client.connect()
    assert [it.levelname for it in caplog.records] == ["WARNING", "INFO"]


def test_a_refused_key_is_a_state() -> None:
    with Mesh(init=True) as mesh, pyzmesh.Client(mesh.addresses) as client:
        until(lambda: client.status.state == "refused")
        assert "server_key" in client.status.reason


def test_the_status_is_the_best_state_of_the_connections() -> None:
    async def main() -> None:
        health, reports = Health(None, lambda: None), []
        for state in ["refused", "disconnected", "unreachable", "leaving", "ready"]:
            reports.append(health.new_report())
            reports[-1].status = pyzmesh.Status(ClientState(state), "")
            assert health.status().state == state

    asyncio.run(main())


@pytest.mark.parametrize("group", [None, "billing"])
def test_a_blocking_subscription_counts_its_gaps_and_tells_its_reader(
    lone: Mesh, group: str | None
) -> None:
    gaps: list[tuple[bytes, threading.Thread]] = []

    def count_gaps() -> int:
        with suppress(pyzmesh.Timeout):
            raise AssertionError(messages.receive(0))
        return messages.gaps

    client = lone.client(on_gap=lambda prefix: gaps.append((prefix, threading.current_thread())))
    with client, client.subscribe(["a.", "b."], group=group) as messages:
        for count in [1, 2]:
            lone.nodes[0].kill()
            lone.nodes[0].restart()
            until(lambda count=count: count_gaps() == count)
        client.publish("b.1")
        assert messages.receive(TIMEOUT) == [b"b.1"]
    assert gaps == [(it, threading.main_thread()) for it in [b"a.", b"b."] * 2]


@pytest.mark.parametrize("group", [None, "billing"])
def test_each_pause_of_the_only_node_is_one_gap(lone: Mesh, group: str | None) -> None:
    async def main() -> None:
        gaps: asyncio.Queue[bytes] = asyncio.Queue()
        async with lone.async_client(on_gap=gaps.put_nowait) as client:
            await client.connect()
            messages = await client.subscribe(["a.", "b."], group=group)
            for count in [1, 2]:
                message = asyncio.create_task(messages.receive())
                lone.nodes[0].process.send_signal(signal.SIGSTOP)
                await asyncio.to_thread(until, lambda: client.status.state == "disconnected")
                assert gaps.empty()
                lone.nodes[0].process.send_signal(signal.SIGCONT)
                for prefix in [b"a.", b"b."]:
                    assert await asyncio.wait_for(gaps.get(), TIMEOUT) == prefix
                await client.publish("b.1")
                assert await message == [b"b.1"] and messages.gaps == count

    asyncio.run(main())


@pytest.mark.parametrize(("group", "is_there_before"), [(None, True), (None, False), ("g", True)])
def test_a_gap_ends_when_an_unreachable_node_has_recovered(
    group: str | None, is_there_before: bool
) -> None:
    def count_gaps() -> int:
        with suppress(pyzmesh.Timeout):
            raise AssertionError(messages.receive(0))
        return messages.gaps

    with Mesh(2, "--min-copies=2") as mesh, mesh.client(nodes=mesh.nodes[0].address) as client:
        until(lambda: client.status.ready)
        if is_there_before:
            messages = client.subscribe("news", group=group)
        mesh.nodes[1].kill()
        until(lambda: client.status.state == "unreachable")
        if not is_there_before:
            messages = client.subscribe("news")
        assert count_gaps() == 0
        mesh.nodes[1].restart()
        until(count_gaps)


def test_only_the_latest_sync_ends_the_gap_of_a_member_and_none_ends_its_drain(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def tell(*notice: bytes | str) -> None:
        node.send(*notice)
        node.send("a.1")
        assert until(member.take) == [b"a.1"]

    def recover() -> bytes:
        member.note_outage()
        until(lambda: member.take() or not gaps.is_held)
        return node.expect("sync")[0]

    async def new_gaps() -> Gaps:
        return Gaps([b"a."], Health(None, lambda: None), None)

    monkeypatch.setattr("pyzmesh.inbox.REPEAT_SECONDS", 2 * TIMEOUT)
    monkeypatch.setattr("pyzmesh.member.DRAIN_SECONDS", 2 * TIMEOUT)
    gaps, node = asyncio.run(new_gaps()), FakeNode()
    member = Member(Nodes(node.address, None, None), [b"a."], b"billing", gaps)
    with closing(node), closing(member):
        member.take()
        node.expect("subscribe")
        tell("$zmesh.subscribed", "a.", "billing")
        former, latest = recover(), recover()
        tell("$zmesh.synced", former)
        assert member.gaps == 0
        tell("$zmesh.synced", latest)
        assert member.gaps == 1
        member.drain()
        assert member.take() is None and not member.is_closed


def test_the_first_confirmations_of_a_connection_answer_no_question() -> None:
    """Otherwise the real answer would look like another reconnect, and cause a second gap."""
    reader = SimpleNamespace(source=SimpleNamespace(identity="new"))
    subscriber = SimpleNamespace(
        _reader=reader, _confirmer="old", _greeted={b"a", b"b"}, _asks=1, _answers=Counter()
    )
    answers = [Subscriber._count_answer(subscriber, it) for it in [b"a", b"b", b"a", b"b"]]
    assert answers == [False, False, True, True]


def test_a_buffer_empties_without_further_calls() -> None:
    with Mesh(2) as mesh, mesh.client(nodes=mesh.nodes[1].address) as reader:
        messages, own = reader.subscribe("news"), mesh.nodes[0]
        own.stop()
        with pyzmesh.Client(own.address, publish_buffer=50) as client:
            for number in range(10):
                client.publish_unacked("news", str(number))
            with pytest.raises(pyzmesh.Busy, match="buffer"):
                client.publish_unacked("news", "")
            own.restart()
            for number in range(10):
                assert messages.receive(TIMEOUT) == [b"news", b"%d" % number]


def test_a_close_fails_if_messages_are_left_in_the_buffer(
    lone: Mesh, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyzmesh.session.FLUSH_SECONDS", 0)
    lone.nodes[0].kill()
    client = pyzmesh.Client(lone.addresses, publish_buffer=100)
    client.publish_unacked("news")
    with pytest.raises(pyzmesh.Timeout, match="1 unacked messages"):
        client.close()
