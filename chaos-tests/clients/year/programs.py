"""What programs write between two restarts, and how they find out whether all of it is there."""

import itertools
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager

import lab
import zmq

STATES, TASKS, REMINDERS = 100, 200, 1000
SCAN_BYTES = 2_000_000
YEAR_MS = b"31536000000"
# So many writes wait for their acks at a time.
WINDOW = 2000
# A write is given up after so many errors.
ATTEMPTS = 10

Frames = list[bytes]


@contextmanager
def _dealer(node: lab.Node) -> Iterator[zmq.Socket[bytes]]:
    socket: zmq.Socket[bytes] = zmq.Context.instance().socket(zmq.DEALER)
    with socket:
        socket.linger = socket.sndhwm = socket.rcvhwm = 0
        socket.rcvtimeo = lab.TIMEOUT * 1000
        socket.connect(f"tcp://{node.address}")
        yield socket


class Programs:
    def __init__(self, node: lab.Node, followers: int) -> None:
        self._numbers = itertools.count()
        self._states: dict[bytes, bytes] = {}
        self._tasks: set[bytes] = set()
        self._scan: bytes | None = None
        self._cursors = [it[3] for it in self._follow(node, [b"now"] * followers)]
        self._send(node, [[b"$zmesh.push-later", b"reminders", YEAR_MS, b"x"]] * REMINDERS)

    def write(self, node: lab.Node, sessions: int) -> None:
        topics = [b"session.%d" % next(self._numbers) for _ in range(sessions)]
        self._send(node, [[b"$zmesh.publish", it, b"open"] for it in topics])
        self._tasks = {b"%d" % next(self._numbers) for _ in range(TASKS)}
        self._send(node, [[b"$zmesh.push", b"jobs", it] for it in self._tasks])
        self._scan = os.urandom(SCAN_BYTES)
        self._send(node, [[b"$zmesh.publish", b"scan", self._scan]])
        self.overwrite(node, STATES, lambda: None)

    def overwrite(self, node: lab.Node, writes: int, between: Callable[[], None]) -> None:
        """A state gets one value many times in a row, so the order of resends does not matter."""
        for first in range(0, writes, 10 * WINDOW):
            self._states = {b"state.%d" % it: b"%d" % next(self._numbers) for it in range(STATES)}
            states = [[b"$zmesh.publish", *it] for it in self._states.items()]
            self._send(node, states * (min(writes - first, 10 * WINDOW) // STATES))
            between()

    def verify(self, node: lab.Node) -> None:
        with _dealer(node) as socket:
            socket.send_multipart([b"$zmesh.get", b"state."])
            values = {}
            while (answer := socket.recv_multipart())[0] == b"$zmesh.value":
                values[answer[1]] = answer[2]
            assert answer[0] == b"$zmesh.end" and values == self._states, (answer, values)
        self._finish_tasks(node)
        assert node.find("queues", "reminders")["delayed"] == REMINDERS
        if self._scan is not None:
            self._read_scan(node)

    def _finish_tasks(self, node: lab.Node) -> None:
        with _dealer(node) as socket:
            socket.send_multipart([b"$zmesh.work", b"jobs", b"50"])
            while self._tasks:
                assert socket.poll(lab.TIMEOUT * 1000), f"{len(self._tasks)} acked tasks are lost"
                id, *_, body = socket.recv_multipart()
                self._tasks.discard(body)
                socket.send_multipart([b"$zmesh.done", id])
            lab.until("an empty queue", lambda: not node.find("queues", "jobs").get("given"))

    def _read_scan(self, node: lab.Node) -> None:
        for index, answer in enumerate(self._follow(node, self._cursors)):
            assert answer[2] == b"ok", f"a follower has got {answer[:3]}"
            assert answer[7:] == [self._scan], "a follower has not got exactly the last message"
            self._cursors[index] = answer[3]
        self._scan = None

    def _follow(self, node: lab.Node, cursors: Sequence[bytes]) -> Iterator[Frames]:
        with ExitStack() as stack:
            sockets = [stack.enter_context(_dealer(node)) for _ in cursors]
            for socket, cursor in zip(sockets, cursors, strict=True):
                socket.send_multipart([b"$zmesh.read", b"id", b"scan", cursor])
            for socket in sockets:
                answer = socket.recv_multipart()
                assert answer[0] == b"$zmesh.messages", answer
                yield answer

    def _send(self, node: lab.Node, writes: Sequence[Frames]) -> None:
        """Sends each write with an id, and again after an error, until it is acked."""
        with _dealer(node) as socket:
            for first in range(0, len(writes), WINDOW):
                unacked = {b"%d" % next(self._numbers): it for it in writes[first : first + WINDOW]}
                for _ in range(ATTEMPTS):
                    for id, (verb, *rest) in unacked.items():
                        socket.send_multipart([verb, id, *rest])
                    answers = [socket.recv_multipart() for _ in unacked]
                    errors = [it for it in answers if it[0] == b"$zmesh.error"]
                    unacked = {it[-1]: unacked[it[-1]] for it in errors}
                assert not errors, errors[0]
