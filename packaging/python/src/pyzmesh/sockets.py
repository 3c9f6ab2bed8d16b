"""The sockets of a process, and reading and writing without waiting."""

import zmq
import zmq.backend

from .errors import Error
from .frames import Frames
from .process import PerProcess

Socket = zmq.Socket[bytes]

# Each subscription needs a socket. The default of libzmq is 1023.
MAX_SOCKETS = 32_768
# Operations on the enums of pyzmq take longer than sending a frame.
LAST, MORE = int(zmq.DONTWAIT), int(zmq.DONTWAIT | zmq.SNDMORE)
POLLIN = int(zmq.POLLIN)
# The length of a proxy address. The verbs of nodes are longer.
ADDRESS_BYTES = 5
# `Socket.send` only adds options for draft sockets to this.
_send = zmq.backend.Socket.send


def _new_context() -> zmq.Context[Socket]:
    context: zmq.Context[Socket] = zmq.Context()
    context.set(zmq.MAX_SOCKETS, min(MAX_SOCKETS, int(context.get(zmq.SOCKET_LIMIT))))
    return context


# libzmq aborts the process if a context cannot get its descriptors, so there is only one.
_context = PerProcess(_new_context)


def new(kind: int) -> Socket:
    try:
        socket = _context.get().socket(kind)
    except zmq.ZMQError as error:
        remedy = "close clients or subscriptions, or raise `ulimit -n`"
        raise Error(f"cannot open a socket ({error}): {remedy}") from error
    socket.linger = 0
    return socket


def is_readable(socket: Socket) -> bool:
    """The socket's descriptor signals new messages only after this has returned false."""
    return bool(int(socket.get(zmq.EVENTS)) & POLLIN)


def receive(socket: Socket) -> Frames:
    """Raises `zmq.Again` if no message waits. Faster than `recv_multipart`."""
    frame = socket.recv(LAST, copy=False)
    frames = [frame.bytes]
    while frame.more:
        frame = socket.recv(LAST, copy=False)
        frames.append(frame.bytes)
    return frames


def receive_without_address(socket: Socket) -> Frames:
    """Drops a leading proxy address. That is never the last frame, so a cheap copy will do."""
    first = socket.recv(LAST)
    if len(first) == ADDRESS_BYTES:
        return receive(socket)
    return [first, *receive(socket)] if socket.get(zmq.RCVMORE) else [first]


def send(socket: Socket, frames: Frames) -> bool:
    """Returns whether the socket has accepted the message."""
    try:
        for frame in frames[:-1]:
            _send(socket, frame, MORE)
        _send(socket, frames[-1], LAST)
    except zmq.Again:
        return False
    return True
