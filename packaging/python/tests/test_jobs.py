"""Retries after a given time, and the time limit of jobs."""

import asyncio
import threading

import pytest
import zmq
from conftest import TIMEOUT, Mesh, until

import pyzmesh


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
    with zmq.Context() as context, context.socket(zmq.ROUTER) as node:
        node.rcvtimeo, node.linger = TIMEOUT * 1000, 0
        node.bind("tcp://127.0.0.1:0")

        def expect(verb: bytes) -> list[bytes]:
            return list(until(lambda: (it := node.recv_multipart())[1] == verb and it))

        with pyzmesh.Client(node.get_string(zmq.LAST_ENDPOINT)) as client:
            threading.Thread(target=client.work, args=["jobs", retry], daemon=True).start()
            worker = expect(b"$zmesh.work")[0]
            node.send_multipart([worker, b"17", b"60"])
            assert expect(b"$zmesh.retry")[2:] == [b"17", b"60000", b"not yet"]
            text = b"$zmesh.retry is not a command: a DEALER socket can send $zmesh.request"
            node.send_multipart([worker, b"$zmesh.error", b"bad_request", text, b""])
            assert expect(b"$zmesh.failed")[2:] == [b"17", b"not yet"]


@pytest.mark.parametrize("handler", [hang_in_loop, hang_in_thread])
def test_a_job_ends_at_its_time_limit_and_the_worker_goes_on(mesh: Mesh, handler: object) -> None:
    with pyzmesh.Client(mesh.start(1, "--work-queue", "jobs:time-limit=1s:attempts=2")) as client:
        client.push("jobs", "hang")
        threading.Thread(target=client.work, args=["jobs", handler], daemon=True).start()
        until(lambda: mesh.queue("jobs")["dead"] == 1)
        client.push("jobs", "quick")
        until(lambda: mesh.queue("jobs")["done_total"] == 1)
