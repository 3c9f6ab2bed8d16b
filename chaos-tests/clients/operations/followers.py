"""A follower on each library. All must get each message of a journal once, and no gap."""

import threading
from collections.abc import Sequence

from lab import Lab, Node, until
from scenarios.clients import Library, Operation, Pyzmesh
from scenarios.stage import CLIENTS, numbers

TOPIC = "journal"
RULE = {"prefix": TOPIC, "keep": 10_000}
# So many messages are published while the followers are stopped.
MISSED = 3


class Writer:
    """Publishes the numbers from `count` on, each after the ack of the one before."""

    def __init__(self, client: Library, count: int, pause_seconds: float) -> None:
        self.count, self._client, self._pause_seconds = count, client, pause_seconds
        self._stopping, self._has_finished = threading.Event(), False
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def _write(self) -> None:
        while not self._stopping.wait(self._pause_seconds):
            self._client.do("publish", TOPIC, body=self.count)
            self.count += 1
        self._has_finished = True

    def stop(self) -> int:
        """Returns the length of the journal."""
        self._stopping.set()
        self._thread.join()
        assert self._has_finished, f"message {self.count} of the journal has got no ack"
        self._client.kill()
        return self.count


class Follower:
    """The successive processes of one library."""

    def __init__(self, name: str, library: type[Library]) -> None:
        self._name, self._library = f"{name}-follower", library
        self._cursor, self._count = "", 0
        self._running: tuple[Library, Operation] | None = None

    def start(self, lab: Lab, variables: dict[str, str]) -> None:
        client = self._library(lab, self._name, variables)
        self._running = client, client.start("follow", TOPIC, after=self._cursor)

    def stop_after(self, total: int) -> None:
        """Checks the journal up to this length, and saves the last cursor."""
        assert self._running
        client, operation = self._running
        found, expected = operation.followed(total - self._count), numbers(total)[self._count :]
        wrong = [it for it in zip(found, [*expected, "nothing"], strict=False) if it[0] != it[1]]
        assert not wrong, f"{self._name} has got {wrong[0][0]} instead of {wrong[0][1]}"
        self._cursor, self._count = operation.texts("entry")[-1].split()[0], total
        client.kill()


class Followers:
    def __init__(self, lab: Lab, pause_seconds: float) -> None:
        self._lab, self._pause_seconds = lab, pause_seconds
        self._all = [Follower(name, it) for name, it in CLIENTS.items() if issubclass(it, Library)]
        self._writer: Writer | None = None
        self._total = self._starts = 0

    def restart(self, nodes: Sequence[Node], key: str) -> None:
        """Starts new processes with the saved cursors, after they have missed some messages."""
        self.stop()
        addresses = ",".join(it.address for it in nodes)
        variables = {"ZMESH_NODE": addresses, "ZMESH_SERVER_KEY": f"{key}.key"}
        client = Pyzmesh(self._lab, "journal-writer", variables)
        self._writer = writer = Writer(client, self._total, self._pause_seconds)
        until("messages in the journal", lambda: writer.count >= self._total + MISSED)
        for it in self._all:
            it.start(self._lab, variables)
        self._starts += 1

    def stop(self) -> None:
        if writer := self._writer:
            self._total, self._writer = writer.stop(), None
            for it in self._all:
                it.stop_after(self._total)

    def __str__(self) -> str:
        return (
            f"{len(self._all)} followers, each started {self._starts} times, "
            f"got {self._total} messages once and without a gap"
        )
