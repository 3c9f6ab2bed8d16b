"""Groups, unacked publishing, timeouts, keys and the state of the connection."""

import asyncio
import queue
import subprocess
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from conftest import TIMEOUT, ZMESH, Mesh, until

import pyzmesh


def operations(client: pyzmesh.Client) -> list[Callable[..., object]]:
    names = ["push", "publish", "get", "call", "call_all", "subscribe", "publish_unacked"]
    return [client.connect, *(partial(getattr(client, it), "a") for it in names)]


def poll(messages: pyzmesh.BlockingSubscription) -> list[bytes]:
    try:
        return messages.receive(0)[1:]
    except pyzmesh.Timeout:
        return []


def test_an_id_belongs_to_its_topic(mesh: Mesh) -> None:
    with pyzmesh.Client(mesh.start(1)) as client, client.subscribe("order.") as messages:
        for topic in ["order.created", "order.created", "order.paid"]:
            client.publish(topic, id="42")
        client.publish("order.end")
        assert [next(messages), next(messages)] == [[b"order.created"], [b"order.paid"]]


def test_the_members_of_a_group_share_its_messages(mesh: Mesh) -> None:
    bodies = [b"%02d" % it for it in range(20)]
    shares: list[list[bytes]] = [[], []]
    with pyzmesh.Client(mesh.start(2)) as client:
        members = [client.subscribe("order.", group="billing") for _ in shares]

        def has_all() -> bool:
            for share, member in zip(shares, members, strict=True):
                share += poll(member)
            return sum(map(len, shares)) >= len(bodies)

        for body in bodies:
            client.publish("order.new", body)
        until(has_all)
        assert all(shares) and sorted(shares[0] + shares[1]) == bodies
        with pytest.raises(pyzmesh.BadRequest):
            client.subscribe("order.", group="two words")


def test_a_worker_of_a_group_gets_a_failed_message_again(mesh: Mesh) -> None:
    done: queue.Queue[list[bytes]] = queue.Queue()

    def handle(task: pyzmesh.Task) -> None:
        if not task.redelivered:
            raise pyzmesh.Failed("try again")
        done.put(task.body)

    with pyzmesh.Client(mesh.start(1)) as client:
        work = partial(client.work, "order.", handle, group="billing", sticky=True)
        threading.Thread(target=work, daemon=True).start()
        until(lambda: client.publish("order.new", "17"))
        assert done.get(timeout=TIMEOUT) == [b"order.new", b"17"]


def test_unacked_messages_arrive_from_the_first_to_the_last(mesh: Mesh) -> None:
    nodes, bodies = mesh.start(1), [b"%d" % it for it in range(5000)]

    async def main() -> None:
        async with pyzmesh.AsyncClient(nodes) as reader, await reader.subscribe("n") as messages:
            async with pyzmesh.AsyncClient(nodes) as writer:
                with pytest.raises(pyzmesh.BadRequest):
                    await writer.publish_unacked("$zmesh.news")
                for body in bodies:
                    await writer.publish_unacked("news", body)
            assert [(await messages.receive(TIMEOUT))[1] for _ in bodies] == bodies
        with pytest.raises(pyzmesh.Error, match="closed"):
            await messages.receive()

    asyncio.run(main())


def test_the_state_and_unacked_publishing_follow_a_failover(mesh: Mesh) -> None:
    nodes = ["tcp://" + it.removeprefix("tcp://") for it in mesh.start(2)]
    states: queue.Queue[str | None] = queue.Queue()
    with pyzmesh.Client(nodes, on_state=states.put) as client:
        assert client.node is None
        client.connect()
        assert (client.connected, client.node) == (True, nodes[0])
        messages = client.subscribe("news")
        client.publish_unacked("other")
        mesh.kill("a")
        assert [states.get(timeout=TIMEOUT) for _ in range(3)] == [nodes[0], None, nodes[1]]

        def arrives() -> list[bytes]:
            client.publish_unacked("news", "x")
            return poll(messages)

        until(arrives)
    assert client.closed and not client.connected


def test_each_operation_has_its_own_timeout(mesh: Mesh) -> None:
    with pyzmesh.Client(mesh.start(1)) as client:
        mesh.nodes["a"].pause()
        for operation in operations(client):
            with pytest.raises(pyzmesh.Timeout, match=r"0\.05 s"):
                operation(timeout=0.05)
        mesh.nodes["a"].resume()
        client.push("a")
    assert mesh.queue("a")["ready"] == 1


def test_a_wrong_key_is_named(mesh: Mesh, tmp_path: Path) -> None:
    for name in ["mesh", "other"]:
        subprocess.run([ZMESH, "key", tmp_path / name], check=True, capture_output=True)
    nodes = mesh.start(1, "--key", tmp_path / "mesh.key_secret")
    for key, text in [(None, "without keys"), (tmp_path / "other.key_secret", "refuses the keys")]:
        with pyzmesh.Client(nodes, key=key) as client:
            for operation in operations(client):
                with pytest.raises(pyzmesh.WrongKey, match=text):
                    operation()


def test_a_full_node_is_not_taken_for_a_wrong_key(mesh: Mesh) -> None:
    nodes = mesh.start(1, "--max-connections", "1")
    with pyzmesh.Client(nodes) as first, pyzmesh.Client(nodes) as second:
        first.connect()
        with pytest.raises(pyzmesh.Timeout, match="no answer"):
            second.push("jobs", timeout=2)
