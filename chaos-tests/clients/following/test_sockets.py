"""`$zmesh.read` from REQ and DEALER sockets."""

import pytest
import zmq
import zmq.auth
from lab import TIMEOUT, Lab, LocalNode, until, wait_for_mesh

from .reader import RULES, Reader, publish


def start_mesh(lab: Lab, count: int, has_disks: bool = False) -> list[LocalNode]:
    nodes: list[LocalNode] = []
    for name in "abc"[:count]:
        flags = [f"--seed={it.gossip}" for it in nodes] + [f"--data-dir={name}"] * has_disks
        nodes.append(LocalNode(lab, name, *RULES, *flags))
    wait_for_mesh(nodes)
    return nodes


@pytest.mark.parametrize("kind", [zmq.REQ, zmq.DEALER])
def test_a_reader_that_keeps_up_gets_each_value_and_the_deletion(lab: Lab, kind: int) -> None:
    nodes = start_mesh(lab, 2)
    for topic in ["last", "log"]:
        readers = [Reader(it, topic, "now", kind) for it in nodes]
        assert [it.page() for it in readers] == [[], []]
        for body in ["1", "2", "", "3"]:
            publish(nodes[0], topic, body)
            assert [it.read(1) for it in readers] == [[body], [body]]


def test_a_reader_that_has_missed_a_removed_message_gets_a_gap(lab: Lab) -> None:
    node = LocalNode(lab, "a", *RULES)
    for topic, bodies in [("last", ["2", "3"]), ("log", ["2", "", "3"])]:
        publish(node, topic, "1")
        reader = Reader(node, topic)
        assert reader.page() == ["1"]
        publish(node, topic, *bodies)
        assert reader.page() == ["gap"]
        assert list(filter(None, reader.page())) == ["3"]


def test_a_wrong_cursor_gets_an_error_or_a_gap(lab: Lab) -> None:
    node, foreign = (LocalNode(lab, "a", *RULES) for _ in range(2))
    publish(foreign, "log", "x")
    publish(node, "log", "1")
    reader = Reader(node, "log")
    assert reader.page() == ["1"]
    publish(foreign, "log", "y")
    good = reader.cursor
    assert Reader(foreign, "log", good).read(3) == ["gap", "x", "y"]
    assert Reader(node, "log2", good).error().startswith("bad_request")
    assert "keep" in Reader(node, "plain").error()
    changed = [good[:at] + "01"[it == "0"] + good[at + 1 :] for at, it in enumerate(good)]
    for reader.cursor in [*changed, good[:-1], good + "00", "NOW", "ü", "0" * 5000]:
        assert reader.error().startswith("bad_request"), reader.cursor


def test_a_mesh_that_has_lost_its_memory_reports_a_gap(lab: Lab) -> None:
    node = LocalNode(lab, "a", *RULES)
    publish(node, "log1", "1")
    readers = [Reader(node, it, "now") for it in ["log1", "log2"]]
    for it in readers:
        it.page()
        publish(node, it.topic, "lost")
    node.process.kill()
    node.start()
    assert [Reader(node, it.topic, it.cursor).page() for it in readers] == [["gap"], ["gap"]]


def test_restarts_a_power_failure_and_a_kill_cause_no_gap(lab: Lab) -> None:
    nodes = start_mesh(lab, 3, has_disks=True)
    cursors = {f"{rule}{number}": "" for rule in ["log", "last"] for number in range(6)}

    def write(body: str) -> None:
        for topic in cursors:
            publish(nodes[0], topic, body)

    def check(body: str) -> None:
        for topic, cursor in cursors.items():
            reader = Reader(nodes[1], topic, cursor)
            assert reader.read(1) == [body], topic
            cursors[topic] = reader.cursor

    write("first")
    check("first")
    for node in nodes:
        write(node.name)
        node.process.popen.terminate()
        node.process.succeed()
        node.start()
        wait_for_mesh(nodes)
        check(node.name)
    write("power")
    for node in nodes:
        node.process.popen.kill()
    for node in nodes:
        node.process.wait()
        node.start()
    wait_for_mesh(nodes)
    check("power")
    write("kill")
    nodes[2].process.kill()
    check("kill")


def test_an_edge_serves_only_its_local_topics(lab: Lab) -> None:
    hub = LocalNode(lab, "hub", "--topic=shared=keep=5")
    edge = LocalNode(lab, "edge", *RULES, f"--uplink={hub.address}", "--local=log")
    until("the uplink", lambda: '"online"' in edge.http("/api/v1/edges"))
    for topic in ["log", "shared"]:
        publish(edge, topic, "1", "2")
    assert Reader(edge, "log").read(2) == Reader(hub, "shared").read(2) == ["1", "2"]
    error = Reader(edge, "shared").error()
    assert error.startswith("bad_request") and "hub" in error


def test_a_reader_needs_the_right_to_subscribe(lab: Lab) -> None:
    (lab.folder / "clients").mkdir()
    for name in ["mesh", "clients/viewer"]:
        lab.run("key", name)
    flags = ["--key=mesh.key_secret", "--clients=clients", "--client=viewer:subscribe=log"]
    node = LocalNode(lab, "a", *RULES, *flags)
    public, secret = zmq.auth.load_certificate(lab.folder / "clients/viewer.key_secret")
    assert secret
    for kind in [zmq.REQ, zmq.DEALER]:
        socket: zmq.Socket[bytes] = zmq.Context.instance().socket(kind)
        with socket:
            socket.curve_serverkey = zmq.auth.load_certificate(lab.folder / "mesh.key")[0]
            socket.curve_publickey, socket.curve_secretkey = public, secret
            socket.rcvtimeo, socket.linger = TIMEOUT * 1000, 0
            socket.connect(f"tcp://{node.address}")
            socket.send_multipart([b"$zmesh.read", b"r", b"last", b""])
            verb, code, _, id = socket.recv_multipart()
            assert [verb, code, id] == [b"$zmesh.error", b"denied", b"r"]
            socket.send_multipart([b"$zmesh.read", b"r", b"log", b""])
            assert socket.recv_multipart()[:3] == [b"$zmesh.messages", b"r", b"ok"]
