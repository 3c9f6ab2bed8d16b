"""Scenarios in which a node leaves or fails. The clients begin at the first node."""

import subprocess
from collections.abc import Callable

from lab import PORT, Node, until

from .stage import Stage, numbers, scenario

# This many operations show that the traffic flows. Fewer could have been on their way.
PROGRESS = 20


def drain(node: Node) -> None:
    node.process.popen.terminate()
    node.process.succeed()


@scenario(nodes=2, since="0.2.1")
def a_drain_fails_no_call(stage: Stage) -> None:
    first, second = stage.nodes
    service, client = stage.name(), stage.client()
    worker = client.start("serve", service, concurrency=4)
    stage.wait_for_worker("services", service, first)
    calls = client.start("series", service, of="call")
    worker.expect("end", PROGRESS)
    stage.together(lambda: drain(first))
    stage.wait_for_worker("services", service, second)
    worker.expect("end", len(worker.texts("end")) + PROGRESS)
    stage.open_gate()
    count = int(calls.result())
    assert sorted(worker.expect("begin", count), key=int) == numbers(count)


@scenario(nodes=2, since="0.2.1")
def a_drain_keeps_pushes_and_messages_in_order(stage: Stage) -> None:
    name, client = stage.name(), stage.client()
    subscriber = stage.subscriber(name)
    pushes, messages = (client.start("series", name, of=it) for it in ["push", "publish"])
    stage.wait_for_tasks(name, PROGRESS)
    before = subscriber.bodies(PROGRESS)
    stage.together(lambda: drain(stage.nodes[0]))
    stage.wait_for_tasks(name, stage.queue(name)["ready"] + PROGRESS)
    stage.open_gate()
    pushed, published = int(pushes.result()), int(messages.result())
    assert stage.queue(name)["ready"] == pushed
    assert stage.peer().take(name, pushed) == numbers(pushed)
    assert before + subscriber.bodies(published - PROGRESS) == numbers(published)


@scenario(nodes=2, since="0.2.1")
def workers_move_while_a_long_job_holds_their_node(stage: Stage) -> None:
    first, second = stage.nodes
    name, client, peer = stage.name(), stage.client(), stage.peer()
    worker = client.start("work", name, concurrency=2)
    client.start("serve", name)
    stage.wait_for_worker("services", name, first)
    peer.push(name, "hold-old")
    worker.expect("begin")
    stage.together(first.process.popen.terminate)
    stage.wait_for_worker("services", name, second)
    assert peer.call(name, "question") == ["question"]
    for body in ["short", "hold-new", "last"]:
        peer.push(name, body)
    assert worker.expect("begin", 3) == ["hold-old", "short", "hold-new"]
    until("the last task waits behind both jobs", lambda: stage.queue(name)["ready"] == 1)
    assert first.process.runs(), "the node has not waited for its job"
    stage.together(lambda: None)
    stage.open_gate()
    first.process.succeed()
    assert sorted(worker.expect("end", 4)) == ["hold-new", "hold-old", "last", "short"]
    until("the acks", lambda: stage.queue(name)["given"] == 0)
    assert len(worker.texts("begin")) == 4, "a job has run twice"


@scenario(
    nodes=1,
    lacks={"commands": "a job's command is a new client: see the next scenario"},
)
def a_job_can_use_its_only_node_while_that_leaves(stage: Stage) -> None:
    [node], name, client = stage.nodes, stage.name("kept"), stage.client()
    worker = client.start("work", name)
    client.do("push", name, body="hold")
    client.do("publish", name, body="before")
    assert client.do("get", name) == f"{name}=before"
    worker.expect("begin")
    stage.together(node.process.popen.terminate)
    until("the drain", lambda: not node.is_ready())
    assert client.do("get", name) == f"{name}=before"
    stage.together(lambda: None)
    stage.open_gate()
    worker.expect("end")
    node.process.succeed()


@scenario(nodes=2, since="0.2.2")
def clients_with_one_address_use_their_node_while_it_leaves(stage: Stage) -> None:
    own, name, peer = stage.nodes[0], stage.name(), stage.peer()
    early, subscriber = stage.client(own), stage.subscriber(name)
    worker = early.start("work", name)
    early.start("serve", name)
    stage.wait_for_worker("services", name, own)
    peer.push(name, "hold")
    worker.expect("begin")
    stage.together(own.process.popen.terminate)
    until("the drain", lambda: "jobs" in own.http("/api/v1/drain"))
    for client in [early, stage.client(own)]:
        client.do("push", name, body="task")
        client.do("unacked", name, count=3, size=10)
        assert subscriber.bodies(3) == numbers(3)
        assert client.do("call", name, body="question") == "question"
    stage.together(lambda: None)
    stage.open_gate()
    own.process.succeed()


@scenario(nodes=2, since="0.2.2")
def a_drain_fails_no_call_to_a_worker_of_the_same_host(stage: Stage) -> None:
    own, service = stage.nodes[0], stage.name()
    worker = stage.client(own).start("serve", service)
    stage.wait_for_worker("services", service, own)
    calls = stage.client(own).start("series", service, of="call")
    worker.expect("end", PROGRESS)
    stage.together(lambda: drain(own))
    assert not calls.has_ended(), calls.error()


@scenario(nodes=2, since="0.2.1")
def clients_leave_a_node_that_lacks_a_replica(stage: Stage) -> None:
    alone, name = Node(stage.lab, f"alone-{stage.kind}", {"min-copies": 2}), stage.name()
    alone.start()
    until("the node", alone.is_ready)
    client = stage.client(alone, *stage.nodes)
    worker = client.start("work", name)
    client.do("push", name, body="task")
    assert worker.expect("end") == ["task"]
    # Without a choice, they use it for what needs no replica.
    assert stage.client(alone).do("publish", name, body="message") == "0"
    alone.process.popen.kill()


@scenario(nodes=2)
def clients_continue_at_the_next_node_after_a_crash(stage: Stage) -> None:
    first, second = stage.nodes
    name, client = stage.name(), stage.client()
    worker = client.start("work", name)
    client.start("serve", name)
    stage.wait_for_worker("services", name, first)
    pushes = client.start("series", queue := stage.name(suffix="idle"), of="push", retries=True)
    stage.wait_for_tasks(queue, PROGRESS)
    stage.together(first.process.popen.kill)
    stage.wait_for_worker("services", name, second)
    stage.open_gate()
    count = int(pushes.result())
    assert sorted(stage.peer().take(queue, count), key=int) == numbers(count)
    client.do("push", name, body="task")
    assert worker.expect("end") == ["task"]
    assert client.do("call", name, body="question") == "question"


def follow_values(stage: Stage, stop: Callable[[], None]) -> tuple[list[str], int]:
    """Stops the node that delivers. Returns the messages of a subscription, and the number sent."""
    topic, peer = stage.name("kept"), stage.peer()
    subscription = stage.client().start("subscribe", topic)
    subscription.expect("ready")
    for body in numbers(PROGRESS):
        peer.publish(topic, body)
    subscription.expect("message", PROGRESS)
    stage.together(stop)
    count = PROGRESS

    def publish_until_gone() -> bool:
        nonlocal count
        is_gone = not stage.nodes[0].process.runs()
        for _ in range(5):
            peer.publish(topic, str(count))
            count += 1
        return is_gone

    until("the end of the node", publish_until_gone)
    until("the last value", lambda: subscription.texts("message")[-1] == str(count - 1))
    return subscription.texts("message"), count


@scenario(nodes=2, since="0.2.1")
def a_subscription_gets_each_message_once_in_a_drain(stage: Stage) -> None:
    received, count = follow_values(stage, stage.nodes[0].process.popen.terminate)
    assert received == numbers(count), received


@scenario(nodes=2, since="0.2.1")
def a_subscription_misses_nothing_in_a_crash(stage: Stage) -> None:
    received, count = follow_values(stage, stage.nodes[0].process.popen.kill)
    assert set(received) == set(numbers(count)), received


def close_link_port(node: Node) -> None:
    rule = f"ip daddr {node.host} tcp dport {PORT + 2} drop"
    table = f"table ip wall {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}"
    subprocess.run(["nft", table], check=True)


@scenario(nodes=3, since="0.2.1")
def clients_leave_an_unreachable_node(stage: Stage) -> None:
    bad, good, _ = stage.nodes
    name, client, peer = stage.name(), stage.client(bad, good), stage.peer()
    inbound, outbound = stage.name(suffix="in"), stage.name(suffix="out")
    worker, subscription = client.start("work", name), client.start("subscribe", inbound)
    client.start("serve", name)
    subscriber = stage.subscriber(outbound)
    subscription.expect("ready")
    stage.wait_for_worker("services", name, bad)
    client.do("publish", outbound, body="before")
    stage.together(lambda: close_link_port(bad))
    until("the fault", lambda: bad.find("members", bad.name).get("standby") == "unreachable")
    until("a failing readiness check", lambda: not bad.is_ready())
    for what in ["services", "queues"]:
        stage.wait_for_worker(what, name, good)
    for number, it in enumerate([client, stage.client(bad, good)]):
        it.do("push", name, body=number)
        assert it.do("publish", outbound, body=number) == "1"
        assert it.do("call", name, body="question") == "question"
    assert worker.expect("end", 2) == numbers(2)
    assert subscriber.bodies(3) == ["before", *numbers(2)]
    peer.publish(inbound, "after")
    assert subscription.expect("message") == ["after"]


@scenario(nodes=2, since="0.2.1", lacks={"commands": "a member prints, and has no long jobs"})
def a_busy_member_keeps_its_group_when_its_node_has_gone(stage: Stage) -> None:
    first, second = stage.nodes
    name, client = stage.name(), stage.client()
    member = client.start("work", name, group=name, concurrency=1)
    member.expect("joined")
    client.do("publish", name, body="hold")
    member.expect("begin")
    stage.together(first.process.popen.kill)

    def has_member() -> bool:
        # A claim also makes it a worker of the queue, but one without a credit.
        workers = second.find("queues", f"$group.{name} {name}").get("workers", [])
        return any(it["node"] == second.name and it["credit"] for it in workers)

    until("the member at the next node", has_member)
    stage.open_gate()
    assert member.expect("end") == ["hold"]
