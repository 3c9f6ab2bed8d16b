"""Scenarios of workers: how they begin, run, fail and stop."""

from pathlib import Path

from lab import until

from .stage import Stage, numbers, scenario


@scenario()
def a_worker_runs_as_many_jobs_as_its_concurrency(stage: Stage) -> None:
    queue, peer = stage.name(), stage.peer()
    for number in range(4):
        peer.push(queue, f"hold-{number}")
    worker = stage.client().start("work", queue, concurrency=3)
    worker.expect("begin", 3)
    assert stage.queue(queue)["ready"] == 1
    stage.open_gate()
    worker.expect("end", 4)


@scenario(since="0.2.3")
def a_node_knows_the_program_of_a_worker(stage: Stage) -> None:
    queue = stage.name()
    stage.client().start("work", queue)
    stage.wait_for_worker("queues", queue)
    connections = [it for node in stage.nodes for it in node.list("connections")]
    (program,) = [it["program"] for it in connections if queue in it["work_queues"]]
    assert program["name"] and "zmesh" in program["library"], program
    assert Path(f"/proc/{int(program['pid'])}").exists()


@scenario()
def a_service_answers_several_requests_at_once(stage: Stage) -> None:
    service, peer = stage.name(), stage.peer()
    worker = stage.client().start("serve", service, concurrency=3)
    stage.wait_for_worker("services", service)
    for _ in range(3):
        peer.send(service, "hold")
    worker.expect("begin", 3)
    stage.open_gate()
    assert [peer.receive() for _ in range(3)] == [["hold"]] * 3


@scenario()
def a_stop_finishes_the_running_job(stage: Stage) -> None:
    queue, client = stage.name(), stage.client()
    stage.peer().push(queue, "hold")
    worker = client.start("work", queue)
    worker.expect("begin")
    client.do("stop")
    stage.open_gate()
    worker.result()
    assert worker.texts("end") == ["hold"]
    until("the ack", lambda: stage.queue(queue)["given"] + stage.queue(queue)["ready"] == 0)


@scenario(since="0.2.1")
def a_stop_answers_the_request_that_is_on_its_way(stage: Stage) -> None:
    service, proxy, peer = stage.name(), stage.proxy(), stage.peer()
    client = stage.client(proxy)
    worker = client.start("serve", service)
    stage.wait_for_worker("services", service)
    assert peer.call(service, "first") == ["first"]
    proxy.flows.clear()
    peer.send(service, "on-its-way")
    until("the request", lambda: b"on-its-way" in proxy.held)
    client.do("stop")
    until("the worker to leave", lambda: b"$zmesh.unserve" in proxy.sent or worker.has_ended())
    proxy.flows.set()
    assert (answer := peer.receive()) == ["on-its-way"], answer
    worker.result()


@scenario(since="0.2.1")
def a_stop_does_the_task_that_is_on_its_way(stage: Stage) -> None:
    queue, proxy, peer = stage.name(), stage.proxy(), stage.peer()
    client = stage.client(proxy)
    worker = client.start("work", queue, concurrency=2)
    peer.push(queue, "first")
    worker.expect("end")
    proxy.flows.clear()
    peer.push(queue, "on-its-way")
    until("the task", lambda: b"on-its-way" in proxy.held)
    client.do("stop")
    until("the worker to leave", lambda: b"$zmesh.unwork" in proxy.sent or worker.has_ended())
    proxy.flows.set()
    worker.result()
    assert worker.texts("end") == ["first", "on-its-way"], worker.events
    until("the acks", lambda: stage.queue(queue)["given"] + stage.queue(queue)["ready"] == 0)


@scenario(since="0.2.1", lacks={"commands": "a signal before the start ends the process"})
def a_stop_before_the_worker_is_remembered(stage: Stage) -> None:
    for verb in ["work", "serve"]:
        client = stage.client()
        client.do("stop")
        client.do(verb, stage.name())


@scenario(lacks={"commands": "a process cannot be cancelled, only stopped or killed"})
def a_cancelled_worker_loses_no_task(stage: Stage) -> None:
    queue, client, peer = stage.name(), stage.client(), stage.peer()
    peer.push(queue, "hold")
    worker = client.start("work", queue)
    worker.expect("begin")
    client.do("cancel", number=worker.number)
    # Released programs count on each: a dropped future ends at once, and asyncio cleans up.
    if stage.kind == "rust":
        assert peer.take(queue, 1) == ["hold"]
    else:
        stage.open_gate()
        worker.expect("end")
    until("the ack", lambda: stage.queue(queue)["given"] + stage.queue(queue)["ready"] == 0)


@scenario()
def a_task_that_keeps_failing_becomes_a_dead_letter(stage: Stage) -> None:
    queue = stage.name("failing")
    stage.peer().push(queue, "fail")
    worker = stage.client().start("work", queue)
    until("the dead letter", lambda: stage.queue(queue)["dead"] == 1)
    assert worker.expect("begin", 3) == ["fail"] * 3


@scenario(since="0.2.1")
def a_task_has_the_number_of_its_delivery(stage: Stage) -> None:
    queue = stage.name("failing")
    stage.peer().push(queue, "fail")
    assert stage.client().start("work", queue).expect("delivery", 3) == ["1", "2", "3"]


@scenario(since="0.2.1")
def a_reply_over_the_limit_fails_only_its_request(stage: Stage) -> None:
    service, peer = stage.name(), stage.peer()
    stage.client().start("serve", service)
    stage.wait_for_worker("services", service)
    assert (answer := peer.call(service, "large"))[:2] == ["$zmesh.error", "failed"], answer
    assert peer.call(service, "small") == ["small"]


@scenario(since="0.2.1")
def a_member_learns_that_its_group_is_ready_for_all_prefixes(stage: Stage) -> None:
    prefixes, peer = [stage.name(suffix=it) for it in "ab"], stage.peer()
    member = stage.client().start("work", ",".join(prefixes), group=stage.name())
    member.expect("joined")
    for number, prefix in enumerate(prefixes):
        peer.publish(prefix, str(number))
    assert sorted(member.expect("end", 2)) == numbers(2)


@scenario()
def a_group_outlives_the_restart_of_its_only_member(stage: Stage) -> None:
    name, client, peer = stage.name(), stage.client(), stage.peer()
    member = client.start("work", name, group=name)
    until("the group", lambda: peer.publish(name, "before"))
    member.expect("end")
    client.do("stop")
    member.result()
    assert [peer.publish(name, it) for it in numbers(20)] == [1] * 20
    assert stage.client().start("work", name, group=name).expect("end", 20) == numbers(20)


@scenario(since="0.2.2")
def a_member_learns_whether_its_group_is_new(stage: Stage) -> None:
    name = stage.name()
    for state in "new", "continued":
        client = stage.client()
        member = client.start("work", name, group=name)
        assert member.expect("group") == [state]
        client.do("stop")
        member.result()
