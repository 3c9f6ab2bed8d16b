"""Recognizes a wrong key.

A node closes such a connection without a reason. So does a full node, or a proxy without a node.
But these do not answer the beginning of a ZMTP greeting, so a probe tells them apart.
"""

import contextlib

import zmq

from . import sockets
from .errors import Error, WrongKey
from .nodes import Nodes
from .process import when_dropped

SIGNATURE = b"\xff\0\0\0\0\0\0\0\x01\x7f"
# A node that stops or starts can refuse one connection and greet the next.
CONFIRMATIONS = 3


class Probe:
    def __init__(self, address: str) -> None:
        self._socket = socket = sockets.new(zmq.STREAM)
        when_dropped(self, socket.close)
        socket.reconnect_ivl, socket.ipv6 = -1, "[" in address
        socket.stream_notify, socket.connect_routing_id = 0, b"node"
        socket.connect(address)
        sockets.send(socket, [b"node", SIGNATURE])

    def is_greeted(self) -> bool:
        socket = self._socket
        return sockets.is_readable(socket) and sockets.receive(socket)[1].startswith(b"\xff")


class Refusals:
    """Counts for each node how often in a row it has greeted a probe between two refusals."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._probes: dict[str, Probe] = {}
        self._counts: dict[str, int] = {}
        self._was_accepted = False

    def note_success(self) -> None:
        self._was_accepted = True
        self.clear()

    def note_failure(self, address: str, is_refused: bool) -> None:
        probe, count = self._probes.pop(address, None), self._counts.pop(address, 0)
        if not is_refused:
            return
        if count == CONFIRMATIONS or (probe and probe.is_greeted()):
            self._counts[address] = min(count + 1, CONFIRMATIONS)
        if self._counts.get(address) != CONFIRMATIONS:
            with contextlib.suppress(Error, zmq.ZMQError):
                self._probes[address] = Probe(address)

    def clear(self) -> None:
        self._probes.clear()
        self._counts.clear()

    def error(self) -> WrongKey | None:
        refusing = [it for it, count in self._counts.items() if count == CONFIRMATIONS]
        # The node that has accepted the key before may only be restarting.
        if len(refusing) < (len(self._nodes.addresses) if self._was_accepted else 1):
            return None
        if self._nodes.has_keys():
            return WrongKey(
                f"{refusing[0]} refuses the keys: server_key is not that of the mesh, key is not "
                "in its folder `clients`, or the mesh has no key. `zmesh doctor` tells which"
            )
        return WrongKey(f"{refusing[0]} refuses clients without keys: set key or server_key")
