"""Retries after a given time, reports of failures, and the time limit of jobs."""

import asyncio
import threading

import pytest
import zmq
from conftest import TIMEOUT, Mesh, in_thread, until

import pyzmesh


@pytest.fixture(autouse=True)
def impatient_stop(monkeypatch: pytest.MonkeyPatch) -> None:
    """A fake node answers nothing at the end of a test."""
    monkeypatch.setattr("pyzmesh.registration.SYNC_SECONDS", 0)


def fake_node() -> zmq.Socket[bytes]:
    node = zmq.Context.instance().socket(zmq.ROUTER)
    node.rcvtimeo, node.linger = TIMEOUT * 1000, 0
    node.bind("tcp://127.0.0.1:0")
    return node


def expect(node: zmq.Socket[bytes], verb: bytes) -> list[bytes]:
    """Plays a node without notices."""
    while (message := node.recv_multipart())[1] != verb:
        if message[1] == b"$zmesh.notices":
            text = b"$zmesh.notices is not a command"
            node.send_multipart([message[0], b"$zmesh.error", b"bad_request", text, b""])
    return message


def retry(task: pyzmesh.Task) -> None:
    if not task.redelivered:
        raise pyzmesh.Retry(float(task.body[0]), "not yet")


async def hang_in_loop(task: pyzmesh.Task) -> None:
    if task.body == [b"hang"]:
        await asyncio.Event().wait()


def hang_in_thread(task: pyzmesh.Task) -> None:
    while task.body == [b"hang"]:
        threading.Event().wait(0.02)


def test_a_task_waits_for_the_time_of_its_retry(mesh: Mesh) -> None:
    with pyzmesh.Client(mesh.start(1)) as client:
        client.push("jobs", "3600")
        client.push("jobs", "0.5")
        threading.Thread(target=client.work, args=["jobs", retry], daemon=True).start()
        until(lambda: [mesh.queue("jobs")[it] for it in ("done_total", "delayed")] == [1, 1])


def test_a_retry_is_a_failure_at_an_older_node() -> None:
    with fake_node() as node, pyzmesh.Client(node.get_string(zmq.LAST_ENDPOINT)) as client:
        threading.Thread(target=client.work, args=["jobs", retry], daemon=True).start()
        worker = expect(node, b"$zmesh.work")[0]
        node.send_multipart([worker, b"17", b"60"])
        assert expect(node, b"$zmesh.retry")[2:] == [b"17", b"60000", b"not yet"]
        text = b"$zmesh.retry is not a command: a DEALER socket can send $zmesh.request"
        node.send_multipart([worker, b"$zmesh.error", b"bad_request", text, b""])
        assert expect(node, b"$zmesh.failed")[2:] == [b"17", b"not yet"]


def test_a_rejection_is_repeated_at_the_next_node_unless_its_task_has_run_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def reject(task: pyzmesh.Task) -> None:
        if not task.redelivered:
            raise pyzmesh.Reject("no")

    monkeypatch.setattr("pyzmesh.queue_workers.RESEND_SECONDS", TIMEOUT)
    with fake_node() as first, fake_node() as second:
        nodes = [it.get_string(zmq.LAST_ENDPOINT) for it in (first, second)]
        with pyzmesh.Client(nodes) as client:
            threading.Thread(target=client.work, args=["jobs", reject], daemon=True).start()
            worker = expect(first, b"$zmesh.work")[0]
            for id, verb in [(b"17", b"reject"), (b"18", b"reject"), (b"17.1", b"done")]:
                first.send_multipart([worker, id, b""])
                expect(first, b"$zmesh." + verb)
            first.close()
            assert expect(second, b"$zmesh.reject")[2] == b"18"


@pytest.mark.parametrize("base", [Exception, RuntimeError, StopIteration, pyzmesh.Reject])
def test_an_unprintable_exception_is_reported(base: type[Exception]) -> None:
    def fail(_: pyzmesh.Task) -> None:
        raise type("Broken", (base,), {"__str__": None, "__repr__": None})

    with fake_node() as node, pyzmesh.Client(node.get_string(zmq.LAST_ENDPOINT)) as client:
        threading.Thread(target=client.work, args=["jobs", fail], daemon=True).start()
        node.send_multipart([expect(node, b"$zmesh.work")[0], b"17", b""])
        verb = b"$zmesh.reject" if base is pyzmesh.Reject else b"$zmesh.failed"
        assert b"<unprintable Broken>" in expect(node, verb)[3]


@pytest.mark.parametrize("handler", [hang_in_loop, hang_in_thread])
def test_a_job_ends_at_its_time_limit_and_the_worker_goes_on(mesh: Mesh, handler: object) -> None:
    with pyzmesh.Client(mesh.start(1, "--work-queue", "jobs:time-limit=1s:attempts=2")) as client:
        client.push("jobs", "hang")
        threading.Thread(target=client.work, args=["jobs", handler], daemon=True).start()
        until(lambda: mesh.queue("jobs")["dead"] == 1)
        client.push("jobs", "quick")
        until(lambda: mesh.queue("jobs")["done_total"] == 1)


def test_a_sticky_consumer_keeps_a_topic_in_order_at_a_node_without_serial() -> None:
    gate = threading.Event()

    def handle(task: pyzmesh.Task) -> None:
        if task.body[1] == b"hold":
            gate.wait(TIMEOUT)

    with fake_node() as node, pyzmesh.Client(node.get_string(zmq.LAST_ENDPOINT)) as client:
        in_thread(client.work, "", handle, 4, group="billing", sticky=True)
        worker, *_, affinity = expect(node, b"$zmesh.subscribe")
        assert affinity == b"sticky"
        for message in [(b"1", b"a", b"hold"), (b"2", b"a", b""), (b"3", b"b", b"")]:
            node.send_multipart([worker, *message])
        assert expect(node, b"$zmesh.done")[2] == b"3"
        gate.set()
        assert [expect(node, b"$zmesh.done")[2] for _ in range(2)] == [b"1", b"2"]


def test_a_sticky_handler_that_hangs_beyond_its_time_limit_loses_its_topic() -> None:
    gate, returned = threading.Event(), threading.Event()

    def handle(task: pyzmesh.Task) -> None:
        if task.body[1] == b"hang":
            try:
                gate.wait(TIMEOUT)
            finally:
                returned.set()

    with fake_node() as node, pyzmesh.Client(node.get_string(zmq.LAST_ENDPOINT)) as client:
        in_thread(client.work, "", handle, 4, group="billing", sticky=True)
        worker = expect(node, b"$zmesh.subscribe")[0]
        for message in [(b"1", b"a", b"hang"), (b"2", b"a", b"")]:
            node.send_multipart([worker, *message])
        assert expect(node, b"$zmesh.working")[2] == b"1"
        node.send_multipart([worker, b"$zmesh.error", b"time_limit", b"too long", b"1"])
        assert expect(node, b"$zmesh.done")[2] == b"2" and not returned.is_set()
        gate.set()
        assert expect(node, b"$zmesh.failed")[2] == b"1"


def test_the_log_names_the_task_of_a_failed_handler(caplog: pytest.LogCaptureFixture) -> None:
    with fake_node() as node, pyzmesh.Client(node.get_string(zmq.LAST_ENDPOINT)) as client:
        in_thread(client.work, "jobs", lambda _: 1 / 0)
        node.send_multipart([expect(node, b"$zmesh.work")[0], b"17.1", b""])
        expect(node, b"$zmesh.failed")
    assert caplog.messages == ["the handler of 'jobs' has failed for task 17"]
