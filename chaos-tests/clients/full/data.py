"""Fills a mesh, and verifies in the end that it has everything."""

import base64
import random
from collections.abc import Iterator, Sequence
from contextlib import suppress

import lab
import zmq

from .traffic import BACKLOG, SMALL_QUEUES, Operation, connect

VALUE_BYTES = 100
DIGITS = 8
TOMORROW_MS = b"86400000"
# Bodies are slices of this text, so that links cannot compress them.
NOISE = base64.b64encode(random.Random(0).randbytes(3 << 20))
# So many commands or tasks are in flight at a time.
WINDOW = 1000


def body(number: int, size: int) -> bytes:
    start = number * size % (len(NOISE) - size)
    return b"%0*d" % (DIGITS, number) + NOISE[start : start + size - DIGITS]


class Data:
    """One long queue, last values, and queues with one task that is due tomorrow."""

    def __init__(self, tasks: int, task_bytes: int, values: int, queues: int) -> None:
        self.tasks, self.task_bytes, self.values, self.queues = tasks, task_bytes, values, queues
        self._reminders: dict[bytes, bytes] = {}

    def push_reminders(self, node: lab.Node) -> None:
        queues = (b"customer.%d" % it for it in range(self.queues))
        pushes = [[b"$zmesh.push-tracked", it, b"", it, TOMORROW_MS, b"remind"] for it in queues]
        for answer in _ask(node, pushes):
            assert answer[0] == b"$zmesh.pushed", f"a push has failed: {answer}"
            self._reminders[answer[1]] = answer[-1]

    def push_backlog(self, pusher: zmq.Socket[bytes]) -> None:
        for number in range(self.tasks):
            pusher.send(BACKLOG.encode(), zmq.SNDMORE)
            pusher.send(body(number, self.task_bytes))

    def publish_values(self, publisher: zmq.Socket[bytes]) -> None:
        publisher.setsockopt(zmq.XPUB_NODROP, 1)
        publisher.recv()
        for number in range(self.values):
            publisher.send(b"state.%d" % number, zmq.SNDMORE)
            publisher.send(body(number, VALUE_BYTES))

    def verify(self, node: lab.Node, acked: Sequence[Operation]) -> Iterator[str]:
        """Yields what is wrong. It takes all tasks out of the mesh."""
        yield from self._verify_values(node, [it for it in acked if not it.is_task()])
        cancels = [[b"$zmesh.cancel", queue, queue, id] for queue, id in self._reminders.items()]
        if lost := [it for it in _ask(node, cancels) if it[-1] not in (b"cancelled", b"removed")]:
            yield f"{len(lost)} queues have lost their delayed task, such as {lost[0]}"
        for queue in (*SMALL_QUEUES, BACKLOG):
            small = [it for it in acked if it.name == queue]
            worker = Worker(self.tasks if queue == BACKLOG else 0, self.task_bytes, small)
            yield from (f"{queue}: {it}" for it in worker.verify(node, queue))

    def _verify_values(self, node: lab.Node, acked: Sequence[Operation]) -> Iterator[str]:
        found = {}
        with connect(node, zmq.DEALER) as reader:
            reader.send_multipart([b"$zmesh.get", b"state."])
            while (verb := reader.recv()) == b"$zmesh.value":
                topic = reader.recv()
                found[topic] = reader.recv()
            if verb != b"$zmesh.end":
                yield f"the get has failed: {reader.recv_multipart()}"
        numbers = range(self.values)
        lost = [str(it) for it in numbers if found.get(b"state.%d" % it) != body(it, VALUE_BYTES)]
        lost += [it.name for it in acked if found.get(it.name.encode()) != it.body().encode()]
        if lost:
            yield f"{len(lost)} values are lost or changed, such as {lost[:3]}"


class Worker:
    """Expects each task of a queue, and the first deliveries in each pusher's order."""

    def __init__(self, tasks: int, task_bytes: int, small: Sequence[Operation]) -> None:
        self._task_bytes = task_bytes
        self._large, self._small = set(range(tasks)), {it.body().encode(): it for it in small}
        self._latest: dict[int, int] = {}
        self._late: list[str] = []

    def verify(self, node: lab.Node, queue: str) -> Iterator[str]:
        with connect(node, zmq.DEALER) as worker, suppress(zmq.Again):
            worker.send_multipart([b"$zmesh.work", queue.encode(), b"%d" % WINDOW])
            while self._large or self._small:
                id = worker.recv()
                assert not id.startswith(b"$zmesh."), f"{queue}: {worker.recv_multipart()}"
                self._receive(worker.recv())
                worker.send(b"$zmesh.done", zmq.SNDMORE)
                worker.send(id)
        if lost := [*self._large, *self._small]:
            yield f"{len(lost)} tasks are lost or changed, such as {lost[:3]}"
        if self._late:
            yield f"{len(self._late)} tasks are out of order, such as {self._late[:3]}"

    def _receive(self, task: bytes) -> None:
        if task[:DIGITS].isdigit():
            number = int(task[:DIGITS])
            if number in self._large and task == body(number, self._task_bytes):
                self._large.remove(number)
                self._check_order(0, number)
        elif (small := self._small.pop(task, None)) and small.connection:
            self._check_order(small.connection, small.number)

    def _check_order(self, connection: int, number: int) -> None:
        if number < (latest := self._latest.get(connection, 0)):
            self._late.append(f"{number} after {latest} of connection {connection}")
        self._latest[connection] = max(number, latest)


def _ask(node: lab.Node, commands: Sequence[list[bytes]]) -> Iterator[list[bytes]]:
    with connect(node, zmq.DEALER) as socket:
        for start in range(0, len(commands), WINDOW):
            for command in (some := commands[start : start + WINDOW]):
                socket.send_multipart(command)
            yield from (socket.recv_multipart() for _ in some)
