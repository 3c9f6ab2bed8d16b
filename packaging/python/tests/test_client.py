import asyncio
import signal
import socket
import subprocess

import pytest
from conftest import TIMEOUT, ZMESH, in_thread, until

import pyzmesh


def test_publish_subscribe_and_get(mesh):
    nodes = mesh.start(2, "--topic", "STATE.=keep=1")
    with pyzmesh.Client(nodes) as client:
        client.publish("STATE.a", "1", b"\xff")
        client.publish("STATE.b 2")
        assert client.get("STATE.") == {b"STATE.a": [b"1", b"\xff"], b"STATE.b": [b"2"]}
        messages = client.subscribe("STATE.a")
        for id in ["x", "x", "y"]:
            client.publish("STATE.a", id, id=id)
        assert [next(messages)[1] for _ in range(3)] == [b"1", b"x", b"y"]
        assert client.publish("nobody") == 0
        reader = in_thread(list, messages)
    reader.join(TIMEOUT)
    assert not reader.is_alive()


def test_errors_are_exceptions(mesh):
    with pyzmesh.Client(mesh.start(1)) as client:
        with pytest.raises(pyzmesh.NoWorker):
            client.call("nothing")
        for wrong in [
            lambda: client.push("$zmesh.jobs"),
            lambda: client.push("jobs", after=-1),
            lambda: client.publish("a", id="x" * 256),
            lambda: client.get("STATE."),
            lambda: client.work("", print),
            lambda: client.serve("$zmesh.x", print),
        ]:
            with pytest.raises(pyzmesh.BadRequest):
                wrong()
        with pytest.raises(TypeError, match="bytes or str"):
            client.publish("a", 17)
    with pytest.raises(pyzmesh.Error, match="closed"):
        client.push("jobs")


def test_without_a_node_an_operation_times_out():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        with (
            pyzmesh.Client(address, timeout=0.3) as client,
            pytest.raises(pyzmesh.Timeout, match=address),
        ):
            client.push("jobs")


def test_a_service_replies_fails_and_answers_a_request_to_all(mesh):
    async def check(body):
        return [b"ok", str(int(body[0]))]

    async def main():
        async with pyzmesh.AsyncClient(mesh.start(1)) as client:
            servers = [asyncio.create_task(client.serve("check", it)) for it in (check, check, max)]
            while len((await client.call_all("check", "1")).bodies) < 3:
                assert not any(it.done() for it in servers)
            replies = await client.call_all("check", "x")
            assert replies.bodies == [[b"x"]]
            assert [type(it) for it in replies.errors] == [pyzmesh.Failed] * 2
            servers[2].cancel()
            await asyncio.wait(servers[2:])
            assert await client.call("check", "07", retry=True) == [b"ok", b"7"]
            with pytest.raises(pyzmesh.Failed, match="ValueError"):
                await client.call("check", "x")
        assert await asyncio.gather(*servers[:2]) == [None, None]

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_tasks_are_done_retried_rejected_and_delayed(mesh):
    seen = []

    def handle(task):
        seen.append((task.body[0], task.redelivered))
        if task.body == [b"bad"]:
            raise pyzmesh.Reject("no image")
        if task.body == [b"flaky"] and not task.redelivered:
            raise OSError("try again")

    with pyzmesh.Client(mesh.start(1)) as client:
        client.push("jobs", "tomorrow", after=86400)
        for body in ["good", "good", "bad", "flaky"]:
            client.push("jobs", body, id=body)
        in_thread(client.work, "jobs", handle)
        until(lambda: mesh.queue("jobs")["done_total"] == 2)
    assert seen == [(b"good", False), (b"bad", False), (b"flaky", False), (b"flaky", True)]
    assert [it["reason"] for it in mesh.ask("queue", "dead", "jobs")["tasks"]] == ["no image"]
    assert mesh.queue("jobs")["delayed"] == 1


def test_a_handler_that_is_cancelled_or_closes_its_client_fails(mesh):
    async def cancelled(body):
        raise asyncio.CancelledError

    with pyzmesh.Client(mesh.start(1)) as client:
        for text, handler in {"cancelled": cancelled, "stop": lambda _: client.close()}.items():
            in_thread(client.serve, text, handler)
            with pytest.raises(pyzmesh.Failed, match=text):
                client.call(text, retry=True)


def test_one_id_in_two_queues_has_two_answers(mesh):
    async def main():
        async with pyzmesh.AsyncClient(mesh.start(1)) as client:
            pushes = (client.push(queue, id="17") for queue in ["jobs", "$zmesh.reserved"])
            return await asyncio.gather(*pushes, return_exceptions=True)

    assert [type(it) for it in asyncio.run(main())] == [type(None), pyzmesh.BadRequest]


def test_a_stopping_worker_finishes_its_task_and_takes_no_other(mesh):
    seen = []
    with pyzmesh.Client(mesh.start(1)) as client:

        def handle(task):
            client.stop()
            until(lambda: not mesh.queue("jobs")["workers"])
            seen.append(task.body)

        client.push("jobs", "first")
        client.push("jobs", "second")
        client.work("jobs", handle)
    until(lambda: mesh.queue("jobs")["done_total"] == 1)
    assert (seen, mesh.queue("jobs")["ready"]) == ([[b"first"]], 1)


def test_keys_and_permissions(mesh, tmp_path):
    (tmp_path / "clients").mkdir()
    for name in ["mesh", "clients/desk", "stranger"]:
        subprocess.run([ZMESH, "key", tmp_path / name], check=True, capture_output=True)
    config = tmp_path / "zmesh.toml"
    config.write_text(
        'key = ["mesh.key_secret"]\nclients = "clients"\n'
        '[[client]]\nname = "desk"\npush = ["jobs"]\nwork = []\nsubscribe = ["$zmesh.ready"]\n'
    )
    nodes = mesh.start(1, "--config", config)

    def connect(name, **options):
        key = tmp_path / f"{name}.key_secret"
        return pyzmesh.Client(nodes, key=key, server_key=tmp_path / "mesh.key", **options)

    with pyzmesh.Client(nodes, key=tmp_path / "mesh.key_secret") as client:
        assert client.publish("a") == 0
    with connect("clients/desk") as client:
        client.push("jobs")
        for denied in [client.push, client.subscribe, lambda it: client.work(it, print)]:
            with pytest.raises(pyzmesh.Denied):
                denied("other")
    with connect("stranger") as client, pytest.raises(pyzmesh.WrongKey, match="keys"):
        client.push("jobs")


def test_sigterm_lets_the_example_finish_its_job(mesh):
    nodes = mesh.start(1)
    worker = mesh.example("long_job.py", *nodes)
    with pyzmesh.Client(nodes) as client:
        client.push("videos", "1")
    worker.line()
    worker.process.send_signal(signal.SIGTERM)
    assert worker.process.wait(TIMEOUT) == 0
    until(lambda: mesh.queue("videos")["done_total"] == 1)
