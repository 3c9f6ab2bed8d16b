"""The addresses and keys of a mesh, and the sockets that use them."""

import os
from collections.abc import Iterable

import zmq
import zmq.auth

from . import sockets

Path = str | os.PathLike[str]


class Nodes:
    def __init__(
        self, nodes: str | Iterable[str] | None, key: Path | None, server_key: Path | None
    ) -> None:
        given = nodes or os.environ.get("ZMESH_NODE") or "127.0.0.1:5555"
        names = [it.strip() for it in (given.split(",") if isinstance(given, str) else given)]
        self.addresses = list(dict.fromkeys(it if "://" in it else f"tcp://{it}" for it in names))
        for address in self.addresses:
            if not address.startswith("ipc://") and not address.rpartition(":")[2].isdigit():
                raise ValueError(f"{address} is no address of a node: write HOST:PORT")
        self._curve = _curve_options(
            key or os.environ.get("ZMESH_KEY"), server_key or os.environ.get("ZMESH_SERVER_KEY")
        )

    def has_keys(self) -> bool:
        return bool(self._curve)

    def socket(self, kind: int) -> sockets.Socket:
        socket = sockets.new(kind)
        socket.connect_timeout = 2000
        # With this option, `localhost` would resolve to ::1 only.
        socket.ipv6 = any("[" in it for it in self.addresses)
        for option, value in self._curve.items():
            socket.set(option, value)
        return socket


def _curve_options(key: Path | None, server_key: Path | None) -> dict[int, bytes]:
    server = server_key or key
    if not server:
        return {}
    public, secret = zmq.auth.load_certificate(os.fspath(key)) if key else (b"", None)
    if secret is None:
        public, secret = zmq.curve_keypair()
    # Like the commands, accept the 40 characters of the key in place of its file.
    text = os.fspath(server)
    is_literal = len(text) == 40 and not os.path.exists(text)
    return {
        zmq.CURVE_SERVERKEY: text.encode() if is_literal else zmq.auth.load_certificate(text)[0],
        zmq.CURVE_PUBLICKEY: public,
        zmq.CURVE_SECRETKEY: secret,
    }
