"""Scenarios in which a program ends while it has work."""

import json

from lab import until

from .stage import LIBRARIES, QUEUE_ROOM, Stage, scenario


@scenario(**LIBRARIES)
def a_close_waits_for_acked_sends(stage: Stage) -> None:
    queue = stage.name()
    stage.client().do("burst", queue, of="push", count=1000)
    assert stage.queue(queue)["ready"] == 1000


@scenario(**LIBRARIES)
def a_close_fails_if_acked_sends_are_left(stage: Stage) -> None:
    burst = stage.client().start("burst", stage.name("full"), of="push", count=QUEUE_ROOM + 7)
    _, text = burst.error()
    assert "7 " in text, text


@scenario(**LIBRARIES)
def a_job_that_ends_within_the_grace_period_is_acked(stage: Stage) -> None:
    queue, client = stage.name(), stage.client()
    stage.peer().push(queue, "hold")
    worker = client.start("work", queue)
    worker.expect("begin")
    client.start("stop", grace=600)
    stage.open_gate()
    worker.result()
    assert worker.texts("end") == ["hold"]
    until("the ack", lambda: stage.queue(queue)["given"] + stage.queue(queue)["ready"] == 0)


@scenario(**LIBRARIES)
def work_after_the_grace_period_counts_as_a_lost_worker(stage: Stage) -> None:
    name, client, peer = stage.name(), stage.client(), stage.peer()
    workers = [client.start(it, name) for it in ["work", "serve"]]
    stage.wait_for_worker("services", name)
    peer.push(name, "hold")
    peer.send(name, "hold")
    for worker in workers:
        worker.expect("begin")
    client.start("stop", grace=0.1)
    assert (answer := peer.receive())[:2] == ["$zmesh.error", "worker_lost"], answer
    for worker in workers:
        worker.expect("cancelled")
        until("the end of the worker", worker.has_ended)
    until("the task", lambda: stage.queue(name)["given"] == 0)
    [task] = json.loads(stage.nodes[-1].http(f"/api/v1/tasks?queue={name}"))["tasks"]
    # After a progress report, the mesh first waits for the worker to return.
    assert task["reason"] in ("its worker went", "its worker was lost"), task
