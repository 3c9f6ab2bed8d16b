"""What a scene works with: its nodes, and the programs of their users."""

import json
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import lab
import zmq
from scenarios.peers import Peer

from .machines import Node

# A start is what takes a node's processor time. Too many at once would starve the other scenes.
_starts = threading.Semaphore(2)


def eventually[T](attempt: Callable[[], T], extra_seconds: int = 0) -> T:
    """Repeats it until its assertions hold. It pauses long, because many scenes wait at a time."""
    deadline, pause = time.monotonic() + lab.TIMEOUT + extra_seconds, 0.2
    while True:
        try:
            return attempt()
        except AssertionError, OSError:
            if time.monotonic() > deadline:
                raise
        time.sleep(pause := min(1.5 * pause, 2))


class Stage:
    """One mesh, or a hub and its edge. `scraped` are the nodes that Prometheus knows."""

    def __init__(self, laboratory: lab.Lab, title: str) -> None:
        self.lab, self.title = laboratory, title
        self.scraped: list[Node] = []
        self._cleanup = ExitStack()

    def node(self, letter: str, remote: bool = False, disk: bool = False, **settings: Any) -> Node:
        """A node that does not run yet."""
        node = Node(self.lab, f"{self.title}-{letter}", {"cluster": self.title}, remote)
        node.change(**settings)
        if "key" in settings:
            node.password = self.lab.run("key", "--http-password", "mesh.key_secret")
        if disk:
            node.mount_disk()
        self._cleanup.callback(node.remove)
        return node

    def mesh(self, size: int, **options: Any) -> list[Node]:
        """Starts nodes that have each other as seeds."""
        nodes = [self.node(letter, **options) for letter in "abcd"[:size]]
        with _starts:
            for node in nodes:
                node.change(seed=[it.gossip for it in nodes if it is not node])
                node.start()
            lab.wait_for_mesh(nodes)
        self.scraped = list(nodes)
        return nodes

    def single(self, **options: Any) -> Node:
        return self.mesh(1, **options)[0]

    def start(self, node: Node, *arguments: str) -> lab.Process:
        """Starts a command for this node."""
        command = [self.lab.zmesh, *arguments, f"--node={node.address}"]
        key = ["--key=mesh.key_secret"] if node.password else []
        process = self.lab.start(f"{self.title}-{arguments[0]}", [*command, *key])
        self._cleanup.callback(process.popen.kill)
        return process

    def run(self, node: Node, *arguments: str) -> str:
        process = self.start(node, *arguments)
        process.succeed()
        return "\n".join(process.lines)

    def peer(self, node: Node, kind: int = zmq.DEALER) -> Peer:
        peer = Peer(node, kind)
        self._cleanup.callback(peer.socket.close)
        return peer

    def socket(self, kind: int, **options: int | bytes) -> zmq.Socket[bytes]:
        socket: zmq.Socket[bytes] = zmq.Context.instance().socket(kind)
        for name, value in {"linger": 0, **options}.items():
            setattr(socket, name, value)
        self._cleanup.callback(socket.close)
        return socket

    @contextmanager
    def repeating(self, action: Callable[[], object]) -> Iterator[None]:
        """Does it four times a second, as a program of the user would."""
        stop = threading.Event()
        errors: list[Exception] = []

        def repeat() -> None:
            try:
                while not stop.wait(0.25):
                    action()
            except Exception as error:
                errors.append(error)

        thread = threading.Thread(target=repeat, daemon=True)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()
        assert not errors, errors

    def close(self) -> None:
        self._cleanup.close()


def result(process: lab.Process) -> tuple[int, Any]:
    """The exit code and the JSON of a command."""
    code = process.wait()
    assert process.lines, process.errors()
    return code, json.loads("\n".join(process.lines))
