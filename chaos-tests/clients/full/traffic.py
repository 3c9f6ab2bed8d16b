"""Small acked operations that go on beside everything else."""

import itertools
import math
import threading
import time
from dataclasses import dataclass

import lab
import zmq

BACKLOG = "backlog"
# With this many, each node very likely owns one.
SMALL_QUEUES = [f"small.{it}" for it in range(12)]
SMALL_TOPICS = "state.small."
PAUSE_SECONDS = 0.1


def connect(node: lab.Node, kind: int, routing_id: bytes = b"") -> zmq.Socket[bytes]:
    socket: zmq.Socket[bytes] = zmq.Context.instance().socket(kind)
    socket.linger, socket.rcvhwm = 0, 0
    socket.sndtimeo = socket.rcvtimeo = lab.TIMEOUT * 1000
    if routing_id:
        socket.routing_id, socket.sndhwm = routing_id, 0
    socket.connect(f"tcp://{node.address}")
    return socket


@dataclass
class Operation:
    number: int
    name: str
    sent: float
    # Tasks keep their order within a connection. A resent task has none.
    connection: int | None
    acked: float = math.inf

    def body(self) -> str:
        return f"small-{self.number}"

    def is_task(self) -> bool:
        return not self.name.startswith(SMALL_TOPICS)


class Traffic:
    """Sends at a fixed rate, whether acks arrive or not. No value overwrites another one."""

    def __init__(self) -> None:
        self.operations: list[Operation] = []
        self._sockets: list[zmq.Socket[bytes]] = []
        self._connection = 0
        self._stops = threading.Event()
        self._thread: threading.Thread | None = None

    def use(self, node: lab.Node) -> None:
        """Continues at this node, and resends what has no ack."""
        self.stop()
        self._stops.clear()
        self._connection += 1
        self._thread = threading.Thread(target=self._run, args=[node], daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stops.set()
        if self._thread:
            self._thread.join()

    def unacked(self, sent_before: float = math.inf) -> list[Operation]:
        return [it for it in self.operations if it.acked == math.inf and it.sent < sent_before]

    def _run(self, node: lab.Node) -> None:
        # As the manual advises, a queue that can fill up has a socket of its own.
        self._sockets = [connect(node, zmq.DEALER, it) for it in (b"small", b"backlog")]
        poller, failed, queues = zmq.Poller(), self.unacked(), itertools.cycle(SMALL_QUEUES)
        for socket in self._sockets:
            poller.register(socket, zmq.POLLIN)
        while not self._stops.is_set():
            for it in failed:
                it.connection = None
                self._send(it)
            for name in (f"{SMALL_TOPICS}{len(self.operations)}", next(queues), BACKLOG):
                it = Operation(len(self.operations), name, time.time(), self._connection)
                self.operations.append(it)
                self._send(it)
            failed = self._receive(poller)
        for socket in self._sockets:
            socket.close()

    def _send(self, it: Operation) -> None:
        verb = "$zmesh.push" if it.is_task() else "$zmesh.publish"
        frames = [frame.encode() for frame in (verb, str(it.number), it.name, it.body())]
        self._sockets[it.name == BACKLOG].send_multipart(frames)

    def _receive(self, poller: zmq.Poller) -> list[Operation]:
        """Records the acks of one pause, and returns the operations that got an error."""
        failed, end = [], time.monotonic() + PAUSE_SECONDS
        while (left := end - time.monotonic()) > 0:
            for socket, _ in poller.poll(math.ceil(left * 1000)):
                verb, *frames = socket.recv_multipart()
                if verb in (b"$zmesh.pushed", b"$zmesh.published"):
                    it = self.operations[int(frames[0])]
                    it.acked = min(it.acked, time.time())
                else:
                    failed.append(self.operations[int(frames[2])])
        return failed
