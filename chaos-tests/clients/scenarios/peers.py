"""The other side of a scenario: a plain socket, and a proxy that holds a node's bytes back."""

import itertools
import socket
import threading
import uuid
from contextlib import suppress

import zmq
from lab import PORT, TIMEOUT, Node, until


class Peer:
    """A DEALER socket. It behaves in the same way for all clients."""

    def __init__(self, node: Node, kind: int = zmq.DEALER) -> None:
        self.socket: zmq.Socket[bytes] = zmq.Context.instance().socket(kind)
        for option in [zmq.LINGER, zmq.SNDHWM, zmq.RCVHWM]:
            self.socket.set(option, 0)
        self.socket.connect(f"tcp://{node.address}")

    def send(self, *frames: str) -> None:
        self.socket.send_multipart([it.encode() for it in frames])

    def receive(self) -> list[str]:
        assert self.socket.poll(TIMEOUT * 1000), "nothing has arrived at the plain socket"
        return [it.decode().strip() for it in self.socket.recv_multipart()]

    def push(self, queue: str, body: str) -> None:
        self._send_acked("$zmesh.push", queue, body)

    def publish(self, topic: str, body: str) -> int:
        """Returns the number of receivers."""
        return int(self._send_acked("$zmesh.publish", topic, body)[2])

    def _send_acked(self, verb: str, name: str, body: str) -> list[str]:
        """Resends after `busy`, which a value gets if a loaded machine has paused the node."""
        id = uuid.uuid4().hex

        def attempt() -> list[str] | None:
            self.send(verb, id, name, body)
            answer = self.receive()
            return None if answer[:2] == ["$zmesh.error", "busy"] else answer

        answer = until(f"an ack for {name}", attempt)
        assert answer[0] != "$zmesh.error", answer
        return answer

    def call(self, service: str, body: str) -> list[str]:
        """Returns the reply, or the frames of an error."""
        self.send(service, body)
        return self.receive()

    def take(self, queue: str, count: int) -> list[str]:
        """Does this number of tasks, and returns their bodies."""
        self.send("$zmesh.work", queue, "10")
        bodies = []
        for _ in range(count):
            id, *_, body = self.receive()
            self.send("$zmesh.done", id)
            bodies.append(body)
        return bodies

    def subscribe(self, prefix: str) -> None:
        for it in ["$zmesh.ready", prefix]:
            self.socket.subscribe(it)
        while self.receive() != ["$zmesh.ready", prefix]:
            pass

    def bodies(self, count: int) -> list[str]:
        messages = (it for it in iter(self.receive, None) if not it[0].startswith("$zmesh."))
        return [it[-1] for it in itertools.islice(messages, count)]


class Proxy:
    def __init__(self, host: str, node: Node) -> None:
        self.address, self._node = f"{host}:{PORT}", node
        # What the clients have sent, and what the node has sent while nothing flows.
        self.sent, self.held = b"", b""
        self.flows = threading.Event()
        self.flows.set()
        # The bytes that may pass while nothing flows, and those that have passed.
        self.allowed, self._passed = 0, 0
        self._listener = socket.create_server((host, PORT))
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            client, node = self._listener.accept()[0], socket.socket()
            node.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
            node.connect((self._node.host, PORT))
            for arguments in [(client, node, True), (node, client, False)]:
                threading.Thread(target=self._copy, args=arguments, daemon=True).start()

    def _copy(self, source: socket.socket, target: socket.socket, is_from_client: bool) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                if is_from_client:
                    self.sent += data
                elif not self.flows.is_set():
                    data = self._hold(source, data)
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def _hold(self, node: socket.socket, data: bytes) -> bytes:
        """Reads only a little, so that the node soon finds its client slow."""
        while self._passed >= self.allowed and not self.flows.wait(0.02):
            with suppress(BlockingIOError):
                data += node.recv(1 << 16, socket.MSG_DONTWAIT) if len(data) < 1 << 16 else b""
            self.held = data
        self._passed += len(data)
        return data
