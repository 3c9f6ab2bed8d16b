"""The addresses and keys of a mesh, and the sockets that use them."""

import functools
import math
import os
import time
from collections.abc import Iterable
from pathlib import PurePath

import zmq
import zmq.auth

from . import program, sockets
from .addresses import Address, Endpoint, Lookup, lookup
from .process import PerProcess

Path = str | os.PathLike[str]

# As a `key`, this very object overrides the keys of the environment.
NO_KEY = PurePath("no key")

# A client that looks for a node looks names up again after this time.
LOOKUP_SECONDS = 1.0
# So long, a name whose first look-up is running keeps its place before the later addresses.
HEAD_START_SECONDS = 0.1


class Nodes:
    def __init__(
        self,
        nodes: str | Iterable[str] | None,
        key: Path | None,
        server_key: Path | None,
        name: str | None = None,
    ) -> None:
        self._name = name
        given = nodes or os.environ.get("ZMESH_NODE") or "127.0.0.1:5555"
        parsed = (
            Address(it.strip()) for it in (given.split(",") if isinstance(given, str) else given)
        )
        self._listed = {it.text: it for it in parsed}
        self.addresses = list(self._listed)
        self._lookups = PerProcess(functools.partial(_lookups, list(self._listed.values())))
        # A node reads the same variable, which may list several keys.
        key = key or os.environ.get("ZMESH_KEY", "").split(",")[0]
        self._curve = _curve_options(key, server_key or os.environ.get("ZMESH_SERVER_KEY"))

    def endpoints(self, max_age: float = LOOKUP_SECONDS) -> list[Endpoint]:
        """Those that are known now, in the order of the list. Never waits.

        Names whose last look-up is older than `max_age` seconds are looked up for later calls.
        """
        lookups, found = self._lookups.get(), dict[str, Endpoint]()
        for it in lookups.values():
            it.refresh(max_age)
        for text, address in self._listed.items():
            for endpoint in address.endpoints(lookups.get(text)):
                found.setdefault(endpoint.target, endpoint)
        return list(found.values())

    def is_starting(self, seconds: float = HEAD_START_SECONDS) -> bool:
        """Whether first look-ups have just begun, so `endpoints` is about to have more."""
        since = time.monotonic() - seconds
        lookups = self._lookups.get().values()
        return any(it.ended_at < it.created_at and it.created_at > since for it in lookups)

    def silence(self, cause: str | None = None) -> str:
        """Explains that no node answers. `cause` tells what became of the last one."""
        failed = [it.error for it in self._lookups.get().values() if it.error]
        text = f"no node answers at {self.addresses}: {cause or 'check the addresses and keys'}"
        return "; ".join([text, *failed])

    def has_keys(self) -> bool:
        return bool(self._curve)

    def socket(self, kind: int) -> sockets.Socket:
        socket = sockets.new(kind)
        socket.connect_timeout = 2000
        program.describe(socket, self._name)
        for option, value in self._curve.items():
            socket.set(option, value)
        return socket


class Turns:
    """Gives each endpoint one turn in a round, also if names change their addresses meanwhile."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._tried: set[Endpoint] = set()
        self._last: Endpoint | None = None

    def next(self) -> Endpoint | None:
        """Returns `None` at the end of each round."""
        endpoints = self._nodes.endpoints()
        start = endpoints.index(self._last) + 1 if self._last in endpoints else 0
        for endpoint in endpoints[start:] + endpoints[:start]:
            if endpoint not in self._tried:
                self._tried.add(endpoint)
                self._last = endpoint
                return endpoint
        self._tried.clear()
        return None

    def must_wait(self) -> bool:
        """Without any endpoint, first look-ups delay nothing, however long they take."""
        return self._nodes.is_starting(HEAD_START_SECONDS if self._nodes.endpoints() else math.inf)

    def restart(self, last: Endpoint | None = None) -> None:
        """Begins a round that ends with `last`, by default the endpoint of the latest turn."""
        self._last = last or self._last
        self._tried.clear()


def _lookups(addresses: list[Address]) -> dict[str, Lookup]:
    return {it.text: lookup(it.name) for it in addresses if it.name}


def _curve_options(key: Path | None, server_key: Path | None) -> dict[int, bytes]:
    server = server_key or key
    if not server or key is NO_KEY:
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
