"""A node that a test plays by hand, to fix the order of events."""

import zmq
from conftest import TIMEOUT

Frames = list[bytes]
# Workers repeat these.
PERIODIC = {b"working", b"work", b"serve", b"subscribe"}
STOPS = "this node is about to stop"


class FakeNode:
    """Answers the first message of each connection with `state`. Verbs lack their `$zmesh.`."""

    def __init__(self, state: str = "ready", features: str = "") -> None:
        self.state, self.client = state, b""
        self._socket = zmq.Context.instance().socket(zmq.ROUTER)
        self._socket.rcvtimeo, self._socket.linger = TIMEOUT * 1000, 1000
        self._socket.router_handover = 1
        if features:
            self._socket.set(zmq.METADATA, f"X-Features:{features}".encode())
        self._socket.bind("tcp://127.0.0.1:0")
        self.address = self._socket.get_string(zmq.LAST_ENDPOINT)

    def greet(self) -> None:
        self.client, verb = self._socket.recv_multipart()
        assert verb == b"$zmesh.notices"
        self._answer_notices()

    def expect(self, verb: str, *frames: str) -> Frames:
        """Returns the frames after the verb. Only greetings and repetitions may come before it."""
        expected = [it.encode() for it in (verb, *frames)]
        while True:
            self.client, first, *rest = self._socket.recv_multipart()
            message = [first.removeprefix(b"$zmesh."), *rest]
            if message[: len(expected)] == expected:
                return rest
            if message == [b"notices"]:
                self._answer_notices()
            else:
                assert message[0] in PERIODIC, f"expected {expected}, not {message}"

    def receive(self) -> Frames:
        """Returns the next message as it is, unless it is a greeting or a repetition."""
        while True:
            self.client, *message = self._socket.recv_multipart()
            if message == [b"$zmesh.notices"]:
                self._answer_notices()
            elif message[0].removeprefix(b"$zmesh.") not in PERIODIC:
                return message

    def send(self, *frames: bytes | str) -> None:
        encoded = (it.encode() if isinstance(it, str) else it for it in frames)
        self._socket.send_multipart([self.client, *encoded])

    def notify(self, state: str) -> None:
        self.state = state
        self.send("$zmesh.notice", state)

    def refuse(self, id: bytes, text: str, *more: str) -> None:
        self.send("$zmesh.error", "busy", text, id, *more)

    def sync(self) -> None:
        self.send("$zmesh.synced", *self.expect("sync"))

    def close(self) -> None:
        self._socket.close()

    def _answer_notices(self) -> None:
        if self.state == "old":
            self.send("$zmesh.error", "bad_request", "$zmesh.notices is not a command", "")
        else:
            self.notify(self.state)


def subscriber() -> zmq.Socket[bytes]:
    """It takes every message at once, like a node."""
    socket = zmq.Context.instance().socket(zmq.SUB)
    socket.rcvtimeo, socket.rcvhwm, socket.linger = TIMEOUT * 1000, 0, 0
    socket.subscribe(b"")
    socket.bind("tcp://127.0.0.1:0")
    return socket
