"""Sends tasks, values and group messages both ways over an uplink, and finds the acked ones."""

import itertools
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

from .stage import TIMEOUT, Node, Socket, until

PAUSE = 0.5

# The first letter of each id, queue and topic: a task, a value, or a message for a group.
KINDS = {"t": "push", "v": "publish", "g": "publish"}


class Direction:
    """A sender at each node of one side, and a worker and a consumer at each of the other."""

    def __init__(self, name: str, sources: list[Node], targets: list[Node]) -> None:
        self.name, self.target = name, targets[0]
        self.senders = [it.socket() for it in sources]
        commands = [f"$zmesh.work t{name} 50", f"$zmesh.subscribe g{name} group 50"]
        self.receivers = [(it.socket(), command) for it in targets for command in commands]
        self.numbers = itertools.count()
        self.bodies: dict[str, str] = {}
        self.acked: set[str] = set()
        self.received: set[str] = set()

    def send(self, kinds: str = "tvg", padding: str = "") -> set[str]:
        number = next(self.numbers)
        ids = {f"{kind}{self.name}{number}." for kind in kinds}
        for it in ids:
            name = it if it[0] == "v" else it[0] + self.name
            self.bodies[it] = body = it + padding
            sender = self.senders[number % len(self.senders)]
            sender.send(f"$zmesh.{KINDS[it[0]]} {it} {name} {body}")
        return ids

    def receive(self) -> None:
        for sender in self.senders:
            for frames in arrived(sender):
                if frames[0] in ["$zmesh.pushed", "$zmesh.published"]:
                    self.acked.add(frames[1])
        for receiver, registration in self.receivers:
            # Its node may have restarted.
            receiver.send(registration)
            for frames in arrived(receiver):
                if not frames[0].startswith("$zmesh."):
                    self.received.add(frames[-1])
                    receiver.send(f"$zmesh.done {frames[0]}")

    def wait_for_group(self) -> None:
        """An edge stores messages only for the groups that it has heard of."""
        while not self.received:
            assert len(self.bodies) < TIMEOUT / PAUSE, "the group gets nothing"
            self.send("g")
            time.sleep(PAUSE)
            self.receive()
        self.bodies.clear()

    def missing(self, awaited: set[str]) -> list[str]:
        self.receive()
        self.received.update(it.split()[1] for it in self.target.values(f"v{self.name}")[:-1])
        due = self.acked & self.bodies.keys() | awaited
        return sorted(
            it for it in due if it not in self.acked or self.bodies[it] not in self.received
        )

    def check(self, size: int = 0) -> None:
        """All acked items arrive, and so do new ones. The new task and message have this size."""
        awaited = self.send("v") | self.send("tg", os.urandom(size // 2).hex())
        with suppress(AssertionError):
            until(lambda: not self.missing(awaited), PAUSE)
            return
        raise AssertionError(f"unacked, late or lost: {self.missing(awaited)}")


def arrived(socket: Socket) -> Iterator[list[str]]:
    while socket.raw.poll(0):
        yield socket.receive().split(" ")


class Traffic:
    def __init__(self, edge: Node, hub: list[Node]) -> None:
        self.directions = [Direction("up", [edge], hub), Direction("down", hub, [edge])]
        for it in self.directions:
            it.wait_for_group()

    def acked(self) -> int:
        return sum(len(it.acked & it.bodies.keys()) for it in self.directions)

    def check(self, size: int = 0) -> None:
        for it in self.directions:
            it.check(size)

    @contextmanager
    def flowing(self) -> Iterator[None]:
        """Sends during a fault, and then checks that nothing is lost."""
        ended = threading.Event()

        def flow() -> None:
            while not ended.is_set():
                for it in self.directions:
                    it.send()
                    it.receive()
                ended.wait(PAUSE)

        with ThreadPoolExecutor() as pool:
            sending = pool.submit(flow)
            try:
                yield
            finally:
                ended.set()
            sending.result()
        self.check()
