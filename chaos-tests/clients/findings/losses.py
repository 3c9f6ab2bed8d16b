"""Losses that docs/guarantees.md lists, with their counter or finding if they have one."""

import shutil

import lab
import zmq

from .edges import hub_and_edge
from .machines import Node
from .scene import Play, scene
from .storage import KEEP
from .work import push_later

# So many that each pair of three nodes has some.
QUEUES = 40


def crash_together(nodes: list[Node]) -> None:
    """None of them has the time to copy anything, and their disks are lost."""
    for node in nodes:
        node.pause()
    for node in nodes:
        node.kill()
        shutil.rmtree(node.disk, ignore_errors=True)


def push_alone(play: Play, node: Node) -> None:
    """An earlier task could wait in the kernel, and cross when the cut ends."""
    lab.wait_for_mesh([node])
    lab.until("the cut", lambda: all(it["state"] != "suspect" for it in node.list("members")))
    push_later(play, node, "alone", 1)


def lose_two_of_three(play: Play, nodes: list[Node], name: str) -> None:
    a, *others = nodes
    for number in range(QUEUES):
        push_later(play, a, f"jobs{number}", 1)
    with play.watch(name, a) as finding:
        crash_together(others)
        for node in others:
            node.start()
        lab.wait_for_mesh(nodes)
        finding.appears(None, says="returned without data")
        assert others[0].name in play.run(a, "accept-loss")
    assert len(a.list("queues")) < QUEUES


@scene("data_at_risk", seconds=15)
def two_nodes_without_disks_crash_and_restart(play: Play) -> None:
    lose_two_of_three(play, play.mesh(3), "data_at_risk")


@scene("data_missing", seconds=15)
def two_disks_are_lost(play: Play) -> None:
    lose_two_of_three(play, play.mesh(3, disk=True), "data_missing")


@scene("data_missing", seconds=15)
def a_node_that_was_alone_loses_its_disk(play: Play) -> None:
    a, b = nodes = play.mesh(2, disk=True)
    push_later(play, a, "shared", 1)
    with play.watch("data_missing", b) as finding:
        b.kill()
        push_later(play, a, "alone", 1)
        crash_together([a])
        for node in nodes:
            node.start()
        lab.wait_for_mesh(nodes)
        finding.appears(None, says=a.name)
        play.run(b, "accept-loss")
    assert not b.find("queues", "alone")


@scene("data_at_risk", seconds=20)
def a_node_is_lost_behind_a_cut(play: Play) -> None:
    a, b = nodes = play.mesh(2, remote=True)
    with play.watch("data_at_risk", a) as finding:
        a.drop(f"ip saddr {b.host}")
        b.drop(f"ip saddr {a.host}")
        push_alone(play, b)
        b.kill()
        lab.until("its absence", lambda: a.metric("zmesh_finding", "member_dead"))
        for node in nodes:
            node.open_firewall()
        b.start()
        lab.wait_for_mesh(nodes)
        finding.appears(None, says=b.name)
        assert "a member has lost its data" in a.process.errors()
        play.run(a, "accept-loss")
    assert not a.find("queues", "alone")


@scene(seconds=30)
def a_node_is_lost_behind_a_cut_while_the_others_restart(play: Play) -> None:
    a, b, c = nodes = play.mesh(3, disk=True, remote=True)
    for node in (a, b):
        node.drop(f"ip saddr {c.host}")
        c.drop(f"ip saddr {node.host}")
    push_alone(play, c)
    crash_together([c])
    lab.until("its absence", lambda: a.metric("zmesh_finding", "member_dead"))
    for node in (a, b):
        node.restart()
        lab.wait_for_mesh([a, b])
        push_later(play, node, "shared", 1)
    for node in nodes:
        node.open_firewall()
    c.start()
    lab.wait_for_mesh(nodes)
    lab.until("the warning", lambda: a.metric("zmesh_finding", "data_at_risk"))
    assert "a member has lost its data" in a.process.errors()
    assert not a.find("queues", "alone")


@scene("data_at_risk", seconds=15)
def nodes_without_disks_are_replaced_under_new_names(play: Play) -> None:
    a, *others = play.mesh(3)
    for number in range(QUEUES):
        push_later(play, a, f"jobs{number}", 1)
    with play.watch("data_at_risk", a, beside=["member_dead", "seeds_gone"]) as finding:
        crash_together(others)
        play.node("new", seed=[a.gossip]).start()
        finding.appears(None, says="ended with data")
        play.run(a, "accept-loss")
        for node in others:
            node.start()


@scene()
def an_edge_without_a_disk_restarts_in_order(play: Play) -> None:
    hub, edge = hub_and_edge(play)
    for number in range(3):
        play.peer(edge).push(f"before{number}", "x")
        edge.drain()
        edge.start()
        play.peer(edge).push(f"after{number}", "x")
        assert play.peer(hub).take(f"after{number}", 1) == ["x"]
    assert not hub.metric("zmesh_finding", "data_at_risk")


@scene("data_at_risk", seconds=15)
def an_edge_is_lost_with_its_backlog(play: Play) -> None:
    hub, edge = hub_and_edge(play, has_disk=True)
    play.scraped = [hub]
    with play.watch("data_at_risk", hub) as finding:
        edge.restart(uplink=[f"{play.lab.new_host()}:{lab.PORT}"])
        lab.wait_for_mesh([edge])
        play.peer(edge).push("jobs", "lost")
        crash_together([edge])
        edge.change(uplink=[hub.address])
        edge.start()
        finding.appears(None, says=edge.name)
        assert "an edge has lost its data" in hub.process.errors()
        assert edge.name in play.run(hub, "accept-loss")
    play.peer(edge).push("jobs", "next")
    assert play.peer(hub).take("jobs", 1) == ["next"]


@scene()
def the_only_node_crashes(play: Play) -> None:
    a = play.single()
    play.peer(a).push("jobs", "acked")
    pusher = play.peer(a, zmq.PUSH)
    pusher.send("jobs", "unacked")
    lab.until("both tasks", lambda: a.find("queues", "jobs")["ready"] == 2)
    a.kill()
    a.start()
    play.peer(a).push("jobs", "next")
    assert play.peer(a).take("jobs", 1) == ["next"]


@scene()
def plain_sockets_are_not_connected(play: Play) -> None:
    address = f"tcp://{play.lab.new_host()}:{lab.PORT}"
    a = play.single(endpoint=[{"connect": address, "socket": "PUB"}])
    play.peer(a).publish("news", "before the subscriber")
    subscriber = play.peer(a, zmq.SUB)
    subscriber.subscribe("news")
    connecting, binding = play.socket(zmq.XPUB), play.socket(zmq.XPUB)
    a.pause()
    connecting.connect(f"tcp://{a.address}")
    binding.bind(address)
    for publisher in [connecting, binding]:
        publisher.send_multipart([b"news", b"before the handshake"])
    a.resume()
    for publisher in [connecting, binding]:
        assert publisher.poll(lab.TIMEOUT * 1000)
        publisher.send_multipart([b"news", b"next"])
        assert subscriber.bodies(1) == ["next"]


@scene()
def a_pull_program_ends_with_an_unread_task(play: Play) -> None:
    a = play.single()
    puller = play.socket(zmq.PULL, plain_username=b"work:jobs", plain_password=b"-")
    puller.connect(f"tcp://{a.address}")
    play.peer(a).push("jobs", "lost")
    lab.until("the delivery", lambda: a.metric("zmesh_tasks_ended_total", "done"))
    puller.close()
    lab.until("its end", lambda: not a.find("queues", "jobs").get("workers"))
    play.peer(a).push("jobs", "next")
    assert play.peer(a).take("jobs", 1) == ["next"]


@scene()
def a_group_is_full(play: Play) -> None:
    a = play.single(work_queue=[{"group": "billing", "tasks": 1}], memory_limit="64MiB")
    member, publisher = play.peer(a), play.peer(a, zmq.PUB)
    member.send("$zmesh.subscribe", "sale", "billing", "1")

    def is_dropped() -> float:
        for _ in range(10):
            publisher.send("sale", "x" * 200_000)
        return a.metric("zmesh_tasks_ended_total", "unclaimed")

    lab.until("a drop", is_dropped)


@scene()
def a_value_is_evicted(play: Play) -> None:
    a = play.single(topic=KEEP, kept_size="1MiB")
    publisher = play.peer(a)
    for number in range(15):
        publisher.publish(f"state.{number}", "x" * 100_000)
    assert a.metric("zmesh_kept_evicted_total", "") == 15 - a.metric("zmesh_kept_topics", "") > 0


@scene()
def a_topic_is_reserved(play: Play) -> None:
    a = play.single()
    publisher = play.peer(a, zmq.PUB)
    with play.repeating(lambda: publisher.send("$zmesh.news", "lost")):
        lab.until("a drop", lambda: a.metric("zmesh_messages_dropped_total", "reserved"))
