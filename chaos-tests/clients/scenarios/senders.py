"""Scenarios of calls, pushes and publishes: their settings, ids, limits and errors."""

import json

from .stage import CLIENTS, QUEUE_ROOM, Stage, numbers, scenario

# Together they exceed what a node buffers for one connection.
BURST = {"count": 80, "size": 100_000}


@scenario()
def each_pattern_works(stage: Stage) -> None:
    name, client = stage.name("kept"), stage.client()
    service = stage.name()
    worker, subscription = client.start("work", name), client.start("subscribe", name)
    client.start("serve", service)
    subscription.expect("ready")
    stage.wait_for_worker("services", service)
    assert client.do("call", service, body="question") == "question"
    client.do("push", name, body="task")
    assert worker.expect("end") == ["task"]
    assert int(client.do("publish", name, body="value")) > 0
    assert subscription.expect("message") == ["value"]
    assert client.do("get", name) == f"{name}=value"
    assert client.start("call", service, body="fail").error()[0] == "failed"
    assert client.start("call", stage.name(suffix="none"), body="x").error()[0] == "no_worker"


@scenario(since="0.2.1")
def a_host_without_a_port_has_the_default_port(stage: Stage) -> None:
    stage.client(ZMESH_NODE=stage.nodes[0].host).do("push", stage.name(), body="task")


@scenario(nodes=1, has_key=True, since="0.2.1")
def the_first_key_of_a_list_is_used(stage: Stage) -> None:
    client = stage.client(ZMESH_KEY="mesh.key_secret,other.key_secret")
    client.do("push", stage.name(), body="task")


@scenario()
def an_operation_without_a_node_ends_at_its_timeout(stage: Stage) -> None:
    client = stage.client(ZMESH_NODE=(address := f"{stage.lab.new_host()}:5555"))
    _, text = client.start("push", stage.name(), body="task", timeout=0.2).error()
    assert address in text, text


@scenario(since="0.2.1")
def a_failed_call_has_the_id_for_a_trace(stage: Stage) -> None:
    service, client = stage.name(), stage.client()
    client.start("serve", service)
    stage.wait_for_worker("services", service)
    [id] = client.start("call", service, body="fail").expect("id")
    assert json.loads(stage.nodes[0].http(f"/api/v1/request?id={id}"))["steps"], id


@scenario(since="0.2.1")
def a_caller_chooses_its_deadline_up_to_the_maximum(stage: Stage) -> None:
    service, client = stage.name("brief"), stage.client()
    worker = client.start("serve", service, concurrency=4)
    stage.wait_for_worker("services", service)
    patient = client.start("call", service, body="hold", deadline=50)
    worker.expect("begin")
    # This one is later, so the rule's deadline has passed for the first one, too.
    assert client.start("call", service, body="hold").error()[0] == "timeout"
    assert client.start("call", service, body="hold", deadline=0.2).error()[0] == "timeout"
    stage.open_gate()
    assert patient.result() == "hold"
    code, text = client.start("call", service, body="x", deadline=61).error()
    assert code == "bad_request" and "max-deadline" in text, (code, text)


@scenario(since="0.2.1")
def unacked_messages_have_arrived_after_a_flush(stage: Stage) -> None:
    topic, client = stage.name(), stage.client()
    subscriber = stage.subscriber(topic)
    client.do("unacked", topic, count=500, size=1000)
    client.kill()
    assert subscriber.bodies(500) == numbers(500)


@scenario(since="0.2.1")
def an_unacked_message_over_the_limit_is_an_error(stage: Stage) -> None:
    _, text = stage.client().start("unacked", stage.name(), count=1, size=2_000_000).error()
    assert "max-message" in text, text


@scenario()
def an_id_belongs_to_the_name_of_its_client(stage: Stage) -> None:
    queue = stage.name()
    for name in "aab":
        client = stage.client(CLIENT_NAME=stage.name(suffix=name))
        client.do("push", queue, body=name, id="order-17")
        client.kill()
    # The commands have no name, and their ids hold across all runs.
    assert stage.queue(queue)["ready"] == (1 if stage.kind == "commands" else 2)


@scenario(since="0.2.1")
def a_key_holds_across_processes_clients_and_http(stage: Stage) -> None:
    name, other = stage.name(), stage.name(suffix="other")
    subscriber, first = stage.subscriber(name), stage.client()
    later = [stage.client(stage.nodes[1], kind=it) for it in CLIENTS]
    for verb, parameter in [("push", "queue"), ("publish", "topic")]:
        first.do(verb, name, body="first", key="order-17")
        for client in later:
            client.do(verb, name, body="again", key="order-17")
        path = f"/api/v1/{verb}?{parameter}={name}"
        assert json.loads(stage.nodes[2].http(path, "again", Idempotency_Key="order-17"))
        first.do(verb, name, body="second", key="order-18")
        first.do(verb, other, body="third", key="order-17")
    assert subscriber.bodies(3) == ["first", "second", "third"]
    assert [stage.queue(it)["ready"] for it in [name, other]] == [2, 1]


@scenario(since="0.2.1")
def a_task_is_cancelled_by_the_id_from_its_ack(stage: Stage) -> None:
    queue, client, other = stage.name(), stage.client(), stage.client(stage.nodes[1])
    first = client.do("track", queue, body="first", key="order-17")
    client.do("push", queue, body="hold", id="order-18")
    second = client.do("track", queue, body="again", id="order-18")
    path = f"/api/v1/push?queue={queue}&track=true"
    assert json.loads(stage.nodes[2].http(path, "again", Idempotency_Key="order-17"))["id"] == first
    assert other.do("revoke", queue, body=first) == "cancelled"
    assert other.do("track", queue, body="again", key="order-17") == first
    worker = client.start("work", queue)
    assert worker.expect("begin") == ["hold"]
    assert client.do("revoke", queue, body=second) == "running"
    assert client.do("revoke", stage.name(suffix="other"), body=first) == "unknown"
    assert "no id of a task" in client.start("revoke", queue, body="17").error()[1]
    stage.open_gate()


@scenario(since="0.2.1")
def a_full_queue_stops_nothing_else_and_keeps_its_order(stage: Stage) -> None:
    queue, other, client = stage.name("full"), stage.name(), stage.client()
    client.start("serve", other)
    stage.wait_for_worker("services", other)
    burst = client.start("series", queue, of="push", **BURST)
    stage.wait_for_tasks(queue, QUEUE_ROOM)
    for number in numbers(3):
        client.do("push", other, body=number)
        client.do("publish", other, body=number)
        assert client.do("call", other, body=number) == number
    assert not burst.has_ended(), f"the pushes have not waited for room: {burst.events}"
    assert stage.peer().take(queue, BURST["count"]) == numbers(BURST["count"])
    burst.result()


@scenario(since="0.2.1")
def a_full_queue_is_usable_after_its_pushes_have_timed_out(stage: Stage) -> None:
    queue, client, peer = stage.name("full"), stage.client(), stage.peer()
    for _ in range(QUEUE_ROOM):
        peer.push(queue, "early")
    code, text = client.start("series", queue, of="push", timeout=1, **BURST).error()
    assert code == "timeout" or stage.kind == "commands", (code, text)
    client.do("push", stage.name(), body="other")
    last = client.start("push", queue, body="last")
    while peer.take(queue, 1) != ["last"]:
        pass
    last.result()
