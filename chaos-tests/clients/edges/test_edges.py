"""Hubs and edges as real processes on loopback."""

import itertools
import shutil
import signal
from collections.abc import Iterator

import pytest
import zmq
from lab import wait_for_mesh

from .stage import TIMEOUT, Lab, Node, Socket, check_patterns, reach, until, uplink

RULES = ["--topic=v=keep=1", "--service=prefix=e:deadline=1m", "--service=prefix=h:deadline=1m"]


@pytest.fixture
def lab() -> Iterator[Lab]:
    with Lab.of_test() as lab:
        yield lab


def test_all_patterns_cross_and_operators_see_the_edges(lab: Lab) -> None:
    hub = Node(lab, "hub", *RULES)
    one, two = (Node(lab, it, uplink([hub]), *RULES[1:]) for it in ["edge1", "edge2"])
    for edge in [one, two]:
        edge.wait("online")
    check_patterns(one, two)
    until(lambda: "vedge1.edge2" in two.run("get", "v"))
    assert "online at hub" in one.run("status")
    two.process.popen.terminate()
    assert two.process.popen.wait(TIMEOUT) == 0
    until(lambda: [it["state"] for it in hub.edges()["edges"]] == ["offline", "online"])
    assert "edge2" not in hub.run("edges", "--forget=edge2")
    hub.process.kill()
    one.wait("offline")
    for command in ["check", "doctor"]:
        assert "the uplink is offline" in one.run(command)


def test_the_backlog_survives_a_kill_and_moves_to_the_next_address(lab: Lab) -> None:
    hub = lab.mesh("hub", 2, *RULES)
    edge = Node(lab, "edge", uplink(hub), "--data-dir=data")
    name = until(lambda: edge.uplink()["hub_node"])
    until(lambda: "$zmesh.uplink rules" in edge.run("queues"))
    other, used = sorted(hub, key=lambda it: it.name == name)
    used.process.pause()
    dealer = edge.socket()
    for number in range(5):
        assert dealer.ask(f"$zmesh.push {number} jobs {number}") == f"$zmesh.pushed {number}"
    until(lambda: dealer.ask("$zmesh.publish 9 v1 offline").startswith("$zmesh.published"))
    edge.process.kill()
    used.process.kill()
    edge.start()
    worker = other.socket()
    worker.send("$zmesh.work jobs 10")
    assert [worker.finish() for _ in range(5)] == list("01234")
    until(lambda: other.values("v")[:-1] == ["v1 offline"])


def test_a_drain_of_the_hubs_node_fails_no_call_and_loses_no_message(lab: Lab) -> None:
    hub = lab.mesh("hub", 2, *RULES)
    edge = Node(lab, "edge", uplink(hub), *RULES[1:])
    name = until(lambda: edge.uplink()["hub_node"])
    other, used = sorted(hub, key=lambda it: it.name == name)
    ways = []
    for here, there, topic in [(edge, other, "h"), (other, edge, "e")]:
        publisher, subscriber = here.socket(zmq.PUB), there.subscriber(topic)
        reach(publisher, subscriber, topic)
        dealer, worker = here.socket(), there.socket(zmq.REP, f"serve:{topic}")
        until(lambda: dealer.ask(f"mmi.service {topic}") == "200")  # noqa: B023
        ways.append((topic, publisher, subscriber, dealer, worker))
    used.process.popen.terminate()
    count = 0
    while used.process.popen.poll() is None:
        for topic, publisher, _, dealer, worker in ways:
            publisher.send(f"{topic} {count}")
            dealer.send(f"{topic} {count}")
            worker.send(worker.receive())
            assert dealer.receive() == str(count)
        count += 1
    assert (used.process.popen.returncode, edge.uplink()["hub_node"]) == (0, other.name)
    for topic, _, subscriber, _, _ in ways:
        assert all(subscriber.receive() == f"{topic} {it}" for it in range(count))


def test_a_restarted_node_of_the_hub_gets_edges_again_and_no_message_is_lost(lab: Lab) -> None:
    hub = lab.mesh("hub", 2, *RULES)
    edges = [Node(lab, f"edge{it}", uplink(hub), *RULES[1:]) for it in range(4)]

    def nodes_of_edges():
        return sorted(it.uplink()["hub_node"] or "" for it in edges)

    until(lambda: all(nodes_of_edges()))
    # Each node in turn gets all edges, while the other one restarts.
    for node in reversed(hub):
        node.process.popen.terminate()
        assert node.process.popen.wait(TIMEOUT) == 0
        node.start()
        wait_for_mesh(hub)
        until(lambda: all(len(it.edges()["edges"]) == 4 for it in hub))
    assert nodes_of_edges() == ["hub1"] * 4

    ways = []
    for edge in edges:
        for here, there, topic in [(edge, hub[0], f"h{edge.name}"), (hub[0], edge, edge.name)]:
            publisher, subscriber = here.socket(zmq.PUB), there.subscriber(topic)
            reach(publisher, subscriber, topic)
            ways.append((topic, publisher, subscriber))

    def pass_message():
        body = next(numbers)
        for topic, publisher, _ in ways:
            publisher.send(f"{topic} {body}")
        for topic, _, subscriber in ways:
            assert subscriber.receive() == f"{topic} {body}"

    def are_spread():
        pass_message()
        return nodes_of_edges() == ["hub0", "hub0", "hub1", "hub1"]

    numbers = itertools.count()
    until(are_spread, 0)
    pass_message()


def test_another_node_of_the_edge_takes_the_uplink_over(lab: Lab) -> None:
    hub = Node(lab, "hub")
    edge = lab.mesh("edge", 2, uplink([hub]))
    holder = until(lambda: next((it for it in edge if it.uplink()["holder"]), None))
    edge.remove(holder)
    publisher, subscriber = hub.socket(zmq.PUB), edge[0].subscriber("t")
    reach(publisher, subscriber, "t")
    holder.process.kill()
    reach(publisher, subscriber, "t")
    assert len(hub.edges()["edges"]) == 1


def test_a_starting_edge_serves_its_first_call_and_reloads_the_key_of_its_hub(lab: Lab) -> None:
    for name in ["old", "new"]:
        lab.run("key", name)
    hub = Node(lab, "hub", "--key=new.key_secret", *RULES)
    shutil.copy(lab.folder / "old.key", lab.folder / "hub.key")
    edge = Node(lab, "edge", uplink([hub]), "--uplink-server-key=hub.key")
    assert "check uplink-server-key" in edge.uplink()["last_error"]
    shutil.copy(lab.folder / "new.key", lab.folder / "hub.key")
    edge.process.popen.send_signal(signal.SIGHUP)
    edge.wait("online")
    edge.process.kill()
    edge.start()
    assert edge.values("v")[-1].startswith("$zmesh.end")


def test_an_uplink_to_a_wrong_port_blames_no_key(lab: Lab) -> None:
    lab.run("key", "hub")
    hub = Node(lab, "hub", "--key=hub.key_secret")
    for address in [hub.gossip, hub.link]:
        for keys in [[], ["--uplink-server-key=hub.key"]]:
            error = Node(lab, "edge", f"--uplink={address}", *keys).uplink()["last_error"]
            assert "client port" in error and "key" not in error, error


def test_an_edge_has_the_rights_of_its_key_until_that_is_removed(lab: Lab) -> None:
    for name in ["hub", "shop"]:
        lab.run("key", name)
    (lab.folder / "clients").mkdir()
    shutil.copy(lab.folder / "shop.key", lab.folder / "clients")
    hub = Node(lab, "hub", "--key=hub.key_secret", "--clients=clients", "--client=shop:push=own")
    keys = ["--uplink-key=shop.key_secret", "--uplink-server-key=hub.key"]
    edge, plain = Node(lab, "edge", uplink([hub]), *keys), Node(lab, "plain", uplink([hub]))
    for queue in ["other", "own"]:
        edge.socket().ask(f"$zmesh.push 1 {queue} task")
    until(lambda: "own" in hub.run("queues"))
    assert edge.uplink()["denied"] == ["push other"]
    until(lambda: "set uplink-server-key" in plain.run("status"))
    (lab.folder / "clients/shop.key").unlink()
    hub.process.popen.send_signal(signal.SIGHUP)
    until(lambda: "include uplink-key" in edge.run("status"))


def test_a_new_edge_takes_three_steps(lab: Lab) -> None:
    lab.run("key", "hub")
    (lab.folder / "clients").mkdir()
    flags = ["--clients=clients", "--client=prefix=shop:push={name}.", "--plain-clients=loopback"]
    hub = Node(lab, "hub", "--key=hub.key_secret", *flags)
    host, port = hub.address.split(":")
    lab.run("init", "--edge=shop1", "--hub-key=hub.key", f"--port={port}", host)
    shutil.copy(lab.folder / "shop1/shop1.key", lab.folder / "clients")
    hub.process.popen.send_signal(signal.SIGHUP)
    # Only an ordinary prefix is reported as ready.
    events = hub.subscriber("$zmesh.event.edge.", "ordinary")
    edge = Node(lab, "shop1", "--config=shop1/edge.toml", "--data-dir=data")
    until(lambda: "edge shop1 is online at hub" in events.receive())
    for queue in ["shop10.orders", "shop1.orders"]:
        edge.socket().ask(f"$zmesh.push 1 {queue} task")
    until(lambda: "shop1.orders" in hub.run("queues"))
    assert edge.uplink()["denied"] == ["push shop10.orders"]
    edge.process.kill()
    assert "edge shop1 is offline" in events.receive()


def test_an_older_hub_and_an_edge_refuse_with_a_reason(lab: Lab) -> None:
    # Like an older node, it answers a DEALER socket and ignores its properties.
    older = Socket(lab.context.socket(zmq.ROUTER))
    edge = Node(lab, "edge", f"--uplink={older.bind()}")
    nested = Node(lab, "nested", uplink([edge]))
    until(lambda: "upgrade the hub" in edge.run("status"))
    until(lambda: "part of an edge" in nested.run("status"))


def test_dev_starts_edges(lab: Lab) -> None:
    dev = lab.start("dev", [lab.zmesh, "dev", "--nodes=1", "--edges=1", "--port=0"])
    address = until(lambda: [it for it in dev.lines if it.startswith("node1")])[0].split()[1]
    until(lambda: "\nedge1  online" in lab.output("edges", f"--node={address}"))
    dev.popen.terminate()
    dev.succeed()


def test_endpoints_at_an_edge_reach_the_hub(lab: Lab) -> None:
    hub, programs, flags = Node(lab, "hub", *RULES), {}, []
    names = {"PUB": "topic=up", "SUB": "topic=down", "PUSH": "queue=up", "PULL": "queue=down"}
    for kind, name in {**names, "DEALER": "service=hub", "REP": "service=edge"}.items():
        programs[kind] = Socket(lab.context.socket(zmq.SocketType[kind]))
        flags.append(f"--endpoint=connect={programs[kind].bind()},socket={kind},{name}")
    Node(lab, "edge", uplink([hub]), *RULES[1:], *flags).wait("online")
    publisher, subscriber, dealer = hub.socket(zmq.PUB), hub.subscriber("up"), hub.socket()
    programs["SUB"].raw.subscribe("")
    until(lambda: programs["PUB"].reaches(subscriber, "1"))
    until(lambda: publisher.reaches(programs["SUB"], "down 2"))
    assert [subscriber.receive(), programs["SUB"].receive()] == ["up 1", "2"]

    programs["PUSH"].send("3")
    dealer.ask("$zmesh.push 1 down 4")
    assert [hub.socket(zmq.PULL, "work:up").receive(), programs["PULL"].receive()] == ["3", "4"]

    # The request of an endpoint waits for a worker.
    programs["DEALER"].send(" a")
    until(lambda: dealer.ask("mmi.service edge") == "200")
    dealer.send("edge b")
    for worker in [programs["REP"], hub.socket(zmq.REP, "serve:hub")]:
        worker.send(worker.receive().upper())
    assert [programs["DEALER"].receive(), dealer.receive()] == [" A", "B"]


def test_a_backup_of_an_edge_has_its_backlog_and_the_rules(lab: Lab) -> None:
    lost = Node(lab, "lost", *RULES)
    edge = Node(lab, "edge", uplink([lost]), "--data-dir=old")
    edge.wait("online")
    lost.process.kill()
    assert edge.socket().ask("$zmesh.push 1 jobs task") == "$zmesh.pushed 1"
    until(lambda: edge.socket().ask("$zmesh.publish 2 v1 1").startswith("$zmesh.published"))
    edge.run("backup", "edge.zmesh")
    edge.process.kill()
    hub = Node(lab, "hub", *RULES)
    hub.process.pause()
    edge = Node(lab, "edge", uplink([hub]), "--data-dir=new")
    # The first restore brings the rules, which the values need.
    until(lambda: edge.run("restore", "edge.zmesh") and edge.values("v1")[:-1] == ["v1 1"])
    hub.process.resume()
    assert hub.socket(zmq.PULL, "work:jobs").receive() == "task"
    until(lambda: hub.values("v")[:-1] == ["v1 1"])


def test_a_drain_without_a_disk_waits_for_the_hub(lab: Lab) -> None:
    hub = Node(lab, "hub")
    hub.process.pause()
    edge = Node(lab, "edge", uplink([hub]), "--drain-timeout=2m")
    assert edge.socket().ask("$zmesh.push 1 jobs task") == "$zmesh.pushed 1"
    edge.process.popen.terminate()
    until(lambda: edge.uplink()["last_error"], 1)
    hub.process.resume()
    assert hub.socket(zmq.PULL, "work:jobs").receive() == "task"
    assert edge.process.popen.wait(TIMEOUT) == 0
