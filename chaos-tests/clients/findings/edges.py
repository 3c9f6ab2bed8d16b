"""Edges that have lost their hub, or that it turns down."""

import signal
from typing import Any

import lab
import zmq

from .clients import KEY
from .machines import Node, shell
from .scene import Play, scene


def hub_and_edge(play: Play, has_disk: bool = False, **settings_of_hub: Any) -> tuple[Node, Node]:
    """Prometheus scrapes the edge."""
    hub = play.single(**settings_of_hub)
    key = {"uplink_server_key": "mesh.key"} if hub.password else {}
    edge = play.node("edge", disk=has_disk, remote=False, uplink=[hub.address], **key)
    edge.start()
    play.scraped = [edge]
    lab.until("the uplink", lambda: hub.list("edges"))
    return hub, edge


@scene("edge_away", seconds=15)
def an_edge_is_switched_off(play: Play) -> None:
    hub, edge = hub_and_edge(play, has_disk=True)
    play.scraped = [hub]
    with play.watch("edge_away", hub) as finding:
        edge.kill()
        hub.reload(edge_warn_after="2s")
        finding.appears(None, says="for 2 s")
        edge.start()


@scene("edge_duplicate", seconds=20)
def two_edges_have_one_name(play: Play) -> None:
    hub, edge = hub_and_edge(play)
    play.scraped = [hub]
    clone = play.node("clone", False, False, uplink=[hub.address], name=edge.name)
    with play.watch("edge_duplicate", hub) as finding:
        clone.start()
        finding.appears(None, says=edge.name)
        clone.kill()


@scene("uplink_offline", seconds=15)
def the_hub_is_down(play: Play) -> None:
    hub, edge = hub_and_edge(play)
    with play.watch("uplink_offline", edge) as finding:
        assert edge.metric("zmesh_uplink_up", "") == edge.metric("zmesh_edge_info", edge.name) == 1
        assert hub.metric("zmesh_edge_info", "") == 0
        hub.kill()
        finding.appears(None)
        hub.start()


@scene("uplink_route_broken", seconds=15)
def the_spare_url_of_an_edge_has_an_unknown_certificate(play: Play) -> None:
    script = """openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \\
        -subj /CN=zmesh -keyout spare.key -out spare.crt"""
    shell(script, folder=play.lab.folder)
    hub, edge = hub_and_edge(play, key=KEY, tls_cert="spare.crt", tls_key="spare.key")
    with play.watch("uplink_route_broken", edge) as finding:
        edge.restart(uplink=[hub.address, f"wss://{hub.address}/zmesh-uplink"])
        finding.appears(None, says="the server's certificate")
        edge.restart(uplink=[hub.address])


@scene("uplink_route_broken", seconds=150)
def the_spare_address_of_an_edge_stays_down(play: Play) -> None:
    hub, spare = play.single(), play.node("spare")
    edge = play.node("edge", uplink=[hub.address, spare.address], uplink_ping="1s")
    edge.start()
    play.scraped = [edge]
    lab.until("the uplink", lambda: hub.list("edges"))
    with play.watch("uplink_route_broken", edge) as finding:
        assert hub.address not in finding.appears(None, spare.address, after=140)["text"]
        spare.start()
        lab.wait_for_mesh([spare])
        edge.process.popen.send_signal(signal.SIGHUP)
    assert not spare.list("edges") and "WARN" not in spare.process.errors()
    assert "the uplink is down" not in edge.process.errors()


@scene("uplink_behind", seconds=25)
def the_queue_at_the_hub_is_full(play: Play) -> None:
    hub, edge = hub_and_edge(play, work_queue=[{"name": "scans", "tasks": 1}])
    with play.watch("uplink_behind", edge) as finding:
        for _ in range(2):
            play.peer(edge).push("scans", "x")
        finding.appears(None, says="tasks for the hub", after=15)
        assert hub.list("edges")[0]["waiting"][0]["reason"] == "hub"
        assert hub.metric("zmesh_uplink_wait_seconds", "hub") > 0
        play.run(edge, "queue", "delete", "scans")


@scene("uplink_denied", seconds=10)
def the_hub_denies_a_subscription(play: Play) -> None:
    hub, edge = hub_and_edge(play, key=KEY, client=[{"name": "*", "subscribe": ["prices."]}])
    with play.watch("uplink_denied", edge) as finding:
        play.start(edge, "sub", "payroll.")
        finding.appears(None, says="payroll.")
        hub.reload(client=[{"name": "*", "subscribe": ["prices.", "payroll."]}])


@scene("uplink_refused", seconds=10)
def a_task_is_too_large_for_the_hub(play: Play) -> None:
    _, edge = hub_and_edge(play, max_message="64KiB")
    with play.watch("uplink_refused", edge, beside=["dead_letters"]) as finding:
        play.peer(edge).push("scans", "x" * 100_000)
        finding.appears(None)
        play.run(edge, "queue", "delete", "scans")


@scene("uplink_refused", seconds=45)
def the_subscriber_of_a_stored_message_stays_away(play: Play) -> None:
    hub, edge = hub_and_edge(play)
    books, till, outbox = play.peer(hub, zmq.SUB), play.peer(edge), "$zmesh.uplink messages"
    books.subscribe("sale")
    lab.until("the outbox", lambda: till.publish("sale", "early") and edge.find("queues", outbox))
    lab.until("its end", lambda: not edge.find("queues", outbox).get("ready"))
    with play.watch("uplink_refused", edge, beside=["dead_letters"]) as finding:
        books.socket.close()
        lab.until("its absence", lambda: not hub.metric("zmesh_connections{", '"SUB"'))
        assert till.publish("sale", "late") == 1
        finding.appears(None, after=30)
        lab.until("the hub's finding", lambda: hub.metric("zmesh_finding", "uplink_refused"))
        assert "nobody at the hub" in play.run(edge, "queue", "dead", outbox)
        books = play.peer(hub, zmq.SUB)
        books.subscribe("sale")
        play.run(edge, "queue", "retry", outbox)
        assert books.bodies(1) == ["late"]


@scene(seconds=10)
def nothing_waits_for_a_passing_command(play: Play) -> None:
    nodes = play.mesh(2)
    edge = play.node("edge", uplink=[nodes[0].address])
    edge.start()
    till, outbox = play.peer(edge), "$zmesh.uplink messages"
    # Until a member knows of an edge, all its subscribers are awaited.
    lab.until("the edge at each node", lambda: all(it.list("edges") for it in nodes))
    for node in nodes:
        command = play.start(node, "sub", "news")
        lab.until("its subscription", lambda: till.publish("news", "early"))
        lab.until("the delivery", lambda: not edge.find("queues", outbox).get("ready"))
        command.popen.kill()
        lab.until("the end of the demand", lambda: not till.publish("news", "late"))
        # An awaited subscriber would leave one for each attempt in 30 s.
        left = edge.find("queues", outbox)
        assert left.get("dead", 0) + left.get("ready", 0) < 50


@scene("group_expired", seconds=15)
def a_hub_restarts_without_its_group(play: Play) -> None:
    hub, edge = hub_and_edge(play)
    play.scraped = [hub]
    member, till, queue = play.peer(hub), play.peer(edge), "$group.billing sale"
    member.send("$zmesh.subscribe", "sale", "billing", "10")

    def is_stored() -> object:
        return till.publish("sale", "x") and edge.find("queues", "$zmesh.uplink messages")

    lab.until("the hub's demand", is_stored)
    with play.watch("group_expired", hub, beside=["uplink_behind", "uplink_refused"]) as finding:
        hub.kill()
        hub.start()
        lab.wait_for_mesh([hub])
        finding.appears(queue)
        play.run(hub, "queue", "delete", queue)


@scene("outbox_full", seconds=15)
def an_offline_edge_stores_large_messages(play: Play) -> None:
    hub, edge = hub_and_edge(play)
    edge.restart(tasks_budget="4MiB")
    lab.wait_for_mesh([edge])
    play.start(hub, "sub", "scans", "--group=archive")
    publisher = play.peer(edge)

    def is_stored() -> object:
        publisher.send("$zmesh.publish", "first", "scans", "x")
        return publisher.receive()[2] != "0" and edge.find("queues", "$zmesh.uplink messages")

    lab.until("the hub's demand", is_stored)
    beside = ["uplink_offline", "queue_full"]
    with play.watch("outbox_full", edge, beside=beside) as finding:
        hub.kill()
        for number in range(60):
            publisher.send("$zmesh.publish", str(number), "scans", "x" * 50_000)
            assert publisher.receive()[0] == "$zmesh.published"
        finding.appears(None)
        assert edge.metric("zmesh_uplink_overflow_total", "") > 0
        hub.start()


@scene("uplink_missing", seconds=20)
def a_new_node_of_an_edge_has_no_uplink(play: Play) -> None:
    hub, edge = hub_and_edge(play)
    new = play.node("new", seed=[edge.gossip])
    with play.watch("uplink_missing", edge, beside=["uplink_offline"]) as finding:
        new.start()
        play.scraped.append(new)
        lab.until("the edge to go offline", lambda: not edge.metric("zmesh_uplink_up", ""))
        finding.appears(None)
        new.restart(uplink=[hub.address])
        # `uplink_offline` has the same alert, which must end, too.
        lab.wait_for_mesh([edge, new])
        lab.until("the uplink", lambda: all(it.metric("zmesh_uplink_up", "") for it in [edge, new]))
