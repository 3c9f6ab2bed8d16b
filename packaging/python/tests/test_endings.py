"""A close, a grace period or an exit, while sends or jobs are unfinished."""

import asyncio
import json
import sys
import textwrap
from collections.abc import Iterator
from contextlib import closing
from unittest.mock import patch

import pytest
from conftest import TIMEOUT, Mesh, Program, in_thread, until
from fakes import FakeNode
from lab import LocalNode

import pyzmesh
from pyzmesh.workers import Worker

PRELUDE = """
import asyncio, sys, threading, time, pyzmesh
address = sys.argv[1]
"""


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeNode]:
    """It acks nothing, so no close needs to wait."""
    monkeypatch.setattr("pyzmesh.session.FLUSH_SECONDS", 0)
    with closing(FakeNode()) as node:
        yield node


def start(mesh: Mesh, address: str, source: str) -> Program:
    return mesh.run(sys.executable, "-uc", PRELUDE + textwrap.dedent(source), address)


def begin_push(client: pyzmesh.Client, node: FakeNode) -> None:
    def push() -> None:
        with pytest.raises(pyzmesh.Error, match="closed"):
            client.push("jobs")

    in_thread(push)
    node.expect("push")


def reason_of_task(mesh: Mesh, node: LocalNode) -> str:
    until(lambda: mesh.queue("jobs")["given"] == 0)
    [task] = json.loads(node.http("/api/v1/tasks?queue=jobs"))["tasks"]
    return str(task["reason"])


def test_a_close_counts_the_sends_of_other_threads_and_fails_only_once(node: FakeNode) -> None:
    with pytest.raises(pyzmesh.Timeout, match="2 acked"), pyzmesh.Client(node.address) as client:
        begin_push(client, node)
        begin_push(client, node)
    assert client.closed
    client.close()


def test_a_with_block_keeps_the_exception_of_the_program(
    node: FakeNode, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(KeyError), pyzmesh.Client(node.address) as client:
        begin_push(client, node)
        raise KeyError
    assert "1 acked sends" in caplog.text


def test_an_async_with_block_keeps_the_exception_of_the_program(
    node: FakeNode, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        with pytest.raises(KeyError):
            async with pyzmesh.AsyncClient(node.address) as client:
                push = asyncio.create_task(client.push("jobs"))
                raise KeyError
        with pytest.raises(pyzmesh.Error, match="closed"):
            await push

    asyncio.run(main())
    assert "1 acked sends" in caplog.text


def test_the_end_of_a_loop_warns_of_the_sends_that_it_cancels(mesh: Mesh, node: FakeNode) -> None:
    source = """
    async def main():
        client = pyzmesh.AsyncClient(address)
        return [asyncio.create_task(client.push("jobs")) for _ in range(3)]
    pyzmesh.acked.ENDING_SECONDS = 600
    asyncio.run(main())
    """
    assert "3 acked sends" in start(mesh, node.address, source).line()


def test_the_exit_waits_for_the_send_of_a_daemon_thread_or_warns(
    mesh: Mesh, node: FakeNode
) -> None:
    source = """
    import atexit
    client = pyzmesh.Client(address)
    threading.Thread(target=client.push, args=["jobs"], daemon=True).start()
    while not any(it.open for it in list(pyzmesh.acked._all.get())):
        time.sleep(0.01)
    pyzmesh.acked.FLUSH_SECONDS = {}
    atexit.register(print, "exits")
    """
    patient = start(mesh, node.address, source.format(600))
    assert patient.line() == "exits"
    node.send("$zmesh.pushed", node.expect("push")[0])
    assert patient.process.wait(TIMEOUT) == 0
    hasty = start(mesh, node.address, source.format(0))
    assert hasty.line() == "exits"
    assert "1 acked sends" in hasty.line()


def test_sigterm_ends_a_blocked_handler_after_the_grace_period(mesh: Mesh) -> None:
    source = """
    def hang(task):
        print("begun")
        threading.Event().wait()
    with pyzmesh.Client(address) as client:
        client.push("jobs")
        client.work("jobs", hang, grace=0.1)
    """
    node = mesh.add("a")
    worker = start(mesh, node.address, source)
    assert worker.line() == "begun"
    worker.process.terminate()
    assert "grace period" in worker.line()
    assert worker.process.wait(TIMEOUT) == 0
    assert reason_of_task(mesh, node) == "its worker went"


def test_a_worker_with_unsent_acks_does_not_spin_after_its_grace_period(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyzmesh.workers.FLUSH_SECONDS", 1)
    monkeypatch.setattr("pyzmesh.queue_workers.RESEND_SECONDS", TIMEOUT)
    with pyzmesh.Client(node.address) as client:
        worker = in_thread(client.work, "jobs", print)
        node.expect("work")
        node.send("17", "")
        node.expect("done")
        node.close()
        until(lambda: client.status.state == "disconnected")
        with patch.object(Worker, "_tick", autospec=True, side_effect=Worker._tick) as tick:
            client.stop(grace=0)
            worker.join(TIMEOUT)
    assert not worker.is_alive() and tick.call_count < 50


def test_a_worker_that_stops_without_a_node_warns_of_its_reports(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        gate = asyncio.Event()
        async with pyzmesh.AsyncClient(node.address) as client:
            worker = asyncio.create_task(client.work("jobs", lambda _: gate.wait(), 2))
            await asyncio.to_thread(node.expect, "work")
            for id in ["17", "18"]:
                node.send(id, "")
            await asyncio.to_thread(node.expect, "working", "18")
            node.close()
            await asyncio.to_thread(until, lambda: client.status.state == "disconnected")
            client.stop(grace=TIMEOUT)
            gate.set()
            await worker

    monkeypatch.setattr("pyzmesh.workers.FLUSH_SECONDS", 0)
    asyncio.run(main())
    assert "2 reports that no node has confirmed: these tasks can run again" in caplog.text


def test_a_job_that_the_end_of_its_loop_cancels_has_not_failed(mesh: Mesh) -> None:
    async def main() -> asyncio.Task[None]:
        async def hang(_: pyzmesh.Task) -> None:
            begun.set()
            await asyncio.Event().wait()

        begun = asyncio.Event()
        await client.push("jobs")
        worker = asyncio.create_task(client.work("jobs", hang))
        await begun.wait()
        return worker

    node = mesh.add("a")
    client = pyzmesh.AsyncClient(node.address)
    asyncio.run(main())
    assert reason_of_task(mesh, node) == "its worker went"


@pytest.mark.parametrize("grace", [-1, float("nan")])
def test_an_invalid_grace_period_is_refused(node: FakeNode, grace: float) -> None:
    with pyzmesh.Client(node.address) as client:
        with pytest.raises(ValueError, match="grace"):
            client.stop(grace=grace)
        with pytest.raises(ValueError, match="grace"):
            client.work("jobs", print, grace=grace)
