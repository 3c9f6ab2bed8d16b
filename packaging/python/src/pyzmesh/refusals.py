"""Recognizes a wrong key.

A node closes such a connection without a reason. So does a full node, or a proxy without a node.
But these do not answer the beginning of a ZMTP greeting, so a probe tells them apart.
"""

import contextlib

import zmq

from . import sockets
from .addresses import Endpoint
from .errors import Error, WrongKey
from .nodes import Nodes
from .process import when_dropped

SIGNATURE = b"\xff\0\0\0\0\0\0\0\x01\x7f"
# A node that stops or starts can refuse one connection and greet the next.
CONFIRMATIONS = 3


class Probe:
    def __init__(self, endpoint: Endpoint) -> None:
        self._socket = socket = sockets.new(zmq.STREAM)
        when_dropped(self, socket.close)
        socket.reconnect_ivl = -1
        socket.stream_notify, socket.connect_routing_id = 0, b"node"
        endpoint.connect(socket)
        sockets.send(socket, [b"node", SIGNATURE])

    def is_greeted(self) -> bool:
        socket = self._socket
        return sockets.is_readable(socket) and sockets.receive(socket)[1].startswith(b"\xff")


class Refusals:
    """Counts for each node how often in a row it has greeted a probe between two refusals."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._probes: dict[Endpoint, Probe] = {}
        self._counts: dict[Endpoint, int] = {}
        self._accepting: Endpoint | None = None

    def note_success(self, endpoint: Endpoint) -> None:
        self._accepting = endpoint
        self.clear()

    def note_failure(self, endpoint: Endpoint, is_refused: bool) -> None:
        probe, count = self._probes.pop(endpoint, None), self._counts.pop(endpoint, 0)
        if not is_refused:
            return
        if count == CONFIRMATIONS or (probe and probe.is_greeted()):
            self._counts[endpoint] = min(count + 1, CONFIRMATIONS)
        if self._counts.get(endpoint) != CONFIRMATIONS:
            with contextlib.suppress(Error, zmq.ZMQError):
                self._probes[endpoint] = Probe(endpoint)

    def clear(self) -> None:
        self._probes.clear()
        self._counts.clear()

    def error(self) -> WrongKey | None:
        refusing = [it for it, count in self._counts.items() if count == CONFIRMATIONS]
        if not refusing or self._has_hope(refusing):
            return None
        address = refusing[0].address
        if self._nodes.has_keys():
            return WrongKey(
                f"{address} refuses the keys: server_key is not that of the mesh, key is not "
                "in its folder `clients`, or the mesh has no key. `zmesh doctor` tells which"
            )
        return WrongKey(f"{address} refuses clients without keys: set key or server_key")

    def _has_hope(self, refusing: list[Endpoint]) -> bool:
        """The node that has accepted the key before may only be restarting."""
        if not self._accepting:
            return False
        is_silent = self._accepting not in refusing and self._accepting in self._nodes.endpoints()
        return is_silent or len({it.address for it in refusing}) < len(self._nodes.addresses)
