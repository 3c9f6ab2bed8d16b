"""Subscriptions and watchers: their order at takeovers, their end, and their addresses."""

import asyncio
import json
import signal
import socket
import subprocess
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

import pytest
import zmq
from conftest import TIMEOUT, ZMESH, Mesh, until

import pyzmesh
from pyzmesh import Change
from pyzmesh.reader import ROUND, TERM, TermReader

KEEP = ("--topic", "S.=keep=1")
# More than the 1000 messages that libzmq takes from the system.
BACKLOG = 1500


def connections(address: str) -> list[dict[str, Any]]:
    command = [ZMESH, "connections", "--node", address, "--json"]
    answer = json.loads(subprocess.run(command, capture_output=True).stdout)
    return [it for it in answer["connections"] if it["socket_type"] == "XSUB"]


def delivering(mesh: Mesh, names: list[str]) -> str:
    """Waits until all these nodes have the subscriber, and one delivers."""

    def find() -> str | None:
        found = {name: connections(mesh.addresses[name]) for name in names}
        delivers = (name for name, own in found.items() if any(it.get("delivers") for it in own))
        return next(delivers, None) if all(found.values()) else None

    name: str = until(find)
    return name


def publish(node: str, topic: str, numbers: range) -> None:
    async def main() -> None:
        async with pyzmesh.AsyncClient(node) as client:
            await asyncio.gather(*(client.publish(topic, str(it), "x" * 50) for it in numbers))

    asyncio.run(main())


def stop(mesh: Mesh, name: str, how: signal.Signals) -> None:
    node = mesh.nodes.pop(name).popen
    node.send_signal(how)
    node.wait(TIMEOUT)


def resolve(monkeypatch: pytest.MonkeyPatch, hosts: list[str]) -> None:
    def look_up(*_: object, **__: object) -> list[Any]:
        return [(socket.AF_INET, 0, 0, "", (it, 0)) for it in hosts]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_a_busy_subscriber_ends_with_the_current_value(mesh: Mesh, how: signal.Signals) -> None:
    *nodes, source = mesh.start(4, *KEEP)
    names = ["a", "b", "c"]
    with pyzmesh.Client(nodes) as client, client.subscribe("S.") as changes:
        for first in [0, BACKLOG]:
            name = delivering(mesh, names)
            publish(source, "S.a", range(first, first + BACKLOG - first // 2))
            stop(mesh, name, how)
            names.remove(name)
        delivering(mesh, names)
        publish(source, "S.a", range(9000, 9001))
        changes.drain()
        numbers = [int(it[1]) for it in changes]
    assert numbers[-1] == 9000 and len(set(numbers)) == BACKLOG * 3 // 2 + 1
    assert how == signal.SIGKILL or len(numbers) == len(set(numbers))


@dataclass
class FakeFrame:
    bytes: bytes
    more: bool
    node: str

    def get(self, option: int | str) -> int | str:
        return self.node if isinstance(option, str) else -1


class FakeSocket:
    """Reads its connections in turn, like libzmq. Each has terms of so many messages."""

    def __init__(self, **nodes: dict[int, int]) -> None:
        self.pipes: deque[deque[FakeFrame]] = deque()
        for node, terms in nodes.items():
            self.pipes.append(pipe := deque[FakeFrame]())
            for term, count in terms.items():
                number = b"%d" % term
                for first, last in [(TERM, number), *[(b"news", number)] * count, (TERM, b"")]:
                    pipe += [FakeFrame(first, True, node), FakeFrame(last, False, node)]

    def recv(self, *_: object, **__: object) -> FakeFrame:
        if not self.pipes:
            raise zmq.Again
        frame = self.pipes[0].popleft()
        if not frame.more and (pipe := self.pipes.popleft()):
            self.pipes.append(pipe)
        return frame


@pytest.mark.parametrize("count", range(ROUND // 2 - 4, ROUND // 2 + 2))
def test_a_term_is_found_behind_the_end_of_another(count: int) -> None:
    reader = TermReader(cast(Any, FakeSocket(a={1: count, 3: 5}, b={2: 5, 4: ROUND})))
    messages = list(iter(reader.read, None))
    assert [int(it[1]) for it in messages if it[0] == b"$zmesh.term"] == [1, 2, 3, 4]
    terms = [int(it[1]) for it in messages if it[0] != b"$zmesh.term"]
    assert terms == sorted(terms) and len(terms) == count + 10 + ROUND


def test_a_busy_subscriber_returns_to_a_node_that_has_restarted(mesh: Mesh) -> None:
    nodes = mesh.start(2)
    with pyzmesh.Client(nodes) as client, client.subscribe("news") as messages:
        delivering(mesh, ["a", "b"])
        stop(mesh, "a", signal.SIGTERM)
        seed, port = mesh.ask("members")["members"], nodes[0].rpartition(":")[2]
        seeds = [f"--seed={it['gossip']}" for it in seed if it["name"] == "b"]
        mesh.add("c", f"--port={port}", *seeds)
        until(lambda: client.publish("news", "both") == 2)
        stop(mesh, "b", signal.SIGTERM)
        client.publish("news", "last")
        until(lambda: messages.receive(TIMEOUT)[1] == b"last")


def test_a_watcher_marks_the_end_of_the_first_values_once(mesh: Mesh) -> None:
    nodes = mesh.start(2, *KEEP)
    with pyzmesh.Client(nodes) as client:
        with client.watch("S.") as empty:
            assert empty.receive(TIMEOUT) is None
        client.publish("S.a", "1", "2")
        client.publish("S.b 3 4")
        until(lambda: not any(map(connections, nodes)))
        with client.watch("S.") as watcher:
            first = dict(it for it in iter(watcher.receive, None) if it)
            assert first == {b"S.a": [b"1", b"2"], b"S.b": [b"3 4"]}
            stop(mesh, delivering(mesh, ["a", "b"]), signal.SIGTERM)
            client.publish("S.a", "")
            assert watcher.receive(TIMEOUT) == Change(b"S.a", None)


def test_a_watcher_waits_for_all_permitted_parts_of_its_prefix(mesh: Mesh, tmp_path: Path) -> None:
    rule = ["--client", "*:subscribe=S.a S.b $zmesh.ready $zmesh.client."]
    subprocess.run([ZMESH, "key", tmp_path / "mesh"], check=True, capture_output=True)
    key = ["--key", str(tmp_path / "mesh.key_secret"), "--plain-clients", "allow"]
    nodes = mesh.start(2, *KEEP, *rule, *key)

    async def main() -> None:
        async with pyzmesh.AsyncClient(nodes) as client:
            for topic in ["S.a", "S.b", "S.c"]:
                await client.publish(topic, "1")
            async with await client.watch("S.") as watcher:
                items = [await watcher.receive(TIMEOUT) for _ in range(3)]
            assert sorted(it.topic for it in items if it) == [b"S.a", b"S.b"] and not items[2]
            with pytest.raises(pyzmesh.Denied, match=r"S\.c"):
                await client.subscribe("S.c")

    asyncio.run(main())


@pytest.mark.parametrize("group", [None, "billing"])
def test_a_drain_reads_what_was_delivered(
    mesh: Mesh, group: str | None, caplog: pytest.LogCaptureFixture
) -> None:
    nodes = mesh.start(2)
    with pyzmesh.Client(nodes) as client, client.subscribe("news", group=group) as messages:
        publish(nodes[0], "news", range(BACKLOG))
        if group:
            until(lambda: mesh.queue("$group.billing news").get("done_total") == BACKLOG)
        messages.drain()
        assert sorted(int(it[1]) for it in messages) == list(range(BACKLOG))
    assert not caplog.records


def test_a_busy_member_loses_nothing_when_its_node_drains(mesh: Mesh) -> None:
    nodes, count = mesh.start(2), BACKLOG
    with pyzmesh.Client(nodes[0]) as client, client.subscribe("news", group="billing") as member:
        publish(nodes[1], "news", range(count))
        until(lambda: mesh.queue("$group.billing news").get("done_total") == count)
        stop(mesh, "a", signal.SIGTERM)
        assert [int(member.receive(TIMEOUT)[1]) for _ in range(count)] == list(range(count))


def test_dropped_messages_are_counted(mesh: Mesh) -> None:
    with pyzmesh.Client(mesh.start(1, "--queue-size", "64KiB")) as client:
        messages = client.subscribe("news")
        for _ in range(4000):
            client.publish_unacked("news", b"x" * 8000)
        until(lambda: connections(mesh.addresses["a"])[0]["dropped_messages"])
        received = []

        def count():
            with suppress(pyzmesh.Timeout):
                while True:
                    received.append(messages.receive(0.05))
            return len(received) + messages.dropped

        until(lambda: count() >= 4000)
        messages.drain()
        assert len([*received, *messages]) + messages.dropped == 4000 and messages.dropped > 0


def test_a_name_of_two_nodes_has_a_standby_also_at_a_later_address(
    mesh: Mesh, monkeypatch: pytest.MonkeyPatch
) -> None:
    port = mesh.start(1, "--bind", "127.0.0.1")[0].rpartition(":")[2]
    seed = mesh.ask("members")["members"][0]["gossip"]
    mesh.add("b", "--bind=127.0.0.2", f"--port={port}", "--seed", seed)
    resolve(monkeypatch, hosts := ["127.0.0.1", "127.0.0.3"])
    with pyzmesh.Client(f"two.test:{port}") as client, client.subscribe("news") as messages:
        hosts[1] = "127.0.0.2"
        until(lambda: client.publish("news", "both") == 2)
        mesh.kill("a")
        client.publish("news", "last")
        until(lambda: messages.receive(TIMEOUT)[1] == b"last")


def test_two_addresses_of_a_node_do_not_replace_each_other(mesh: Mesh) -> None:
    port = mesh.start(1, "--bind", "0.0.0.0")[0].rpartition(":")[2]
    nodes = [f"127.0.0.1:{port}", f"127.0.0.2:{port}"]
    with pyzmesh.Client(nodes) as client, client.subscribe("news") as messages:
        until(lambda: sorted(bool(it.get("delivers")) for it in connections(nodes[0])) == [0, 1])
        publish(nodes[0], "news", range(100))
        messages.drain()
        assert [int(it[1]) for it in messages] == list(range(100))
