"""Plain sockets that overrun or erase a backlog. A restart of the node ends these findings."""

from collections.abc import Callable

import lab
import zmq

from .machines import Node
from .scene import Play, scene

# So many short connections are reported, if each has taken so many messages of a backlog.
STARTS, TAKEN = 3, 2


@scene("group_overrun", seconds=15)
def a_publisher_overruns_a_full_group(play: Play) -> None:
    a = play.single(work_queue=[{"group": "billing", "tasks": 1}], memory_limit="64MiB")
    member, publisher, queue = play.peer(a), play.peer(a, zmq.PUB), "$group.billing sale"
    member.send("$zmesh.subscribe", "sale", "billing", "1")
    assert member.receive()[0] == "$zmesh.subscribed"

    def is_dropped() -> float:
        for _ in range(10):
            publisher.send("sale", "x" * 200_000)
        return a.metric("zmesh_tasks_ended_total", "unclaimed")

    with play.watch("group_overrun", a, beside=["queue_full"]) as finding:
        lab.until("a drop", is_dropped)
        finding.appears(queue, says="full or too slow")
        assert "messages for a group are dropped" in a.process.errors()
        publisher.socket.close()
        start_anew(a)


def start_anew(node: Node) -> None:
    """A drain would wait for the consumers of the backlog."""
    node.kill()
    node.start()
    lab.wait_for_mesh([node])


def fail_to_start(node: Node, queue: str, socket: zmq.Socket[bytes], address: str) -> None:
    with socket:
        socket.connect(address)
        for _ in range(TAKEN):
            assert socket.poll(lab.TIMEOUT * 1000), "the backlog does not arrive"
            socket.recv_multipart()
    wait_for_no_consumer(node, queue)


def wait_for_no_consumer(node: Node, queue: str) -> None:
    lab.until("the consumer's end", lambda: not node.find("queues", queue).get("workers"))


def watch_starts(
    play: Play, name: str, node: Node, subject: str, start: Callable[[], None]
) -> None:
    with play.watch(name, node, beside=["queue_without_workers"]) as finding:
        for _ in range(STARTS):
            assert not node.metric("zmesh_finding", name), "it is reported early"
            start()
        finding.appears(subject, says=f"{STARTS} short connections")
        start_anew(node)


@scene("consumer_restarting")
def a_pull_program_keeps_crashing_at_its_start(play: Play) -> None:
    address = f"tcp://{play.lab.new_host()}:{lab.PORT}"
    a = play.single(endpoint=[{"bind": address, "socket": "PULL", "queue": "jobs"}])

    def start() -> None:
        for _ in range(2 * TAKEN):
            play.run(a, "push", "jobs", "invoice", "--ack")
        fail_to_start(a, "jobs", play.socket(zmq.PULL), address)

    watch_starts(play, "consumer_restarting", a, "jobs", start)


@scene("consumer_restarting")
def a_durable_subscriber_keeps_crashing_at_its_start(play: Play) -> None:
    address, queue = f"tcp://{play.lab.new_host()}:{lab.PORT}", "$group.billing sale"
    a = play.single(endpoint=[{"bind": address, "socket": "SUB", "group": "billing"}])
    with play.socket(zmq.SUB, subscribe=b"sale") as first:
        first.connect(address)
        lab.until("the group", lambda: a.find("queues", queue).get("workers"))
    wait_for_no_consumer(a, queue)

    def start() -> None:
        for _ in range(2 * TAKEN):
            play.run(a, "pub", "sale", "invoice", "--ack")
        fail_to_start(a, queue, play.socket(zmq.SUB, subscribe=b"sale"), address)

    watch_starts(play, "consumer_restarting", a, "$group.billing", start)
