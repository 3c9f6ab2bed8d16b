"""A program that follows a topic with a plain socket."""

import zmq
from lab import Node, until
from scenarios.peers import Peer

RULES = ["--topic=log=keep=100", "--topic=last=keep=1"]


class Reader:
    def __init__(self, node: Node, topic: str, cursor: str = "", kind: int = zmq.DEALER) -> None:
        self.peer, self.topic, self.cursor = Peer(node, kind), topic, cursor

    def ask(self) -> list[str]:
        """The first answer that is not a passing error."""

        def attempt() -> list[str] | None:
            self.peer.send("$zmesh.read", "r", self.topic, self.cursor)
            answer = self.peer.receive()
            return None if answer[1] in ("busy", "timeout") else answer

        return until(f"an answer for {self.topic}", attempt)

    def error(self) -> str:
        verb, code, text, id = self.ask()
        assert (verb, id) == ("$zmesh.error", "r"), text
        return f"{code}: {text}"

    def page(self) -> list[str]:
        """The last frame of each message, or `gap`."""
        verb, id, status, self.cursor, *frames = self.ask()
        assert (verb, id) == ("$zmesh.messages", "r"), status
        found = [] if status == "ok" else [status]
        while frames:
            end = 2 + int(frames[1])
            assert frames[2] == self.topic
            found.append(frames[end - 1])
            del frames[:end]
        return found

    def read(self, count: int) -> list[str]:
        found: list[str] = []

        def is_complete() -> bool:
            found.extend(self.page())
            return len(found) >= count

        until(f"{count} messages of {self.topic}", is_complete)
        return found


def publish(node: Node, topic: str, *bodies: str) -> None:
    peer = Peer(node)
    for body in bodies:
        peer.publish(topic, body)
    peer.socket.close()
