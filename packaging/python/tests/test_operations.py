"""Single values, keys, deadlines, limits, flushes, early stops and the ids of errors."""

import asyncio
import queue
import threading
from functools import partial

import pytest
from conftest import TIMEOUT, Mesh, in_thread, until

import pyzmesh


def test_a_value_is_read_and_deleted_without_its_neighbours(mesh: Mesh) -> None:
    with pyzmesh.Client(mesh.start(1, "--topic", "S.=keep=3")) as client:
        for message in [("S.a", "0"), ("S.a", "1", "2"), ("S.ab 3",)]:
            client.publish(*message)
        assert [client.value(it) for it in ("S.a", "S.ab", "S.")] == [[b"1", b"2"], [b"3"], None]
        client.delete("S.a")
        assert [client.value(it) for it in ("S.a", "S.ab")] == [None, [b"3"]]


def test_a_key_holds_across_clients_and_an_id_does_not(mesh: Mesh) -> None:
    nodes = mesh.start(1)
    with pyzmesh.Client(nodes) as reader, reader.subscribe("news") as messages:
        for _ in range(2):
            with pyzmesh.Client(nodes) as client:
                client.push("keyed", idempotency_key="17")
                client.push("later", idempotency_key="17", after=3600)
                client.push("named", id="17")
                client.publish("news", "once", idempotency_key="17")
        reader.publish("news", "end")
        assert [next(messages)[1], next(messages)[1]] == [b"once", b"end"]
        with pytest.raises(pyzmesh.BadRequest, match="1 to 255"):
            reader.push("keyed", idempotency_key="")
        with pytest.raises(ValueError, match="either"):
            reader.publish("news", id="1", idempotency_key="1")
    counts = [("keyed", "ready"), ("later", "delayed"), ("named", "ready")]
    assert [mesh.queue(name)[state] for name, state in counts] == [1, 1, 2]


def test_a_call_has_its_own_deadline_and_its_error_an_id(mesh: Mesh) -> None:
    ended = threading.Event()
    with pyzmesh.Client(mesh.start(1)) as client:
        in_thread(client.serve, "slow", lambda body: str(body == [b"quick"] or ended.wait()))
        client.call("slow", "quick", retry=True)
        try:
            with pytest.raises(pyzmesh.BadRequest, match="max-deadline"):
                client.call("slow", deadline=3600)
            with pytest.raises(pyzmesh.Timeout) as caught:
                client.call("slow", deadline=0.05, timeout=4)
        finally:
            ended.set()
        assert mesh.ask("trace", "--request", caught.value.id)["steps"]


def test_deliveries_are_counted(mesh: Mesh) -> None:
    numbers = []

    def handle(task: pyzmesh.Task) -> None:
        numbers.append(task.delivery)
        if task.delivery < 3:
            raise pyzmesh.Retry(0)
        assert task == pyzmesh.Task(task.id, [b"x"], True)
        client.stop()

    with pyzmesh.Client(mesh.start(1)) as client:
        client.push("jobs", "x")
        client.work("jobs", handle)
    assert numbers == [1, 2, 3]
    assert [pyzmesh.Task("1", [], it).delivery for it in (False, True)] == [1, 2]


def test_only_a_stop_without_a_worker_is_remembered_and_only_once(mesh: Mesh) -> None:
    seen = []

    async def main() -> None:
        async with pyzmesh.AsyncClient(mesh.start(1)) as client:

            async def handle(task: pyzmesh.Task) -> None:
                seen.append(task.body[0])
                client.stop()

            for body in "12":
                await client.push("jobs", body)
            client.stop()
            client.stop()
            await asyncio.gather(client.work("jobs", handle), client.serve("price", max))
            assert seen == []
            for _ in range(2):
                await client.work("jobs", handle)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))
    assert seen == [b"1", b"2"]


def test_a_failed_call_of_a_handler_is_logged_unlike_its_own_failure(
    mesh: Mesh, caplog: pytest.LogCaptureFixture
) -> None:
    def refuse(_: object) -> None:
        raise pyzmesh.Failed("sold out")

    with pyzmesh.Client(mesh.start(1)) as client:
        in_thread(client.serve, "inner", refuse)
        in_thread(client.serve, "outer", lambda _: client.call("inner", retry=True))
        with pytest.raises(pyzmesh.Failed, match="sold out"):
            client.call("outer", retry=True)
    assert [it.getMessage() for it in caplog.records] == ["the handler of 'outer' has failed"]


def test_messages_over_the_limits_are_errors(mesh: Mesh) -> None:
    large, many = [bytes(100_000)], ["x"] * 2000
    with pyzmesh.Client(mesh.start(1, "--max-message", "100000")) as client:
        for body, flag in [(large, "--max-message"), (many, "--max-frames")]:
            for send in client.publish_unacked, client.push:
                with pytest.raises(pyzmesh.BadRequest, match=flag):
                    send("name", *body)
            in_thread(client.serve, flag, partial(lambda body, _: body, body))
            with pytest.raises(pyzmesh.Failed, match=flag):
                client.call(flag, retry=True)
        with client.subscribe("news") as messages:
            client.publish_unacked("news", bytes(100_000 - 2 - len("news") - 9))
            messages.receive(TIMEOUT)


def test_a_flush_waits_until_the_node_has_read_and_reports_a_loss_once(mesh: Mesh) -> None:
    with pyzmesh.Client(mesh.start(1)) as client, client.subscribe("news") as messages:
        client.flush()
        client.publish_unacked("news", "1")
        mesh.nodes["a"].pause()
        client.publish_unacked("news", "2")
        with pytest.raises(pyzmesh.Timeout, match="not read"):
            client.flush(timeout=0.2)
        mesh.nodes["a"].resume()
        client.flush()
        client.publish_unacked("news", "3")
        assert [messages.receive(TIMEOUT)[1] for _ in range(3)] == [b"1", b"2", b"3"]
        mesh.nodes["a"].pause()
        client.publish_unacked("news", "4")
        mesh.kill("a")
        with pytest.raises(pyzmesh.NodeLost):
            client.flush()
        client.flush()


def test_a_close_warns_of_unacked_messages_that_a_dead_node_had_not_read(
    mesh: Mesh, caplog: pytest.LogCaptureFixture
) -> None:
    with pyzmesh.Client(mesh.start(1)) as client:
        client.publish_unacked("news", "1")
    assert "may be lost" not in caplog.text

    with pyzmesh.Client(mesh.addresses["a"]) as client:
        client.publish_unacked("news", "2")
        mesh.kill("a")
        with pytest.raises(pyzmesh.Timeout):
            while True:
                client.publish_unacked("news", "3", timeout=0.2)
    assert "may be lost" in caplog.text


def test_a_member_without_a_credit_learns_whether_its_group_is_new(mesh: Mesh) -> None:
    with pyzmesh.Client(mesh.start(1)) as client:
        members = [client.subscribe("a.", group="audit") for _ in range(2)]
        assert [it.is_new_group for it in members] == [True, False]


def test_a_group_worker_has_several_prefixes_and_says_when_it_is_ready(mesh: Mesh) -> None:
    tasks: queue.Queue[pyzmesh.Task] = queue.Queue()
    ready = threading.Event()
    with pyzmesh.Client(mesh.start(2)) as client:
        in_thread(client.work, ["a.", "b."], tasks.put, group="billing", on_ready=ready.set)
        assert ready.wait(TIMEOUT)
        for topic in b"a.1", b"b.1":
            assert client.publish(topic, "x") == 1
            assert tasks.get(timeout=TIMEOUT).body == [topic, b"x"]
        for prefixes, group in [([], "billing"), (["a", "b"], None)]:
            with pytest.raises(ValueError, match="prefix"):
                client.work(prefixes, print, group=group)


def test_a_full_queue_holds_only_its_own_pushes(mesh: Mesh) -> None:
    bodies, seen = [b"%02d" % it for it in range(30)], []

    async def main() -> None:
        async with pyzmesh.AsyncClient(mesh.start(1, "--work-queue", "full:tasks=2")) as client:
            await client.push("other")
            # The node keeps these, until it refuses further ones.
            for _ in range(4):
                late = (client.push("full", "", bytes(500_000), timeout=0.1) for _ in range(4))
                await asyncio.gather(*late, return_exceptions=True)
            pushes = asyncio.gather(*(client.push("full", it) for it in bodies))
            await asyncio.sleep(0)
            await client.push("other")
            await client.publish("news")

            async def handle(task: pyzmesh.Task) -> None:
                seen.extend(filter(None, task.body[:1]))
                if len(seen) == len(bodies):
                    client.stop()

            await asyncio.gather(pushes, client.work("full", handle))

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))
    assert seen == bodies
    until(lambda: mesh.queue("other")["ready"] == 2)
