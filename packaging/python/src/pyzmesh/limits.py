"""The limits for messages and the features that a node names in its handshake."""

import contextlib
import sys
from typing import Any

import zmq

from . import sockets
from .errors import BadRequest
from .frames import Frames

SHORT_HEADER, LONG_HEADER = 2, 9


class Limits:
    def __init__(self, size: int = sys.maxsize, frames: int = 2**32) -> None:
        self.frames, self._size = frames, size
        # So many bytes fit with the headers of any permitted frames. This saves most checks.
        self.safe_size = size - LONG_HEADER * frames

    def excess(self, message: Frames) -> BadRequest | None:
        """The node would drop such a message, or with a key even close the connection."""
        size = sum(len(it) + (LONG_HEADER if len(it) > 255 else SHORT_HEADER) for it in message)
        if size > self._size:
            has, most, flag = f"{size} bytes", self._size, "--max-message"
        elif len(message) > self.frames:
            has, most, flag = f"{len(message)} frames", self.frames, "--max-frames"
        else:
            return None
        return BadRequest(f"a message of {has}, and the node takes {most} ({flag})")


def receive_first(socket: sockets.Socket) -> tuple[Frames, Limits, list[str]]:
    """libzmq shows the properties of a handshake only on the messages that follow it."""
    frames = socket.recv_multipart(sockets.LAST, copy=False)
    first: Any = frames[0]
    limits, features = Limits(), []
    with contextlib.suppress(zmq.ZMQError, ValueError):
        limits = Limits(int(first.get("X-Max-Message")), int(first.get("X-Max-Frames")))
    with contextlib.suppress(zmq.ZMQError, ValueError):
        features = first.get("X-Features").split()
    return [it.bytes for it in frames], limits, features
