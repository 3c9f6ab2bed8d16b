"""The commands and pyzmq sockets with which the tests and trials of edges use their nodes."""

import argparse
import json
import os
import time
from collections.abc import Callable
from typing import Any

import lab
import zmq

TIMEOUT = 90


def until[T](condition: Callable[[], T | None], pause: float = 0.2) -> T:
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(pause)
    return result


class Socket:
    """Spaces separate the frames of its messages."""

    def __init__(self, socket: zmq.Socket) -> None:
        self.raw = socket

    def send(self, message: str) -> None:
        self.raw.send_multipart(message.encode().split(b" "))

    def receive(self) -> str:
        assert self.raw.poll(TIMEOUT * 1000), "nothing has arrived"
        return b" ".join(self.raw.recv_multipart()).decode()

    def ask(self, message: str) -> str:
        self.send(message)
        return self.receive()

    def reaches(self, other: Socket, message: str) -> bool:
        self.send(message)
        return bool(other.raw.poll(100))

    def bind(self) -> str:
        self.raw.bind("tcp://127.0.0.1:0")
        return self.raw.getsockopt_string(zmq.LAST_ENDPOINT)

    def finish(self) -> str:
        task, body = self.receive().split(" ", 1)
        self.send(f"$zmesh.done {task}")
        return body


class Lab(lab.Lab):
    """A lab that also closes its sockets."""

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__(options)
        self.context = zmq.Context()

    def close(self, keeps_logs: bool) -> None:
        super().close(keeps_logs)
        self.context.destroy(0)

    def output(self, *arguments: str) -> str:
        """Runs a command of zmesh that may fail."""
        process = self.start(arguments[0], [self.zmesh, *arguments])
        process.end_input()
        process.popen.wait(TIMEOUT)
        process.wait()
        if errors := process.errors():
            print(errors)
        return "\n".join(process.lines)

    def mesh(self, name: str, count: int, *flags: str, **options: Any) -> list[Node]:
        nodes: list[Node] = []
        for number in range(count):
            own = [it.replace("NAME", f"{name}{number}") for it in flags]
            seeds = [f"--seed={it.gossip}" for it in nodes]
            nodes.append(Node(self, f"{name}{number}", *own, *seeds, **options))
        return nodes


class Node(lab.LocalNode):
    lab: Lab

    def run(self, *command: str) -> str:
        key = [it for it in self._command if it.startswith("--key=")]
        return self.lab.output(*command, f"--node={self.address}", *key)

    def edges(self) -> dict[str, Any]:
        return json.loads(self.run("edges", "--json"))

    def uplink(self) -> dict[str, Any]:
        return self.edges()["uplink"]

    def wait(self, state: str) -> None:
        until(lambda: self.uplink()["state"] == state)

    def socket(self, kind: int = zmq.DEALER, user: str = "") -> Socket:
        socket = self.lab.context.socket(kind)
        socket.linger, socket.hwm = 0, 0
        if user:
            socket.plain_username, socket.plain_password = user.encode(), b"-"
        socket.connect(f"tcp://{self.address}")
        return Socket(socket)

    def subscriber(self, *prefixes: str) -> Socket:
        socket = self.socket(zmq.SUB)
        for it in ["$zmesh.ready", *prefixes]:
            socket.raw.subscribe(it)
        until(lambda: socket.receive().startswith("$zmesh.ready"), 0)
        return socket

    def values(self, prefix: str) -> list[str]:
        """The last entry is the end or the error."""
        socket = self.socket()
        found = [socket.ask(f"$zmesh.get {prefix}")]
        while found[-1].startswith("$zmesh.value"):
            found.append(socket.receive())
        return [*sorted(it.split(" ", 1)[1] for it in found[:-1]), found[-1]]


def uplink(hub: list[Node]) -> str:
    return "--uplink=" + ",".join(it.address for it in hub)


def reach(publisher: Socket, subscriber: Socket, topic: str) -> None:
    """Publishes until a subscription has reached the publisher's side."""
    until(lambda: publisher.reaches(subscriber, f"{topic} probe"), 0)
    publisher.send(f"{topic} end")
    until(lambda: subscriber.receive() == f"{topic} end", 0)


def check_patterns(here: Node, there: Node) -> None:
    """Each pattern works from one node to another. The hub must keep the topics `v`."""
    name, dealer = f"{here.name}.{there.name}", here.socket()
    publisher, subscriber = here.socket(zmq.PUB), there.subscriber(f"t{name}")
    reach(publisher, subscriber, f"t{name}")
    member = there.socket()
    assert member.ask(f"$zmesh.subscribe t{name} g 100").startswith("$zmesh.subscribed")
    messages = [f"t{name} {number}" for number in range(20)]
    for message in messages:
        publisher.send(message)
    assert [subscriber.receive() for _ in messages] == messages
    assert [member.finish() for _ in messages] == messages

    assert dealer.ask(f"$zmesh.publish 1 v{name} 1").startswith("$zmesh.published")
    until(lambda: there.values(f"v{name}")[:-1] == [f"v{name} 1"])

    worker = there.socket(zmq.REP, f"serve:{name}")
    until(lambda: dealer.ask(f"mmi.service {name}") == "200")
    dealer.send(f"{name} question")
    worker.send(worker.receive().upper())
    assert dealer.receive() == "QUESTION"

    body = os.urandom(50_000).hex()
    assert dealer.ask(f"$zmesh.push 2 {name} {body}") == "$zmesh.pushed 2"
    assert there.socket(zmq.PULL, f"work:{name}").receive() == body
