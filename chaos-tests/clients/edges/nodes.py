"""Real nodes and pyzmq sockets, for the tests and trials of edges. TEST_ZMESH is the program."""

import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import IO, Any, TypeVar

import zmq

ZMESH = os.environ.get("TEST_ZMESH", "zmesh")
TIMEOUT = 90

T = TypeVar("T")


def until(condition: Callable[[], T | None], pause: float = 0.2) -> T:
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(pause)
    return result


def output(process: subprocess.Popen) -> IO[str]:
    pipe = process.stdout or process.stderr
    assert pipe
    return pipe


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

    def reaches(self, other: "Socket", message: str) -> bool:
        self.send(message)
        return bool(other.raw.poll(100))

    def bind(self) -> str:
        self.raw.bind("tcp://127.0.0.1:0")
        return self.raw.getsockopt_string(zmq.LAST_ENDPOINT)

    def finish(self) -> str:
        task, body = self.receive().split(" ", 1)
        self.send(f"$zmesh.done {task}")
        return body


class Lab(ExitStack):
    """Ends all processes and sockets that it has started."""

    def __init__(self) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.context = zmq.Context()
        self.callback(self.context.destroy, 0)

    def start(self, *command: str, **options: Any) -> subprocess.Popen:
        process = subprocess.Popen(command, cwd=self.folder, text=True, **options)
        self.enter_context(process)
        self.callback(process.kill)
        return process

    def run(self, *arguments: str) -> str:
        return self.start(ZMESH, *arguments, stdout=subprocess.PIPE).communicate()[0]

    def mesh(self, name: str, count: int, *flags: str, **options: Any) -> list["Node"]:
        nodes: list[Node] = []
        for number in range(count):
            own = [it.replace("NAME", f"{name}{number}") for it in flags]
            seeds = [f"--seed={it.gossip}" for it in nodes]
            nodes.append(Node(self, f"{name}{number}", *own, *seeds, **options))
        return nodes


class Node:
    def __init__(
        self, lab: Lab, name: str, *flags: str, program: Sequence[str] = (ZMESH,), log: str = "warn"
    ) -> None:
        self.lab, self.name = lab, name
        self.command = [*program, "node", f"--name={name}", "--port=0", f"--log={log}", *flags]
        self.key = [it for it in flags if it.startswith("--key=")]
        self.start()

    def start(self) -> None:
        self.process = self.lab.start(*self.command, stdout=subprocess.PIPE)
        ready = dict(it.split("=") for it in output(self.process).readline().split()[1:])
        self.address, self.gossip = ready["client"], ready["gossip"]
        self.link = ready["link"]

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)
        # On a busy machine, threads keep running until one of them handles the signal.
        os.waitpid(self.process.pid, os.WUNTRACED)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def run(self, *command: str) -> str:
        return self.lab.run(*command, f"--node={self.address}", *self.key)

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
