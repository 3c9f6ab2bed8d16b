"""What this program tells nodes about itself, so that operators can see who is connected."""

import contextlib
import functools
import importlib.metadata
import os
import sys

import zmq

from .sockets import Socket

# Nodes show no more, and libzmq refuses far longer properties.
MAX_NAME_BYTES = 200


def describe(socket: Socket, name: str | None) -> None:
    """Without a `name`, the program has that of its script."""
    script = os.path.basename(sys.argv[0]) if sys.argv else ""
    if script == "__main__.py":
        script = os.path.basename(os.path.dirname(sys.argv[0]))
    shown = name or (script if script not in ("", "-c", "-") else "python")
    properties = [
        b"X-Program:" + shown.encode(errors="replace")[:MAX_NAME_BYTES],
        b"X-Library:" + _library().encode(),
        b"X-Pid:%d" % os.getpid(),
    ]
    # libzmq has this option from version 4.3 on.
    with contextlib.suppress(zmq.ZMQError):
        for it in properties:
            socket.set(zmq.METADATA, it)


@functools.cache
def _library() -> str:
    try:
        return f"pyzmesh {importlib.metadata.version('pyzmesh')}"
    except importlib.metadata.PackageNotFoundError:
        return "pyzmesh"
