"""One connection to one node. It needs no event loop, and never reconnects."""

import asyncio
import enum
import functools
import math
import threading
import time
import uuid

import zmq
from zmq.utils.monitor import parse_monitor_message

from . import sockets
from .addresses import Endpoint
from .errors import Error
from .nodes import Nodes
from .process import PerProcess, when_dropped
from .sockets import Socket

HANDSHAKE_SECONDS = 3.0
# The pause after no node has answered.
RETRY_SECONDS = 0.25
POLL_SECONDS = 0.002
# Twelve days. A lost connection is closed long before.
NEVER_MS = 2**30
EVENTS = (
    zmq.EVENT_CONNECTED
    | zmq.EVENT_HANDSHAKE_SUCCEEDED
    | zmq.EVENT_DISCONNECTED
    | zmq.EVENT_CLOSED
    | zmq.EVENT_MONITOR_STOPPED
)

Options = dict[int, int | bytes]


class State(enum.Enum):
    DIALING = enum.auto()
    OPEN = enum.auto()
    UNANSWERED = enum.auto()
    REFUSED = enum.auto()
    LOST = enum.auto()


class Connection:
    """A socket with its monitor. The monitor is closed last, or libzmq would block on it."""

    def __init__(self, nodes: Nodes, endpoint: Endpoint, kind: int, options: Options) -> None:
        unflushed()
        self.endpoint = endpoint
        self.last_state, self._deadline = State.DIALING, time.monotonic() + HANDSHAKE_SECONDS
        # The descriptor of the TCP connection, and when libzmq was found to have closed it.
        self.descriptor, self.flushed_at = -1, math.inf
        self._lock = threading.Lock()
        self.socket = socket = nodes.socket(kind)
        try:
            self.monitor = sockets.new(zmq.PAIR)
        except Error:
            socket.close()
            raise
        self.close = when_dropped(self, functools.partial(close_monitored, socket, self.monitor))
        try:
            # With -1, libzmq drops the messages that are unread when the connection ends.
            socket.reconnect_ivl = NEVER_MS if kind == zmq.DEALER else -1
            socket.heartbeat_ivl = 2000
            for option, value in options.items():
                socket.set(option, value)
            events = f"inproc://{uuid.uuid4().hex}"
            socket.monitor(events, EVENTS)
            self.monitor.connect(events)
            endpoint.connect(socket)
        except zmq.ZMQError as error:
            self.close()
            raise Error(f"cannot connect to {endpoint.address}: {error}") from error

    def state(self) -> State:
        while self._read_event():
            pass
        if self.last_state is State.DIALING and time.monotonic() >= self._deadline:
            self.last_state = State.UNANSWERED
        return self.last_state

    def linger(self, seconds: float) -> None:
        """Closes the socket. libzmq goes on writing its messages for at most this time."""
        if self.state() is State.OPEN:
            self.socket.close(int(seconds * 1000))
            _lingering.get().add(self)
        else:
            self.close()

    async def flushed(self, until: float = math.inf) -> None:
        while True:
            if self.is_flushed() or time.monotonic() >= until:
                return
            await asyncio.sleep(POLL_SECONDS)

    def is_flushed(self) -> bool:
        """After `linger`, any thread can ask. libzmq stops the monitor when it is finished."""
        if self._lock.acquire(blocking=False):
            try:
                while not self.monitor.closed and (event := self._read_event()):
                    if event == zmq.EVENT_MONITOR_STOPPED:
                        self.flushed_at = time.monotonic()
                        self.close()
                        _lingering.get().discard(self)
            finally:
                self._lock.release()
        return self.monitor.closed

    def _read_event(self) -> int | None:
        if not sockets.is_readable(self.monitor):
            return None
        report = parse_monitor_message(sockets.receive(self.monitor))
        event = report["event"]
        if event == zmq.EVENT_CONNECTED:
            self.descriptor = int(report["value"])
        elif event == zmq.EVENT_HANDSHAKE_SUCCEEDED:
            self.last_state = State.OPEN
        elif self.last_state is State.DIALING:
            self.last_state = State.REFUSED if event == zmq.EVENT_DISCONNECTED else State.UNANSWERED
        elif self.last_state is State.OPEN and event != zmq.EVENT_MONITOR_STOPPED:
            self.last_state = State.LOST
        return event


_lingering = PerProcess(set[Connection])


def unflushed() -> int:
    """Releases the closed connections that have written everything, and counts the others."""
    return sum(not it.is_flushed() for it in _lingering.get().copy())


def close_monitored(socket: Socket, monitor: Socket) -> None:
    if not socket.closed:
        socket.disable_monitor()
        socket.close()
    monitor.close()
