"""Clients in forked processes, threads and several loops, and clients that nobody closes."""

import asyncio
import gc
import os
import sys
import textwrap
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, Mesh, until

import pyzmesh

PRELUDE = """
import asyncio, multiprocessing, os, signal, sys, threading, time, pyzmesh
client = pyzmesh.Client(sys.argv[1])
fork = multiprocessing.get_context("fork")
"""


@pytest.fixture
def node(mesh: Mesh) -> str:
    return str(mesh.start(1, "--topic", "S.=keep=1")[0])


@pytest.fixture
def client(node: str) -> Iterator[pyzmesh.Client]:
    with pyzmesh.Client(node) as client:
        yield client


def exit_code(mesh: Mesh, source: str) -> int:
    program = mesh.run(sys.executable, "-c", PRELUDE + textwrap.dedent(source), mesh.addresses["a"])
    return int(program.process.wait(TIMEOUT))


def descriptors() -> int:
    return len(os.listdir("/dev/fd"))


def test_parent_and_children_use_an_inherited_client(mesh: Mesh, client: pyzmesh.Client) -> None:
    source = """
    other = pyzmesh.AsyncClient(sys.argv[1], name="shared")
    def use():
        client.push("jobs", id="1")
        asyncio.run(other.push("jobs"))
        for _ in range(500):
            client.publish_unacked("news")
    def child():
        use()
        try:
            next(messages)
        except pyzmesh.Error:
            return messages.close()
        sys.exit(1)
    messages = client.subscribe("own")
    use()
    for target in (child, child, client.close):
        (process := fork.Process(target=target)).start()
        process.join()
        assert process.exitcode == 0
    if not os.fork():
        sys.exit()
    assert os.wait()[1] == 0
    client.publish("own")
    next(messages)
    use()
    """
    news = client.subscribe("news")
    assert exit_code(mesh, source) == 0
    assert mesh.queue("jobs")["ready"] == 3 + 4
    assert [news.receive(TIMEOUT) for _ in range(2000)] == [[b"news"]] * 2000


def test_a_subscription_ends_although_a_child_holds_its_connection(mesh: Mesh, node: str) -> None:
    source = """
    with client.subscribe("news"):
        fork.Process(target=time.sleep, args=[100], daemon=True).start()
    while client.publish("news"):
        pass
    """
    assert exit_code(mesh, source) == 0


def test_a_handler_can_terminate_its_children(mesh: Mesh, node: str) -> None:
    source = """
    codes = []
    def handle(task):
        for _ in range(5):
            (process := fork.Process(target=time.sleep, args=[100])).start()
            process.terminate()
            process.join()
            codes.append(process.exitcode)
        client.stop()
    client.push("jobs")
    client.work("jobs", handle)
    assert codes == [-signal.SIGTERM] * 5
    """
    assert exit_code(mesh, source) == 0


def test_a_worker_outlives_the_main_thread_until_it_needs_an_executor(
    mesh: Mesh, node: str
) -> None:
    source = """
    from concurrent.futures import ThreadPoolExecutor
    begun = threading.Event()
    def handle(task):
        begun.set()
        threading.main_thread().join()
        if task.body == [b"pool"]:
            ThreadPoolExecutor().submit(print)
    for body in ["plain", "plain", "pool", "pool"]:
        client.push("jobs", body)
    threading.Thread(target=client.work, args=["jobs", handle]).start()
    begun.wait()
    """
    assert exit_code(mesh, source) == 0
    until(lambda: [mesh.queue("jobs")[it] for it in ("done_total", "dead")] == [2, 0])


def test_a_signal_handler_can_publish_amid_other_messages(
    mesh: Mesh, client: pyzmesh.Client
) -> None:
    source = """
    client.publish_unacked("news", "a", "b")
    signal.signal(signal.SIGALRM, lambda *_: client.publish_unacked("news", "a", "b"))
    signal.setitimer(signal.ITIMER_REAL, 0.001, 0.001)
    for _ in range(5000):
        client.publish_unacked("news", "a", "b")
    signal.setitimer(signal.ITIMER_REAL, 0)
    """
    news = client.subscribe("news")
    assert exit_code(mesh, source) == 0
    assert all(news.receive(TIMEOUT) == [b"news", b"a", b"b"] for _ in range(5000))


def test_a_handler_that_exits_ends_its_worker_and_keeps_its_task(client: pyzmesh.Client) -> None:
    async def leave(task: pyzmesh.Task) -> None:
        sys.exit(3)

    def interrupt(task: pyzmesh.Task) -> None:
        raise KeyboardInterrupt(task.redelivered)

    client.push("jobs")
    with pytest.raises(SystemExit, match="3"):
        client.work("jobs", leave)
    with pytest.raises(KeyboardInterrupt, match="True"):
        client.work("jobs", interrupt)


def test_a_handler_can_close_another_client(node: str, client: pyzmesh.Client) -> None:
    def handle(body: list[bytes]) -> str:
        with pyzmesh.Client(node) as other:
            return str(other.publish("news"))

    threading.Thread(target=client.serve, args=["relay", handle], daemon=True).start()
    assert client.call("relay", retry=True) == [b"0"]


def test_a_client_works_in_one_loop_after_another_and_in_several_at_once(node: str) -> None:
    client = pyzmesh.AsyncClient(node)
    messages = asyncio.run(client.subscribe("news"))
    before = descriptors()

    async def echo() -> list[bytes]:
        return (await asyncio.gather(messages.receive(TIMEOUT), client.publish("news")))[0]

    assert [asyncio.run(echo()) for _ in range(20)] == [[b"news"]] * 20
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(asyncio.run, [client.get("S.") for _ in range(20)])) == [{}] * 20
    asyncio.run(echo())
    until(lambda: descriptors() <= before + 4)
    asyncio.run(client.close())


def test_dropped_objects_release_their_sockets_and_threads(
    node: str, client: pyzmesh.Client
) -> None:
    client.connect()
    gc.collect()
    files, threads = descriptors() + 8, threading.active_count()

    def is_released() -> bool:
        gc.collect()
        return descriptors() <= files and threading.active_count() <= threads

    async def main() -> None:
        for _ in range(15):
            messages = await pyzmesh.AsyncClient(node).subscribe("news")
            with pytest.raises(pyzmesh.Timeout):
                await messages.receive(0.001)
        del messages
        await asyncio.to_thread(until, lambda: gc.collect() >= 0 and descriptors() <= files)

    for _ in range(15):
        pyzmesh.Client(node).get("S.")
        pyzmesh.Client(node).publish_unacked("news")
        client.subscribe("news")
    until(is_released)
    asyncio.run(main())


def test_concurrent_gets_share_a_socket_and_get_their_own_values(node: str) -> None:
    topics = [b"S.%03d" % it for it in range(300)]

    async def main() -> None:
        async with pyzmesh.AsyncClient(node) as client:
            await asyncio.gather(*(client.publish(it, it) for it in topics))
            await client.get("S.")
            before = descriptors()
            gets = [asyncio.create_task(client.get(it)) for it in [b"S.", b"S.", *topics]]
            await asyncio.sleep(0)
            gets[0].cancel()
            assert len(await gets[1]) == len(topics)
            assert descriptors() <= before
            assert await asyncio.gather(*gets[2:]) == [{it: [it]} for it in topics]

    asyncio.run(main())


def test_a_backlog_lets_other_tasks_run(node: str) -> None:
    def compute() -> None:
        end = time.monotonic() + pyzmesh.loops.SLICE_SECONDS
        while time.monotonic() < end:
            pass

    async def main() -> None:
        async with pyzmesh.AsyncClient(node) as client:
            messages = await client.subscribe("news")
            for _ in range(10):
                await client.publish("news")
            for is_reader in [True, False] * 10:
                other = asyncio.Event()
                asyncio.get_running_loop().call_soon(other.set)
                compute()
                await (messages.receive() if is_reader else client.publish_unacked("other"))
                assert other.is_set()

    asyncio.run(main())
