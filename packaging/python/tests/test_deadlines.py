"""The timeouts of calls, and what workers make of them."""

import asyncio
import queue
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from conftest import TIMEOUT, Mesh, in_thread, until
from fakes import FakeNode, Frames

import pyzmesh

# The times of a request that never runs out, in milliseconds.
LONG = "600000 600000"


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeNode]:
    # A fake node answers nothing at the end of a test.
    monkeypatch.setattr("pyzmesh.registration.SYNC_SECONDS", 0)
    with closing(FakeNode(features="later deadlines")) as node:
        yield node


@pytest.fixture
def client(node: FakeNode) -> Iterator[pyzmesh.Client]:
    with pyzmesh.Client(node.address) as client:
        yield client


def answer(node: FakeNode) -> None:
    address, verb, id, _ = node.receive()
    assert verb == b"$zmesh.request"
    node.send(address, "$zmesh.reply", id, "ok")


async def hang_in_loop(body: Frames) -> str:
    if body == [b"hang"]:
        await asyncio.Event().wait()
    return "ok"


def hang_in_thread(body: Frames) -> str:
    while body == [b"hang"]:
        threading.Event().wait(0.02)
    return "ok"


def test_a_timeout_is_rounded_up_and_sent_only_if_it_differs(
    node: FakeNode, client: pyzmesh.Client
) -> None:
    with ThreadPoolExecutor() as pool:
        connecting = pool.submit(client.connect)
        node.greet()
        connecting.result()
        for timeout, told in [(50.001, b"50010"), (50.002, None), (float("inf"), b"")]:
            call = pool.submit(client.call, "service", timeout=timeout)
            if told is not None:
                assert node.receive() == [b"$zmesh.timeout", told]
            answer(node)
            assert call.result() == [b"ok"]


def test_a_cancelled_call_is_withdrawn(node: FakeNode) -> None:
    async def main() -> None:
        async with pyzmesh.AsyncClient(node.address) as client:
            call = asyncio.create_task(client.call("service"))
            await asyncio.to_thread(node.expect, "timeout")
            address, *_ = await asyncio.to_thread(node.receive)
            call.cancel()
            assert await asyncio.to_thread(node.receive) == [address, b"$zmesh.withdraw"]

    asyncio.run(main())


def test_a_node_without_the_feature_gets_no_new_message(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main(node: FakeNode) -> None:
        async with pyzmesh.AsyncClient(node.address) as client:
            for _ in range(2):
                call = asyncio.create_task(client.call("service"))
                assert (await asyncio.to_thread(node.receive))[0] == b"$zmesh.request"
                call.cancel()
            serving = asyncio.create_task(
                client.serve("service", lambda _: f"{pyzmesh.deadline()}")
            )
            assert await asyncio.to_thread(node.expect, "serve") == [b"service", b"1"]
            node.send("17", "")
            assert await asyncio.to_thread(node.receive) == [b"17", b"None"]
        await serving

    monkeypatch.setattr("pyzmesh.registration.SYNC_SECONDS", 0)
    with closing(FakeNode()) as node:
        asyncio.run(main(node))


def test_a_request_whose_timeout_has_passed_never_begins(
    node: FakeNode, client: pyzmesh.Client
) -> None:
    begun: list[Frames] = []
    in_thread(client.serve, "service", begun.append)
    assert node.expect("serve") == [b"service", b"1", b"deadlines"]
    node.send("17 0 600000", "late")
    assert node.receive() == [b"$zmesh.expired", b"17"]
    node.send(f"18 {LONG}", "timely")
    assert node.receive() == [b"18", b""]
    assert begun == [[b"timely"]]


def test_a_request_expires_while_it_waits_for_a_handler(
    node: FakeNode, client: pyzmesh.Client
) -> None:
    in_thread(client.serve, "service", hang_in_loop, grace=0)
    node.expect("serve")
    node.send(f"17 {LONG}", "hang")
    node.send("18 50 600000", "waits")
    assert node.receive() == [b"$zmesh.expired", b"18"]


@pytest.mark.parametrize("handler", [hang_in_loop, hang_in_thread])
def test_a_cancelled_handler_reports_no_failure(
    node: FakeNode, client: pyzmesh.Client, handler: object
) -> None:
    in_thread(client.serve, "service", handler, cancel_at_deadline=True, grace=0)
    node.expect("serve")
    node.send("17 200 600000", "hang")
    assert node.receive() == [b"$zmesh.expired", b"17"]
    node.send(f"18 {LONG}", "next")
    assert node.receive() == [b"18", b"ok"]


def test_handlers_that_block_the_loop_past_their_deadlines_are_logged_once(
    node: FakeNode,
    client: pyzmesh.Client,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def overrun(_: Frames) -> None:
        until(lambda: time.monotonic() > pyzmesh.deadline())

    def is_begun() -> bool:
        node.send("17 100 600000", "")
        return node.receive() == [b"17", b""]

    monkeypatch.setattr("pyzmesh.service_workers.LATE_LOG_SECONDS", 10 * TIMEOUT)
    in_thread(client.serve, "slow", overrun)
    node.expect("serve")
    for _ in range(3):
        until(is_begun)
    [warning] = caplog.messages
    assert "'slow'" in warning and "deadline" in warning


def test_a_plain_handler_reads_its_deadline_and_a_task_has_none(mesh: Mesh) -> None:
    deadlines: queue.Queue[float | None] = queue.Queue()

    def note(_: object) -> None:
        deadlines.put(pyzmesh.deadline())

    with pyzmesh.Client(mesh.start(1)) as client:
        in_thread(client.serve, "service", note, on_ready=(ready := threading.Event()).set)
        in_thread(client.work, "jobs", note)
        assert ready.wait(TIMEOUT)
        before = time.monotonic()
        client.call("service")
        assert before < deadlines.get(timeout=TIMEOUT) < time.monotonic() + TIMEOUT
        client.push("jobs")
        assert deadlines.get(timeout=TIMEOUT) is None
    assert pyzmesh.deadline() is None
