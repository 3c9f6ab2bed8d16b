"""Connects the socket of a subscription to the addresses that the names of its nodes have now."""

import asyncio
import threading
import time
from collections.abc import Callable
from weakref import WeakMethod

from .addresses import Endpoint
from .errors import Timeout
from .gaps import Connections
from .nodes import Nodes
from .process import PerProcess
from .reader import Reader
from .sockets import Socket

# How often the connections are compared with the names, and these are looked up.
FOLLOW_SECONDS, LOOKUP_SECONDS = 0.5, 2.0
POLL_SECONDS = 0.002
# So many addresses of one name are used. Each costs an open file.
ADDRESSES_PER_NAME = 8


def by_address(nodes: Nodes) -> dict[str, list[Endpoint]]:
    """The endpoints of each listed address. Those of two families usually lead to one node."""
    found: dict[str, list[Endpoint]] = {}
    for endpoint in nodes.endpoints(LOOKUP_SECONDS):
        same = found.setdefault(endpoint.address, [])
        if not same or ("[" in same[0].target) == ("[" in endpoint.target):
            same.append(endpoint)
    return found


async def count_nodes(nodes: Nodes, seconds: float) -> int:
    """Waits for the first look-ups. Returns how many nodes there seem to be."""
    until, pause = time.monotonic() + seconds, POLL_SECONDS
    while not nodes.endpoints() or nodes.is_starting():
        if time.monotonic() >= until:
            raise Timeout(f"the subscription is not ready after {seconds} s: {nodes.silence()}")
        await asyncio.sleep(pause)
        pause = min(2 * pause, FOLLOW_SECONDS / 10)
    return max(len(nodes.addresses), sum(map(len, by_address(nodes).values())))


class Targets:
    """The endpoints that a socket connects to. libzmq reconnects to them by itself."""

    def __init__(self, nodes: Nodes, socket: Socket, per_name: int) -> None:
        self.per_name = per_name
        self._nodes, self._socket = nodes, socket
        self._connected: dict[str, Endpoint] = {}

    def __len__(self) -> int:
        return len(self._connected)

    def has_names(self) -> bool:
        numeric = {it.address for it in self._connected.values() if it.address == it.target}
        return len(numeric) < len(self._nodes.addresses)

    def update(self, reader: Reader, connections: Connections | None) -> None:
        """An address stays while it delivers, because its unread messages would go with it."""
        for address, endpoints in by_address(self._nodes).items():
            own = [it for it in self._connected.values() if it.address == address]
            wanted = sorted(endpoints, key=lambda it: it not in own)[: self.per_name]
            for endpoint in own.copy():
                if endpoint not in wanted and _is_idle(endpoint, reader):
                    self._socket.disconnect(self._connected.pop(endpoint.target).target)
                    own.remove(endpoint)
                    if connections:
                        connections.note_disconnect(endpoint.target)
            # With a single address, the socket may have no name, and would get everything twice.
            room = 2 * self.per_name - 1 - len(own)
            for endpoint in [it for it in wanted if it.target not in self._connected][:room]:
                endpoint.connect(self._socket)
                self._connected[endpoint.target] = endpoint


def _is_idle(endpoint: Endpoint, reader: Reader) -> bool:
    host = endpoint.target.rpartition(":")[0].rpartition("/")[2].rpartition(";")[2].strip("[]")
    return (
        not any(it.host == host and it.is_open() for it in reader.sources()) and reader.is_empty()
    )


class _Follower:
    """A thread that runs while a subscription has names or several nodes. Programs can be busy."""

    def __init__(self) -> None:
        self._updates: set[WeakMethod[Callable[[], bool]]] = set()
        self._running = threading.Lock()

    def add(self, update: Callable[[], bool]) -> None:
        self._updates.add(WeakMethod(update))
        self._start()

    def _start(self) -> None:
        if self._updates and self._running.acquire(blocking=False):
            try:
                threading.Thread(target=self._run, name="pyzmesh-nodes", daemon=True).start()
            except RuntimeError:
                # Python starts no thread in an exit handler.
                self._running.release()

    def _run(self) -> None:
        try:
            while self._updates:
                time.sleep(FOLLOW_SECONDS)
                self._updates -= {it for it in self._updates.copy() if not _call(it)}
        finally:
            self._running.release()
        self._start()


def _call(known: WeakMethod[Callable[[], bool]]) -> bool:
    update = known()
    return update is not None and update()


_follower = PerProcess(_Follower)


def follow(update: Callable[[], bool]) -> None:
    """Calls a method now and then, until it returns false or its object is dropped."""
    _follower.get().add(update)
