"""What a node says about itself, and how to learn it without an event loop."""

import enum
import time

import zmq

from . import sockets
from .addresses import Endpoint
from .connection import HANDSHAKE_SECONDS, RETRY_SECONDS, Connection, State
from .frames import ERROR, Frames
from .nodes import Nodes, Turns

ASK, NOTICE = b"$zmesh.notices", b"$zmesh.notice"
# A node has this time for its handshake and its first notice.
ANSWER_SECONDS = HANDSHAKE_SECONDS + 1
# The pause between two searches of a client whose node is not ready.
SEARCH_SECONDS = 1.0


class NodeState(enum.Enum):
    # The node has not answered yet.
    UNKNOWN = enum.auto()
    # Its release has no notices.
    OLD = enum.auto()
    READY = enum.auto()
    UNREACHABLE = enum.auto()
    LEAVING = enum.auto()
    # It has answered everything that it has executed, and executes nothing more.
    CLOSED = enum.auto()
    # The connection has ended, or has never opened.
    GONE = enum.auto()

    @property
    def is_ready(self) -> bool:
        return self in (NodeState.READY, NodeState.OLD)

    @property
    def is_last_resort(self) -> bool:
        """Whether the node serves a client that finds no ready one."""
        return self in (NodeState.UNREACHABLE, NodeState.LEAVING)

    def after(self, message: Frames) -> NodeState:
        """Later releases can add states, which change nothing."""
        if message[0] == NOTICE and len(message) > 1:
            return STATES.get(message[1], NodeState.READY if self is NodeState.UNKNOWN else self)
        return NodeState.OLD if self is NodeState.UNKNOWN and message[0] == ERROR else self


STATES = {
    b"ready": NodeState.READY,
    b"unreachable": NodeState.UNREACHABLE,
    b"leaving": NodeState.LEAVING,
    b"closed": NodeState.CLOSED,
}


def is_about_stop(error: Frames) -> bool:
    """A leaving node can also be busy for other reasons. An old one gives no other sign."""
    return error[1] == b"busy" and error[2].startswith(b"this node is about to")


class Observer:
    """Asks a node for notices on behalf of sockets that get none. One thread at a time uses it."""

    def __init__(self, nodes: Nodes, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self._connection = Connection(nodes, endpoint, zmq.DEALER, {})
        self._state = NodeState.UNKNOWN
        self._deadline, self._check_at = time.monotonic() + ANSWER_SECONDS, 0.0
        sockets.send(self._connection.socket, [ASK])

    def state(self) -> NodeState:
        """Never waits. `CLOSED` and `GONE` are final."""
        if self._state is NodeState.GONE:
            return self._state
        now, has_ended, socket = time.monotonic(), False, self._connection.socket
        if self._state is NodeState.UNKNOWN or now >= self._check_at:
            self._check_at = now + RETRY_SECONDS
            has_ended = self._connection.state() not in (State.DIALING, State.OPEN)
        while sockets.is_readable(socket):
            self._state = self._state.after(sockets.receive(socket))
        is_silent = self._state is NodeState.UNKNOWN and now >= self._deadline
        if is_silent or (has_ended and self._state is not NodeState.CLOSED):
            self._state = NodeState.GONE
        return self._state

    def close(self) -> None:
        self._state = NodeState.GONE
        self._connection.close()


class Search:
    """Asks one node after the other for its state. It advances only while it is polled."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes, self._turns = nodes, Turns(nodes)
        self._asked: Observer | None = None
        self._fallback: Observer | None = None
        self._resume_at = 0.0

    def poll(self) -> Observer | None:
        """Returns a node that is ready, or a last resort after a round without such a node."""
        if asked := self._asked:
            if (state := asked.state()) is NodeState.UNKNOWN:
                return None
            self._asked = None
            if state.is_ready:
                self.stop()
                return asked
            if state.is_last_resort and not self._fallback:
                self._fallback = asked
            else:
                asked.close()
        if time.monotonic() < self._resume_at or self._turns.must_wait():
            return None
        if endpoint := self._turns.next():
            self._asked = Observer(self._nodes, endpoint)
            return None
        fallback, self._fallback = self._fallback, None
        self._resume_at = time.monotonic() + (SEARCH_SECONDS if fallback else RETRY_SECONDS)
        return fallback

    def stop(self) -> None:
        for observer in filter(None, [self._asked, self._fallback]):
            observer.close()
        self._asked = self._fallback = None
        self._resume_at = 0.0
        self._turns.restart()
